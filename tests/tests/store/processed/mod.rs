//! Tests the `processed-events` crate with all four drivers, on SQLite and PostgreSQL.

mod batches;
mod client;
mod guard;
mod kills;
mod races;
mod tables;
