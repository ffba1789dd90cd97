//! Tests job queues in `outbox run`: their configuration and the HTTP API for workers.

mod ack_and_claim;
mod client;
mod config;
mod engine;
mod openapi;
mod requests;
mod suspects;
