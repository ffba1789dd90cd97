//! Acks a job in the application's own transaction, with one module per driver.

#[cfg(feature = "_rusqlite")]
pub(crate) mod with_rusqlite;
#[cfg(any(feature = "postgres", feature = "_sqlite"))]
mod with_sqlx;
#[cfg(feature = "tokio-postgres")]
mod with_tokio_postgres;

use std::error::Error;

/// A transaction of sqlx or tokio-postgres in which [`Job::ack`](crate::Job::ack) can run.
///
/// A connection is not accepted, because it would complete the job even if your writes then fail:
///
/// ```compile_fail,E0277
/// async fn run(job: outbox_worker::Job<()>, connection: &mut sqlx::PgConnection) {
///     let _ = job.ack(connection).await;
/// }
/// ```
///
/// This trait is sealed. It is implemented for each driver whose Cargo feature is enabled.
#[diagnostic::on_unimplemented(
    note = "pass the transaction itself, as `&mut tx`, and enable its driver's feature of outbox-worker; with rusqlite, call `ack_blocking`",
    note = "a MySQL transaction cannot ack, because the job is in the relay's store: use `processed_events::once` with the job's id instead"
)]
pub trait Transaction: sealed::Sealed {}

mod sealed {
    pub trait Sealed: Send {
        /// Runs `outbox_ack`. `schema` is already quoted.
        fn execute_ack(
            &mut self,
            schema: Option<&str>,
            token: &str,
        ) -> impl Future<Output = Result<(), super::AckError>> + Send;
    }
}

/// An error from acking a job in your own transaction. Return it from the handler without committing.
#[derive(Debug, thiserror::Error)]
#[error("cannot ack the job: {source}")]
pub struct AckError {
    is_lease_lost: bool,
    source: Box<dyn Error + Send + Sync>,
}

impl AckError {
    /// Returns `true` if this run no longer holds the job's lease, so another worker may have run the job.
    /// The database has then discarded the transaction's writes.
    #[must_use]
    pub fn is_lease_lost(&self) -> bool {
        self.is_lease_lost
    }

    /// SQLite can end a transaction after an error. The ack would then commit without the handler's writes.
    #[cfg(any(feature = "_sqlite", feature = "_rusqlite"))]
    fn transaction_ended() -> Self {
        let source = "the database has already rolled back this transaction; begin a new one".into();
        Self { is_lease_lost: false, source }
    }

    #[cfg(any(feature = "_sqlite", feature = "_rusqlite"))]
    fn in_source() -> Self {
        Self { is_lease_lost: false, source: IN_SOURCE.into() }
    }

    /// Explains an error that means that `outbox_ack` or its schema is missing. That error has aborted the transaction, so no
    /// query can confirm that the database is a source.
    #[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
    fn outside_postgres_store(sqlstate: &str, message: &str) -> Option<Self> {
        (sqlstate == "3F000" || sqlstate == "42883" && message.contains("outbox_ack")).then(|| {
            let source =
                format!("{IN_SOURCE}; if it is not a source, ack in the worker's database ({message})");
            Self { is_lease_lost: false, source: source.into() }
        })
    }
}

#[cfg(any(feature = "_postgres-store", feature = "_sqlite-store"))]
const IN_SOURCE: &str = "this database is a source, and its transaction cannot change the job in the relay's store; \
                         make the writes idempotent with `processed_events::once` and the job's id, commit, and return Ok";

#[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
fn postgres_statement(schema: Option<&str>) -> String {
    format!("SELECT {}.outbox_ack($1)", schema.unwrap_or("public"))
}

#[cfg(any(feature = "_sqlite", feature = "_rusqlite"))]
const SQLITE_STATEMENT: &str = "INSERT INTO outbox_ack (token) VALUES (?1)";

/// Only the table of a source has the column `held`.
#[cfg(any(feature = "_sqlite", feature = "_rusqlite"))]
const SQLITE_IS_SOURCE: &str =
    "SELECT EXISTS (SELECT 1 FROM pragma_table_info('outbox_tasks') WHERE name = 'held')";

/// The start of the database's error message for a stale token, on both engines.
#[cfg(any(feature = "_postgres-store", feature = "_sqlite-store"))]
const LEASE_LOST: &str = "outbox_lease_lost";
