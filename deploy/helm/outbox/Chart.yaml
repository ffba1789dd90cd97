apiVersion: v2
name: outbox
description: Transactional outbox relay and job queue for PostgreSQL
type: application
version: 0.3.0
appVersion: "0.3.0"
