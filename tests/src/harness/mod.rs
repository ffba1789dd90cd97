//! Implements the store contract's test harness for PostgreSQL and SQLite.

mod postgres;
mod sqlite;

use std::time::Duration;

use crate::contract::{Available, Harness, When, Writer};
use async_trait::async_trait;

pub use postgres::PostgresHarness;
pub use sqlite::SqliteHarness;

const RESET_QUEUES: &str = "UPDATE outbox_queues SET paused = false, job_policy = NULL, limited = false, \
    ordered = nullif(ordered, false) WHERE paused OR limited OR NOT ordered OR job_policy IS NOT NULL";

/// Extends the contract's [`Harness`] with direct SQL access and invariant checks.
#[async_trait]
pub trait SqlHarness: Harness {
    /// Runs a statement, as an operator would in a SQL shell.
    async fn sql(&self, sql: &str);

    /// Runs a query that returns one text column.
    async fn texts(&self, select: &str) -> Vec<String>;

    /// Begins a transaction and acks a job in it with `outbox_ack`. After an error, the transaction has ended.
    async fn begin_ack(&self, token: &str) -> sqlx::Result<Box<dyn Writer>>;

    /// Deletes all events, claims, blocked keys and job policies, and resumes paused queues.
    async fn clear(&self);

    /// Returns a description of each violation of a table invariant.
    async fn violations(&self) -> Vec<String>;

    /// Panics unless all table invariants hold.
    async fn assert_invariants(&self) {
        assert_eq!(self.violations().await, [""; 0], "table invariants are violated");
    }
}

/// Creates a fresh database on each engine.
pub async fn each_engine() -> Vec<Box<dyn SqlHarness>> {
    vec![
        Box::new(SqliteHarness::new().await),
        Box::new(PostgresHarness::new(crate::postgres::shared()).await),
    ]
}

/// Returns the offset of `available_at` from now, in milliseconds. Returns `None` for a row that is ready
/// immediately or parked indefinitely.
fn delay_ms(when: When) -> Option<i64> {
    let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    match when {
        When::In(delay) => Some(ms(delay)),
        When::Ago(past) => Some(-ms(past)),
        When::Now | When::Parked => None,
    }
}

/// Classifies a row by the number of seconds until its `available_at`, which is infinite for parked rows.
fn available(seconds: Option<f64>) -> Available {
    match seconds {
        None => Available::Ready,
        Some(f64::INFINITY) => Available::Parked,
        Some(seconds) if seconds <= 0.0 => Available::Due,
        Some(seconds) => Available::Later(seconds.ceil() as u64),
    }
}
