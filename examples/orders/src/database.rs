//! Wraps SQLite and PostgreSQL in one type. Both engines run the same queries, but begin transactions
//! differently.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use sqlx::Transaction;
use sqlx::postgres::{PgPool, PgPoolOptions, Postgres};
use sqlx::sqlite::{Sqlite, SqliteConnectOptions, SqliteJournalMode, SqlitePool};

/// Maximum time to wait for a SQLite lock or a pooled PostgreSQL connection.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A pool of connections.
#[derive(Clone, Debug)]
pub(crate) enum Database {
    Postgres(PgPool),
    Sqlite(SqlitePool),
}

/// An open transaction.
pub(crate) enum Tx {
    Postgres(Transaction<'static, Postgres>),
    Sqlite(Transaction<'static, Sqlite>),
}

/// Runs the same expression on either engine, as in `on_engine!(&mut tx, Tx, tx => …)`.
macro_rules! on_engine {
    ($value:expr, $kind:ident, $inner:ident => $body:expr) => {
        match $value {
            $crate::database::$kind::Postgres($inner) => $body,
            $crate::database::$kind::Sqlite($inner) => $body,
        }
    };
}
pub(crate) use on_engine;

impl Database {
    /// Opens `sqlite://FILE` or `postgres://…` and runs the DDL in `tables`. Creates the SQLite file if
    /// needed.
    pub(crate) async fn open(url: &str, tables: &'static str) -> Result<Self> {
        let database = if url.starts_with("sqlite:") {
            let options: SqliteConnectOptions = url.parse()?;
            // In WAL mode, readers and the writer do not block each other. The relay requires WAL mode too.
            let options = options.create_if_missing(true).journal_mode(SqliteJournalMode::Wal);
            Self::Sqlite(
                SqlitePool::connect_with(options.busy_timeout(WAIT_TIMEOUT)).await.context(CANNOT_OPEN)?,
            )
        } else if url.starts_with("postgres:") || url.starts_with("postgresql:") {
            Self::Postgres(
                PgPoolOptions::new().acquire_timeout(WAIT_TIMEOUT).connect(url).await.context(CANNOT_OPEN)?,
            )
        } else {
            bail!("--database must begin with sqlite:// or postgres://");
        };
        let mut tx = database.begin().await?;
        if let Tx::Postgres(tx) = &mut tx {
            // Without the lock, CREATE TABLE IF NOT EXISTS can fail when two processes run it concurrently.
            sqlx::query("SELECT pg_advisory_xact_lock(7241)").execute(&mut **tx).await?;
        }
        on_engine!(&mut tx, Tx, tx => sqlx::raw_sql(tables).execute(&mut **tx).await.map(|_| ())?);
        tx.commit().await?;
        Ok(database)
    }

    /// Begins a write transaction.
    ///
    /// On SQLite, this takes the write lock immediately. A deferred transaction would have to restart if
    /// another writer committed between its first read and its first write.
    pub(crate) async fn begin(&self) -> Result<Tx, sqlx::Error> {
        Ok(match self {
            Self::Postgres(pool) => Tx::Postgres(pool.begin().await?),
            Self::Sqlite(pool) => Tx::Sqlite(pool.begin_with("BEGIN IMMEDIATE").await?),
        })
    }
}

impl Tx {
    /// Commits the transaction. Dropping it without committing rolls it back.
    pub(crate) async fn commit(self) -> Result<(), sqlx::Error> {
        on_engine!(self, Tx, tx => tx.commit().await)
    }
}

const CANNOT_OPEN: &str = "cannot open the database given by --database";
