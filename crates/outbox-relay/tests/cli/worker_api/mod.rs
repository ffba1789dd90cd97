//! Tests job queues in `outbox run`: their configuration and the HTTP API for workers.

mod client;
mod config;
mod engine;
mod openapi;
mod requests;
mod suspects;
