//! The store contract's harness on each engine.

mod postgres;
mod sqlite;

use std::time::Duration;

use async_trait::async_trait;
use outbox_store::contract::{Available, Harness, When};

pub use postgres::PostgresHarness;
pub use sqlite::SqliteHarness;

/// What tests need from either engine beyond the store contract.
#[async_trait]
pub trait SqlHarness: Harness {
    /// Runs a statement, as an operator would in a SQL shell.
    async fn sql(&self, sql: &str);

    /// Empties every table.
    async fn clear(&self);

    /// The table invariants that do not hold.
    async fn violations(&self) -> Vec<String>;

    /// Panics unless all table invariants hold.
    async fn assert_invariants(&self) {
        assert_eq!(self.violations().await, [""; 0], "table invariants");
    }
}

/// A fresh database on each engine and server version.
pub async fn each_engine() -> Vec<Box<dyn SqlHarness>> {
    let mut all: Vec<Box<dyn SqlHarness>> = vec![Box::new(SqliteHarness::new().await)];
    for server in crate::postgres::shared() {
        all.push(Box::new(PostgresHarness::new(server).await));
    }
    all
}

/// Milliseconds from now until the row may go out; `None` when it is not about a time.
fn delay_ms(when: When) -> Option<i64> {
    let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    match when {
        When::In(delay) => Some(ms(delay)),
        When::Ago(past) => Some(-ms(past)),
        When::Now | When::Parked => None,
    }
}

/// From the seconds until `available_at`, infinity included.
fn available(seconds: Option<f64>) -> Available {
    match seconds {
        None => Available::Ready,
        Some(f64::INFINITY) => Available::Parked,
        Some(seconds) if seconds <= 0.0 => Available::Due,
        Some(seconds) => Available::Later(seconds.ceil() as u64),
    }
}
