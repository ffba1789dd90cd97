//! A simulated application that writes orders and their events for the `enqueue` benchmark.

use anyhow::Result;
use clap::Args;
use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_schema::{NewEvent, enqueue, enqueue_all};
use outbox_sqlite::{SqliteOptions, SqliteStore};
use outbox_store::Store;
use sqlx::{Connection, PgConnection, SqliteConnection};
use uuid::Uuid;

use crate::engine::{Engine, open_sqlite};
use crate::textbook;

const INSERT: &str = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, payload)
VALUES ('Order', $1, 'OrderCreated', $2::json)";
const INSERT_SQLITE: &str = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, payload)
VALUES (?3, 'Order', ?1, 'OrderCreated', ?2)";
const CALL: &str = "SELECT outbox_enqueue('Order', $1, $2::json, event_type => 'OrderCreated')";

/// Command-line options of the `enqueue` benchmark.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Load {
    /// Transactions per write method in each run.
    #[arg(long, default_value_t = 2000)]
    pub(crate) transactions: u32,
    /// Events per batch size in each run.
    #[arg(long, default_value_t = 5000)]
    pub(crate) events: usize,
    /// Payload size in bytes.
    #[arg(long, default_value_t = 500)]
    pub(crate) payload: usize,
    /// Number of runs of each variant.
    #[arg(long, default_value_t = 7)]
    pub(crate) runs: u32,
}

/// How a transaction writes its event, in addition to the business row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteMethod {
    NoEvent,
    /// Inserts into a minimal outbox table with no support for ordering, leases or notifications.
    Textbook,
    /// Inserts into `outbox_tasks` with plain SQL.
    Insert,
    /// Calls [`outbox_schema::enqueue()`].
    RustApi,
    /// Calls the SQL function `outbox_enqueue`.
    SqlFunction,
}

impl WriteMethod {
    /// Returns the methods that `engine` supports. Callers expect `NoEvent` and `Textbook` to come first.
    pub(crate) fn all(engine: Engine) -> Vec<Self> {
        let mut all = vec![Self::NoEvent, Self::Textbook, Self::Insert, Self::RustApi];
        if engine == Engine::Postgres {
            all.push(Self::SqlFunction);
        }
        all
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NoEvent => "no event",
            Self::Textbook => "textbook INSERT",
            Self::Insert => "plain INSERT",
            Self::RustApi => "Rust enqueue",
            Self::SqlFunction => "SQL outbox_enqueue",
        }
    }
}

/// A database connection of the simulated application.
pub(crate) enum AppConnection {
    Postgres(PgConnection),
    Sqlite(SqliteConnection),
}

fn event(load: &Load) -> NewEvent {
    NewEvent::new("Order", "101").event_type("OrderCreated").json_text(payload(load))
}

