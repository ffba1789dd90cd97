//! Tests the `processed-events` crate with all four drivers, on SQLite and PostgreSQL.

mod batches;
mod client;
mod contract;
mod guard;
mod kills;
mod races;
mod rollbacks;
mod tables;
