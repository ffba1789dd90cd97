//! Commits a workload's events on schedule, as an application would.

use std::collections::HashSet;
use std::time::Instant;

use anyhow::Result;
use sqlx::{AssertSqlSafe, Connection, PgConnection, SqliteConnection};

use super::workloads::Event;
use crate::engine::{Engine, open_sqlite};

const SELECT_UNSETTLED: &str =
    "SELECT CAST(payload ->> 'number' AS bigint) FROM outbox_tasks WHERE settled_at IS NULL";

/// The application's database connection.
pub(super) enum Writer {
    Postgres(PgConnection),
    Sqlite(SqliteConnection),
}

impl Writer {
    pub(super) async fn connect(engine: Engine, url: &str) -> Result<Self> {
        Ok(match engine {
            Engine::Postgres => Self::Postgres(PgConnection::connect(url).await?),
            Engine::Sqlite => Self::Sqlite(open_sqlite(url).await?),
        })
    }

    /// Commits all events and returns when each commit returned. The schedule starts after the first commit,
    /// so that writing an initial backlog does not make later events bunch up.
    pub(super) async fn write(&mut self, events: &[Event]) -> Result<Vec<Instant>> {
        let mut commits: Vec<Instant> = Vec::with_capacity(events.len());
        for transaction in events.chunk_by(|one, other| one.at == other.at) {
            let insert = sqlx::raw_sql(AssertSqlSafe(insert_statement(transaction, commits.len())));
            if let Some(&start) = commits.first() {
                tokio::time::sleep_until((start + transaction[0].at).into()).await;
            }
            match self {
                Self::Postgres(db) => _ = insert.execute(db).await?,
                Self::Sqlite(db) => _ = insert.execute(db).await?,
            }
            commits.resize(commits.len() + transaction.len(), Instant::now());
        }
        Ok(commits)
    }

    /// Returns the numbers of the events that are pending or in flight.
    pub(super) async fn unsettled(&mut self) -> Result<HashSet<usize>> {
        let numbers: Vec<i64> = match self {
            Self::Postgres(db) => sqlx::query_scalar(SELECT_UNSETTLED).fetch_all(db).await?,
            Self::Sqlite(db) => sqlx::query_scalar(SELECT_UNSETTLED).fetch_all(db).await?,
        };
        numbers.into_iter().map(|number| Ok(usize::try_from(number)?)).collect()
    }
}

fn insert_statement(events: &[Event], first_number: usize) -> String {
    let row = |(event, number): (&Event, usize)| {
        let destination = event.destination.map_or_else(|| "NULL".to_owned(), |name| format!("'{name}'"));
        format!(r#"('Order', '{}', {destination}, '{{"number": {number}}}')"#, event.key)
    };
    let rows: Vec<_> = events.iter().zip(first_number..).map(row).collect();
    format!(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, destination, payload) VALUES {}",
        rows.join(", ")
    )
}