fn payload(load: &Load) -> String {
    format!(r#"{{"pad":"{}"}}"#, "x".repeat(load.payload.saturating_sub(10)))
}

impl AppConnection {
    /// Creates the outbox tables, the `orders` table and the baseline's `textbook` table. Returns a
    /// connection.
    pub(crate) async fn prepare(engine: Engine, url: &str, flushed: bool) -> Result<Self> {
        match engine {
            Engine::Postgres => {
                PostgresStore::connect(PostgresOptions::from_url(url)?).await?.migrate().await?;
            }
            Engine::Sqlite => {
                let mut options = SqliteOptions::new(url.trim_start_matches("sqlite://"), "bench");
                options.create = true;
                let store = SqliteStore::open(options).await?;
                store.migrate().await?;
                store.close().await;
            }
        }
        let mut db = Self::connect(engine, url, flushed).await?;
        db.execute("CREATE TABLE orders (id BIGINT PRIMARY KEY, total_cents BIGINT NOT NULL)").await?;
        match &mut db {
            Self::Postgres(connection) => textbook::create_postgres_table(connection).await?,
            Self::Sqlite(connection) => textbook::create_sqlite_table(connection).await?,
        }
        Ok(db)
    }

    /// Opens a connection. If `flushed` is set, each commit waits until it is flushed to disk.
    pub(crate) async fn connect(engine: Engine, url: &str, flushed: bool) -> Result<Self> {
        let mut db = match engine {
            Engine::Postgres => Self::Postgres(PgConnection::connect(url).await?),
            Engine::Sqlite => Self::Sqlite(open_sqlite(url).await?),
        };
        db.execute(match (engine, flushed) {
            (Engine::Postgres, true) => "SET synchronous_commit = on",
            (Engine::Postgres, false) => "SET synchronous_commit = off",
            (Engine::Sqlite, true) => "PRAGMA synchronous = FULL",
            (Engine::Sqlite, false) => "PRAGMA synchronous = NORMAL",
        })
        .await?;
        Ok(db)
    }

    /// Returns the process id of this connection's PostgreSQL backend, or `None` on SQLite.
    pub(crate) async fn backend_pid(&mut self) -> Result<Option<i32>> {
        match self {
            Self::Postgres(connection) => {
                Ok(Some(sqlx::query_scalar("SELECT pg_backend_pid()").fetch_one(connection).await?))
            }
            Self::Sqlite(_) => Ok(None),
        }
    }

    pub(crate) fn durability_label(&self, flushed: bool) -> &'static str {
        match (self, flushed) {
            (Self::Postgres(_), true) => "synchronous_commit = on",
            (Self::Postgres(_), false) => "synchronous_commit = off",
            (Self::Sqlite(_), true) => "synchronous = FULL",
            (Self::Sqlite(_), false) => "synchronous = NORMAL",
        }
    }

    async fn execute(&mut self, sql: &'static str) -> Result<()> {
        match self {
            Self::Postgres(connection) => sqlx::query(sql).execute(connection).await.map(|_| ())?,
            Self::Sqlite(connection) => sqlx::query(sql).execute(connection).await.map(|_| ())?,
        }
        Ok(())
    }

    async fn begin(&mut self) -> Result<()> {
        match self {
            Self::Postgres(_) => self.execute("BEGIN").await,
            Self::Sqlite(_) => self.execute("BEGIN IMMEDIATE").await,
        }
    }

    /// Inserts an order and writes its event with `method`, in one transaction.
    pub(crate) async fn transaction(&mut self, order: i64, method: WriteMethod, load: &Load) -> Result<()> {
        self.begin().await?;
        match self {
            Self::Postgres(connection) => {
                let insert = "INSERT INTO orders (id, total_cents) VALUES ($1, 4200)";
                sqlx::query(insert).bind(order).execute(&mut *connection).await?;
                let statement = match method {
                    WriteMethod::NoEvent => None,
                    WriteMethod::Textbook => Some(textbook::POSTGRES_INSERT),
                    WriteMethod::Insert => Some(INSERT),
                    WriteMethod::SqlFunction => Some(CALL),
                    WriteMethod::RustApi => {
                        enqueue(&mut *connection, event(load)).await?;
                        None
                    }
                };
                if let Some(statement) = statement {
                    sqlx::query(statement).bind("101").bind(payload(load)).execute(connection).await?;
                }
            }
            Self::Sqlite(connection) => {
                let insert = "INSERT INTO orders (id, total_cents) VALUES (?, 4200)";
                sqlx::query(insert).bind(order).execute(&mut *connection).await?;
                let statement = match method {
                    WriteMethod::NoEvent | WriteMethod::SqlFunction => None,
                    WriteMethod::Textbook => Some(textbook::SQLITE_INSERT),
                    WriteMethod::Insert => Some(INSERT_SQLITE),
                    WriteMethod::RustApi => {
                        enqueue(&mut *connection, event(load)).await?;
                        None
                    }
                };
                if let Some(statement) = statement {
                    let id = Uuid::now_v7().to_string();
                    sqlx::query(statement)
                        .bind("101")
                        .bind(payload(load))
                        .bind(id)
                        .execute(connection)
                        .await?;
                }
            }
        }
        self.execute("COMMIT").await
    }

    pub(crate) async fn batch(&mut self, size: usize, use_enqueue_all: bool, load: &Load) -> Result<()> {
        self.begin().await?;
        let events = (0..size).map(|_| event(load));
        match self {
            Self::Postgres(connection) if use_enqueue_all => {
                enqueue_all(connection, events).await.map(|_| ())?;
            }
            Self::Sqlite(connection) if use_enqueue_all => {
                enqueue_all(connection, events).await.map(|_| ())?;
            }
            Self::Postgres(connection) => {
                for event in events {
                    enqueue(connection, event).await?;
                }
            }
            Self::Sqlite(connection) => {
                for event in events {
                    enqueue(connection, event).await?;
                }
            }
        }
        self.execute("COMMIT").await
    }
}
