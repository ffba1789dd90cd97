//! Tests the `processed-events` crate with all four drivers, on SQLite and each PostgreSQL test server.

mod batches;
mod client;
mod guard;
mod kills;
mod races;
mod tables;
