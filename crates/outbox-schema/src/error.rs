//! The error type of this crate.

/// An error from building or inserting an event, or from changing a job.
///
/// `TooLarge`, `Invalid`, `Serialize` and `NotJson` are returned before any SQL is sent, and `JobInSource` before any
/// write, so the transaction remains usable. After any other error, roll it back. Your own statements' errors convert into this type too.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnqueueError {
    /// A field exceeds its limit.
    #[error("{field}: {actual} {unit}, at most {limit} are allowed")]
    TooLarge {
        /// The field's name.
        field: &'static str,
        /// The actual size or value.
        actual: u64,
        /// The maximum allowed.
        limit: u64,
        /// The unit of `actual` and `limit`: bytes, headers, seconds or retries.
        unit: &'static str,
    },
    /// A field has a value that cannot be stored or delivered.
    #[error("{field}: {reason}")]
    Invalid {
        /// The field's name.
        field: &'static str,
        /// The rule that the value violates.
        reason: String,
    },
    /// The payload could not be serialised to JSON.
    #[error("payload: cannot be serialised to JSON: {0}")]
    Serialize(#[source] serde_json::Error),
    /// The text passed to [`json_text`](crate::NewEvent::json_text) is not valid JSON.
    #[error("payload: not valid JSON: {0}; for other formats, use bytes() and set a content_type")]
    NotJson(#[source] serde_json::Error),
    /// sqlx returned an error. If the outbox tables are missing, create them with `outbox migrate up`.
    #[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
    #[error("database operation failed: {0}")]
    Database(#[from] sqlx::Error),
    /// tokio-postgres returned an error.
    #[cfg(feature = "tokio-postgres")]
    #[error("database operation failed: {}", message(.0))]
    TokioPostgres(#[from] tokio_postgres::Error),
    /// rusqlite returned an error.
    #[cfg(feature = "_rusqlite")]
    #[error("database operation failed: {0}")]
    Rusqlite(#[from] rusqlite::Error),
    /// The id of an idempotency key is not available, because a migration or a privilege is missing.
    #[error("cannot get the id of the idempotency key: {reason}")]
    #[non_exhaustive]
    KeyIdUnavailable {
        /// The cause and its fix.
        reason: String,
    },
    /// The job cannot be cancelled or rescheduled, because it was enqueued to a source.
    #[error(
        "cannot cancel or reschedule the job: this database is a source, and its transaction cannot change the copy \
         that the relay keeps in its store; enqueue a new job instead, and let the handler compare its payload with \
         the current row, so that an outdated job does nothing"
    )]
    JobInSource,
    /// The database skipped some events of a batch, although none had an explicit id or an idempotency key.
    #[error(
        "only {inserted} of {expected} events were inserted, because the others conflict with rows in outbox_tasks; \
         roll back, and enqueue the events one at a time to find the duplicates"
    )]
    #[non_exhaustive]
    PartlyInserted {
        /// The number of rows that the statement inserted.
        inserted: u64,
        /// The number of events in the statement.
        expected: u64,
    },
}

/// Returns the server's error message if there is one, because tokio-postgres only displays "db error".
#[cfg(feature = "tokio-postgres")]
fn message(error: &tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), ToString::to_string)
}
