//! Writes events to the outbox inside your application's transaction.
//!
//! An event commits or rolls back together with your business data. The relay delivers every committed event.
//!
//! ```
//! # #[cfg(feature = "_sqlite")]
//! # async fn example(pool: sqlx::SqlitePool) -> Result<(), Box<dyn std::error::Error>> {
//! use outbox_schema::{NewEvent, enqueue};
//!
//! #[derive(serde::Serialize)]
//! struct OrderCreated {
//!     total_cents: i64,
//! }
//!
//! let mut tx = pool.begin().await?;
//! sqlx::query("INSERT INTO orders (id, total_cents) VALUES ('101', 4200)").execute(&mut *tx).await?;
//! let event = NewEvent::new("Order", "101").event_type("OrderCreated").json(&OrderCreated { total_cents: 4200 })?;
//! enqueue(&mut tx, event).await?;
//! tx.commit().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The aggregate type and id form the ordering key. Events with the same key are delivered in commit
//! order, provided that each transaction updates or locks the aggregate's row. On MySQL and MariaDB, it must do that
//! before it enqueues.
//!
//! # Idempotency keys
//!
//! [`NewEvent::idempotency_key`] derives the event's id from the queue and a key that you choose, such as
//! `invoice:123:sent`. Enqueueing the same key again returns [`Enqueued::Duplicate`] instead of an error.
//!
//! Each database adds its own offset to that id, so the same key has another id in another database. [`Enqueued::id`]
//! returns the id, and `id_for_key` returns it without enqueueing.
//!
//! Duplicates are detected only as long as the first event remains in the outbox. The queue's `published` and
//! `keep_for` settings control when that event is deleted. Reusing the key after the deletion delivers the
//! event again. The id is the same, so consumers can still deduplicate it.
//!
//! An event also holds its key after it was cancelled, discarded or dead-lettered. Enqueueing that key returns
//! [`Enqueued::Duplicate`], and neither event is delivered. Give a replacement event a new key.
//!
//! # Background jobs
//!
//! A job is an event that a worker runs. Implement [`JobArgs`], build the event with [`NewEvent::job`], and
//! enqueue it like any other event. The `outbox-worker` crate runs it. While the job waits, `cancel_job` and
//! `reschedule_job` change it in your transaction.
//!
//! # Sources
//!
//! A *source* is an outbox table whose rows the relay copies into a separate store. The calls are the same, but
//! `cancel_job` and `reschedule_job` return [`EnqueueError::JobInSource`]. On PostgreSQL and MySQL, these also differ:
//!
//! * An event that repeats an earlier call's id is [`Enqueued::Inserted`]. The relay drops it when it copies the row. Only
//!   PostgreSQL reports a repetition within one statement of a batch as [`Enqueued::Duplicate`].
//! * An event with an idempotency key also needs `SELECT (id_offset)` on `outbox_reader`, if that column exists.
//!
//! # MySQL and MariaDB
//!
//! On MySQL, the outbox table is always a source, with these further differences:
//!
//! * A failed insert does not abort the transaction. Roll it back, or your data commits without its event.
//! * A delay is rounded up to whole seconds.
//! * An event must fit the server's `max_allowed_packet`, which is 16 MiB by default on MariaDB.
//! * The table does not distinguish JSON from bytes. [Bytes](NewEvent::bytes) that are valid JSON keep their content type,
//!   but a sink that embeds JSON payloads, such as `file`, embeds them too.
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
//! * `opentelemetry`: adds the current span's `traceparent` header to each event.
//!
//! Without a driver feature, you can still build and validate events. To enqueue them
//! with any other driver, such as sqlx 0.8, Diesel or SeaORM, run an [`EnqueueStatement`].
//!
//! # Driver versions
//!
//! The public API uses types from sqlx 0.9, tokio-postgres 0.7 and rusqlite 0.28 to 0.44, so your
//! application must use one of these versions. Dropping a version of a driver is a breaking change for this
//! crate.

#[cfg_attr(
    not(any(feature = "postgres", feature = "_sqlite", feature = "tokio-postgres", feature = "_rusqlite")),
    expect(dead_code, reason = "only the drivers for PostgreSQL and SQLite use all of it")
)]
mod batch;
#[cfg_attr(
    not(any(feature = "postgres", feature = "_sqlite", feature = "tokio-postgres", feature = "_rusqlite")),
    expect(dead_code, reason = "only the drivers for PostgreSQL and SQLite change jobs")
)]
mod change;
#[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
mod columns;
#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
mod enqueue;
mod enqueued;
mod error;
mod event;
mod getters;
mod job;
mod key;
mod limits;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
mod row;
#[cfg(feature = "_rusqlite")]
pub mod rusqlite;
#[cfg(feature = "_sqlite")]
mod sqlite;
mod statement;
#[cfg(feature = "tokio-postgres")]
pub mod tokio_postgres;
#[cfg(feature = "opentelemetry")]
mod trace;
#[cfg(any(feature = "_sqlite", feature = "_rusqlite"))]
mod values;

pub use change::RunAt;
#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
pub use enqueue::{Connection, Outbox, cancel_job, enqueue, enqueue_all, id_for_key, reschedule_job};
pub use enqueued::Enqueued;
pub use error::EnqueueError;
pub use event::NewEvent;
pub use job::{JobArgs, KEYLESS_JOB_TYPE, UNIQUE_JOB_TYPE};
pub use key::{id_with_offset, stable_hash};
pub use limits::{
    MAX_AGGREGATE_ID_BYTES, MAX_AGGREGATE_TYPE_BYTES, MAX_CONTENT_TYPE_BYTES, MAX_DELAY,
    MAX_DESTINATION_BYTES, MAX_EVENT_TYPE_BYTES, MAX_HEADER_NAME_BYTES, MAX_HEADER_VALUE_BYTES, MAX_HEADERS,
    MAX_IDEMPOTENCY_KEY_BYTES, MAX_PAYLOAD_BYTES, MAX_QUEUE_BYTES,
};
pub use statement::{EnqueueOutcome, EnqueueStatement};
