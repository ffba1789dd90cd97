//! Lets the example run on either engine. Your application needs only a `PgPool` or a `SqlitePool`.

use anyhow::{Result, bail};
use outbox_store::{Address, Database};
use sqlx::{PgPool, SqlitePool};

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS payments (account TEXT NOT NULL, cents BIGINT NOT NULL);
    CREATE TABLE IF NOT EXISTS balances (account TEXT PRIMARY KEY, cents BIGINT NOT NULL);";

#[derive(Clone)]
pub(crate) enum Pool {
    Postgres(PgPool),
    Sqlite(SqlitePool),
}

/// Begins a write transaction and passes it to the block, which must commit it.
macro_rules! with_transaction {
    ($pool:expr, |$tx:ident| $body:block) => {
        match $pool {
            Pool::Postgres(pool) => {
                let mut $tx = pool.begin().await?;
                $body
            }
            Pool::Sqlite(pool) => {
                let mut $tx = pool.begin_with("BEGIN IMMEDIATE").await?;
                $body
            }
        }
    };
}
pub(crate) use with_transaction;

/// Opens the database, and creates any missing tables.
pub(crate) async fn open(url: &str) -> Result<Pool> {
    let pool = match url.split_once(':') {
        Some(("sqlite", _)) => {
            migrate(outbox_sqlite::Config::default(), url).await?;
            Pool::Sqlite(SqlitePool::connect(url).await?)
        }
        Some(("postgres" | "postgresql", _)) => {
            migrate(outbox_postgres::Config::default(), url).await?;
            Pool::Postgres(PgPool::connect(url).await?)
        }
        _ => bail!("JOBS_DATABASE_URL must begin with sqlite:// or postgres://"),
    };
    with_transaction!(&pool, |tx| {
        sqlx::raw_sql(TABLES).execute(&mut *tx).await?;
        tx.commit().await?;
    });
    Ok(pool)
}

/// Has the same effect as `outbox migrate up`.
async fn migrate(engine: impl Database, url: &str) -> Result<()> {
    let store = engine.open(&Address { url: url.to_owned(), read_again: None }, "jobs", true).await?;
    store.migrate().await?;
    store.close().await;
    Ok(())
}
