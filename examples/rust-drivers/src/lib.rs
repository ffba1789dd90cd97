//! Enqueues and deduplicates events with drivers that have no Cargo feature in `outbox-schema` and
//! `processed-events`. Copy the module for your driver. `examples/rust-drivers/README.md` is the guide.
//!
//! `../shop` is the application of `docs/rust.md`. `scripts/check-drivers` builds it with both versions of sqlx.

pub mod diesel_postgres;
pub mod diesel_sqlite;
pub mod orders;
pub mod seaorm;
pub mod sqlx_postgres;
pub mod sqlx_sqlite;
