//! Creates the outbox tables in a test database, and reads the events that your code has enqueued.
//!
//! Add this crate as a dev-dependency, with the feature `postgres`, `mysql` or `sqlite`. It works with any pool of sqlx 0.9,
//! such as the one that `#[sqlx::test]` passes to your test.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # #[cfg(feature = "sqlite")] {
//! use outbox_schema::{NewEvent, enqueue};
//!
//! let pool = sqlx::SqlitePool::connect("sqlite::memory:").await?;
//! outbox_testing::create_tables(&pool).await?;
//!
//! enqueue(&mut pool.acquire().await?, NewEvent::new("Order", "101").event_type("OrderPaid")).await?;
//!
//! let events = outbox_testing::enqueued(&pool).await?;
//! assert_eq!(events[0].get_event_type(), Some("OrderPaid"));
//! # }
//! # Ok(())
//! # }
//! ```
//!
//! On SQLite, omit `create_tables` if your own migrations already create the outbox. If your outbox is a source,
//! such as a tenant's, call `create_source_tables` instead.
//!
//! On PostgreSQL, all functions follow the `search_path`. For an outbox in a separate schema, create that
//! schema, and connect with `PgConnectOptions::options([("search_path", "messaging,public")])`.
//!
//! # Without sqlx 0.9
//!
//! Run the script from `outbox_postgres::migrations_sql("public")` or `outbox_sqlite::migrations_sql()` on
//! each new test database. Use `batch_execute` in tokio-postgres, and `execute_batch` in rusqlite.
//! `outbox-sqlite` requires rusqlite 0.39 to 0.43. If either crate conflicts with your driver, use the script of
//! `outbox migrate sql`.

mod engine;
mod row;

use outbox_schema::NewEvent;
use sqlx::{Acquire, Pool};

pub use engine::Database;

/// Creates the outbox tables with the migrations of `outbox migrate up`.
///
/// On PostgreSQL, they go into the first schema of the `search_path`. A SQLite file is switched to WAL mode. MySQL and
/// MariaDB get the tables of a source.
///
/// # Errors
/// Returns the database's error, for example if a SQLite database already has the tables. On PostgreSQL and MySQL,
/// applied migrations are skipped.
pub async fn create_tables<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    DB::create_tables(pool).await
}

/// Creates the tables of a source, where [`create_tables`] would create a store's. Existing tables of a source stay.
///
/// # Errors
/// Returns the database's error, and fails if the PostgreSQL schema or SQLite database is a store.
pub async fn create_source_tables<DB: Database>(pool: &Pool<DB>) -> sqlx::Result<()> {
    DB::create_source_tables(pool).await
}

/// Returns the events and jobs in the outbox in insertion order, whatever their state.
///
/// Pass a pool to read the committed events, or `&mut tx` to include those of an open transaction.
///
/// The table stores neither idempotency keys nor delays. To check a key, compare [`NewEvent::event_id`] with
/// the result of `outbox_schema::id_for_key`. [`NewEvent::get_delay`] is the time from the row's creation until it is due. On
/// PostgreSQL, that includes the time since the start of its transaction, so compare it with `>=`. In a source on PostgreSQL or
/// MySQL, it is rounded up to whole seconds, and a repeated id has several rows, because only the relay drops duplicates.
///
/// # Errors
/// Returns the database's error, for example if the tables are missing.
#[expect(
    clippy::manual_async_fn,
    reason = "the compiler cannot infer `Send` for an `async fn` that takes an `Acquire`"
)]
pub fn enqueued<'c, DB: Database>(
    database: impl Acquire<'c, Database = DB> + Send,
) -> impl Future<Output = sqlx::Result<Vec<NewEvent>>> + Send {
    async move {
        let rows = DB::rows(&mut *database.acquire().await?).await?;
        let events = rows.into_iter().map(|(columns, bytes)| row::event(&columns, bytes));
        events.collect::<Result<_, _>>().map_err(sqlx::Error::decode)
    }
}
