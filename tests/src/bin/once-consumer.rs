//! A consumer that tests can kill in the middle of a transaction. Usage: `once-consumer URL`.
//!
//! For each event ID on stdin, the consumer begins a transaction, inserts a row into `effects` unless the
//! event is a duplicate, and prints `first` or `duplicate`. The transaction stays open until `commit` arrives
//! on stdin. The consumer then commits and prints `committed`.

use std::io::{BufRead, Write};

use anyhow::{Context, Result, ensure};
use processed_events::{Outcome, once};
use sqlx::{AssertSqlSafe, Connection, PgConnection, SqliteConnection};

enum Database {
    Postgres(PgConnection),
    Sqlite(SqliteConnection),
}

impl Database {
    async fn connect(url: &str) -> Result<Self> {
        let mut database = if url.starts_with("postgres") {
            Self::Postgres(PgConnection::connect(url).await?)
        } else {
            Self::Sqlite(SqliteConnection::connect(url).await?)
        };
        // Limit the wait for a killed consumer's locks, so that a failing test cannot hang.
        database.execute("SET lock_timeout = '60s'", "PRAGMA busy_timeout = 60000").await?;
        Ok(database)
    }

    async fn execute(&mut self, postgres: &str, sqlite: &str) -> Result<()> {
        match self {
            Self::Postgres(connection) => {
                sqlx::raw_sql(AssertSqlSafe(postgres.to_owned())).execute(connection).await?;
            }
            Self::Sqlite(connection) => {
                sqlx::raw_sql(AssertSqlSafe(sqlite.to_owned())).execute(connection).await?;
            }
        }
        Ok(())
    }

    async fn once(&mut self, id: &str) -> Result<Outcome> {
        Ok(match self {
            Self::Postgres(connection) => once(connection, id).await?,
            Self::Sqlite(connection) => once(connection, id).await?,
        })
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let url = std::env::args().nth(1).context("usage: once-consumer URL")?;
    let mut database = Database::connect(&url).await?;
    let mut lines = std::io::stdin().lock().lines();
    while let Some(id) = lines.next().transpose()? {
        database.execute("BEGIN", "BEGIN IMMEDIATE").await?;
        let outcome = database.once(&id).await?;
        if outcome.is_first() {
            let effect = format!("INSERT INTO effects VALUES ('{id}')");
            database.execute(&effect, &effect).await?;
        }
        print_line(if outcome.is_first() { "first" } else { "duplicate" })?;
        ensure!(lines.next().transpose()?.as_deref() == Some("commit"), "the next line must be `commit`");
        database.execute("COMMIT", "COMMIT").await?;
        print_line("committed")?;
    }
    Ok(())
}

fn print_line(line: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}
