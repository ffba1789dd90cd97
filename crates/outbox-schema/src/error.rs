//! The error type of this crate.

/// An error from building or inserting an event.
///
/// Only `Database`, `TokioPostgres` and `Rusqlite` come from the database. The other variants are returned
/// before any SQL is sent, so the transaction remains usable.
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
    #[cfg(any(feature = "postgres", feature = "_sqlite"))]
    #[error("inserting into outbox_tasks failed: {0}")]
    Database(#[from] sqlx::Error),
    /// tokio-postgres returned an error.
    #[cfg(feature = "tokio-postgres")]
    #[error("inserting into outbox_tasks failed: {}", message(.0))]
    TokioPostgres(#[from] tokio_postgres::Error),
    /// rusqlite returned an error.
    #[cfg(feature = "_rusqlite")]
    #[error("inserting into outbox_tasks failed: {0}")]
    Rusqlite(#[from] rusqlite::Error),
}

/// Returns the server's error message if there is one, because tokio-postgres only displays "db error".
#[cfg(feature = "tokio-postgres")]
fn message(error: &tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), ToString::to_string)
}
