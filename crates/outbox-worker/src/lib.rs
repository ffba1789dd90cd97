//! Runs background jobs from your SQLite or PostgreSQL database, with no relay or broker.
//!
//! You enqueue a job in your own transaction with `outbox-schema`. A [`Worker`] claims the job and calls the
//! handler for its type.
//!
//! ```
//! # #[cfg(feature = "postgres")]
//! # async fn example(url: &str, pool: sqlx::PgPool) -> Result<(), Box<dyn std::error::Error>> {
//! use outbox_schema::{NewEvent, enqueue};
//! use outbox_worker::{Job, JobArgs, JobError, Queue, Worker};
//! use tokio::signal::ctrl_c;
//! use tokio::signal::unix::{SignalKind, signal};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Book {
//!     account: i64,
//!     cents: i64,
//! }
//!
//! impl JobArgs for Book {
//!     const TYPE: &str = "book";
//!     const QUEUE: &str = "ledger";
//! }
//!
//! async fn book(job: Job<Book>, pool: sqlx::PgPool) -> Result<(), JobError> {
//!     let mut tx = pool.begin().await?;
//!     sqlx::query("UPDATE balances SET cents = cents + $1 WHERE account = $2")
//!         .bind(job.args.cents)
//!         .bind(job.args.account)
//!         .execute(&mut *tx)
//!         .await?;
//!     job.ack(&mut tx).await?; // Optional: makes the update take effect exactly once.
//!     Ok(tx.commit().await?)
//! }
//!
//! let mut tx = pool.begin().await?;
//! enqueue(&mut tx, NewEvent::job(&Book { account: 7, cents: 500 })?.aggregate("Account", "7")).await?;
//! tx.commit().await?;
//!
//! let mut sigterm = signal(SignalKind::terminate())?;
//! let shutdown = async {
//!     tokio::select! { _ = sigterm.recv() => {}, _ = ctrl_c() => {} }
//! };
//! Worker::connect(url)
//!     .await?
//!     .state(pool)
//!     .queue(Queue::new("ledger").concurrency(20).handle(book))
//!     .run(shutdown)
//!     .await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Outcomes
//!
//! | How the run ends | What happens to the job | Counts as a failed attempt |
//! |---|---|---|
//! | `Ok(())` | It is complete. | no |
//! | An error, a panic or a [timeout](Queue::timeout) | It is retried with backoff. | yes |
//! | An unknown type, in the job's first hour | It is snoozed, because a newer worker may have its handler. | no |
//! | An unknown type after that, or an undecodable payload | It is retried, because a newer worker may succeed. | yes |
//! | [`JobError::retry_after`] | It is retried after your delay. | yes |
//! | [`JobError::permanent`], or the last attempt fails | It becomes a dead letter. | yes |
//! | [`JobError::snooze`] | It runs again after your delay. | no |
//! | A [shutdown](Worker::run) stops it | It is requeued. | no |
//! | The process crashes | It runs again when its lease expires, up to `max_retries` times. | no |
//!
//! Jobs run at least once, so make your handlers idempotent. Writes to the same database take effect exactly
//! once if you use [`Job::ack`].
//!
//! # Threads
//!
//! Handlers run as tasks on the Tokio runtime that calls [`Worker::run`], inside a `tracing` span named `job`.
//! Claims, heartbeats, sweeps and WAL checkpoints use a separate thread and separate connections. A handler
//! that blocks its thread therefore delays other handlers, but no job loses its lease. While all threads are
//! blocked, the worker stops claiming, and requeues the jobs that cannot start. The worker's thread also logs,
//! so a `tracing` subscriber that blocks can delay heartbeats.
//!
//! # Features
//!
//! Enable the feature for your application's database driver. It adds that engine to [`Worker::connect`], and
//! lets you ack jobs in the driver's transactions. The names and driver versions match `outbox-schema`.
//!
//! * `postgres`: sqlx with PostgreSQL.
//! * `sqlite`: sqlx with SQLite.
//! * `tokio-postgres`: tokio-postgres.
//! * `rusqlite`: rusqlite, with the synchronous `Job::ack_blocking`.
//! * `sqlite-unbundled`, `rusqlite-unbundled`: for applications that use these features of `outbox-schema`.
//!   The worker's SQLite store still enables the bundled SQLite for the whole program.
//!
//! With the feature `opentelemetry`, each job's span continues the trace in its `traceparent` header.

mod ack;
mod connect;
mod decode;
mod handlers;
mod job;
mod job_error;
mod queue;
mod schedule;
#[cfg(feature = "opentelemetry")]
mod trace;
mod worker;
mod worker_error;

pub use ack::{AckError, Transaction};
pub use job::Job;
pub use job_error::JobError;
pub use outbox_schema::JobArgs;
#[doc(inline)]
pub use outbox_store::{JobPolicy, OnFailed, Ordering, Published, RateLimit, RetryPolicy, Store};
pub use queue::Queue;
pub use schedule::{Missed, Overlap, Schedule};
pub use worker::Worker;
pub use worker_error::WorkerError;

/// Compiles the Rust examples in the worker guide as doctests.
#[cfg(all(doctest, feature = "postgres"))]
#[doc = include_str!("../README.md")]
struct Guide;
