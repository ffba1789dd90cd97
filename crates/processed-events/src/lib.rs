//! Deduplicates events in a consumer, so that each event is applied only once.
//!
//! The relay delivers at least once, so an event can arrive again. To detect this, record the event's id in
//! the same transaction that applies the event:
//!
//! ```
//! # #[cfg(feature = "postgres")]
//! # async fn example(pool: sqlx::PgPool) -> Result<(), Box<dyn std::error::Error>> {
//! use processed_events::once;
//!
//! let event_id = "01980000-0000-7000-8000-000000000001";
//! let mut tx = pool.begin().await?;
//! if once(&mut tx, "billing", event_id).await?.is_first() {
//!     sqlx::query("UPDATE balances SET cents = cents + 4200 WHERE account = 'a'").execute(&mut *tx).await?;
//! }
//! tx.commit().await?;
//! // Acknowledge the message only after the commit.
//! # Ok(())
//! # }
//! ```
//!
//! `billing` is the consumer's name. Consumers with different names can share a table, and each applies every event.
//!
//! * [`ProcessedEvents`] creates and purges the table of processed ids.
//! * [`EventMeta`] parses the metadata that the relay sends with each event.
//! * [`SeqGuard`] detects events that arrive out of order.
//!
//! # Features
//!
//! * `postgres`: supports sqlx with PostgreSQL.
//! * `mysql`: supports sqlx with MySQL 8.0.13 or later, and MariaDB 10.11 or later. It enables only `sqlx/mysql`. For
//!   MySQL's default login method, also enable one of sqlx's TLS features or `mysql-rsa`.
//! * `sqlite`: supports sqlx with SQLite.
//! * `tokio-postgres`: enables the `tokio_postgres` module.
//! * `rusqlite`: enables the synchronous `rusqlite` module.
//! * `sqlite-unbundled`, `rusqlite-unbundled`: like `sqlite` and `rusqlite`, but link the system's SQLite
//!   instead of a bundled copy. Building with `sqlite-unbundled` requires libclang.
//!
//! Without a driver feature, you can still use [`EventMeta`] and generate the SQL that creates the tables.
//! To deduplicate with any other driver, such as sqlx 0.8, Diesel or SeaORM, run a [`OnceStatement`].
//!
//! # Driver versions
//!
//! The public API uses types from sqlx 0.9, tokio-postgres 0.7 and rusqlite 0.28 to 0.44, so your
//! application must use one of these versions. Dropping a version of a driver is a breaking change for this
//! crate.

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
mod connection;
mod error;
mod guard;
#[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
mod id_column;
mod mark;
mod meta;
#[cfg(feature = "mysql")]
mod mysql;
mod once_statement;
#[cfg(feature = "postgres")]
mod postgres;
mod processed;
#[cfg(feature = "_rusqlite")]
pub mod rusqlite;
#[cfg(feature = "_sqlite")]
mod sqlite;
mod statements;
mod table;
#[cfg(feature = "tokio-postgres")]
pub mod tokio_postgres;
#[cfg_attr(
    not(any(
        feature = "postgres",
        feature = "mysql",
        feature = "_sqlite",
        feature = "tokio-postgres",
        feature = "_rusqlite"
    )),
    expect(dead_code, reason = "only the built-in drivers process batches, purge and check the order")
)]
mod validate;

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
pub use connection::{Connection, Transaction};
pub use error::ProcessedError;
pub use guard::{Arrival, SeqGuard};
pub use mark::{EventId, MAX_EVENT_ID_BYTES, MAX_HORIZON, MAX_KEY_BYTES, MAX_PURGE_BATCH, Outcome};
pub use meta::{EventMeta, MetaError, sns_payload, sqs_payload};
pub use once_statement::OnceStatement;
pub use processed::ProcessedEvents;
#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
pub use processed::{first_of, once};
pub use table::{Engine, MAX_SCHEMA_BYTES, MAX_TABLE_BYTES};

/// Compiles the Rust examples in the consumer guide as doctests.
#[cfg(all(
    doctest,
    feature = "postgres",
    feature = "_sqlite",
    feature = "tokio-postgres",
    feature = "_rusqlite"
))]
#[doc = include_str!("../README.md")]
mod guide {}
