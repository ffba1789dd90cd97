//! Limits the time that a diagnosis waits for the database.

use std::time::Duration;

use outbox_runtime::process::timeout_while_running;
use outbox_store::StoreError;

/// The time limit for diagnostic queries. If loading a snapshot takes longer, the tables are assumed to be locked.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(4);

/// Awaits diagnostic queries for at most [`QUERY_TIMEOUT`].
pub async fn with_timeout<T>(queries: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    timeout_while_running(QUERY_TIMEOUT, queries).await.unwrap_or_else(|| {
        Err(StoreError::Unavailable(format!("a query timed out after {} s", QUERY_TIMEOUT.as_secs()).into()))
    })
}
