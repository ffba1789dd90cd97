apiVersion: v2
name: outbox
description: Transactional outbox relay and job queue for PostgreSQL
type: application
version: 0.1.4
appVersion: "0.1.4"
