//! A consumer that tests can kill in the middle of a transaction. Usage: `once-consumer URL`.
//!
//! For each event ID on stdin, the consumer begins a transaction, inserts a row into `effects` unless the
//! event is a duplicate, and prints `first` or `duplicate`. The transaction stays open until `commit` arrives
//! on stdin. The consumer then commits and prints `committed`.

use std::io::{BufRead, Write};

use anyhow::{Context, Result, ensure};
use processed_events::once;
use sqlx::{Connection, Executor, PgConnection, SqliteConnection};

/// Processes the events from stdin on a connection to either engine.
macro_rules! consume {
    ($connection:ident, $begin:literal) => {{
        let mut lines = std::io::stdin().lock().lines();
        while let Some(id) = lines.next().transpose()? {
            let mut tx = $connection.begin_with($begin).await?;
            let outcome = once(&mut tx, "billing", &id).await?;
            if outcome.is_first() {
                sqlx::query("INSERT INTO effects VALUES ($1)").bind(&id).execute(&mut *tx).await?;
            }
            print_line(if outcome.is_first() { "first" } else { "duplicate" })?;
            ensure!(lines.next().transpose()?.as_deref() == Some("commit"), "the next line must be `commit`");
            tx.commit().await?;
            print_line("committed")?;
        }
    }};
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let url = std::env::args().nth(1).context("usage: once-consumer URL")?;
    // The timeouts limit the wait for a killed consumer's locks, so that a failing test cannot hang.
    if url.starts_with("postgres") {
        let mut connection = PgConnection::connect(&url).await?;
        connection.execute("SET lock_timeout = '60s'").await?;
        consume!(connection, "BEGIN");
    } else {
        let mut connection = SqliteConnection::connect(&url).await?;
        connection.execute("PRAGMA busy_timeout = 60000").await?;
        consume!(connection, "BEGIN IMMEDIATE");
    }
    Ok(())
}

fn print_line(line: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}
