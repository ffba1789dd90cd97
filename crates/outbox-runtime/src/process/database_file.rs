//! Detects that a process's SQLite file has been replaced or deleted.

use std::time::Duration;

use outbox_store::{Store, StoreError};
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the database file is replaced or deleted, and returns the store's error.
pub async fn database_replaced(store: &dyn Store) -> StoreError {
    loop {
        if let Err(error) = store.in_place() {
            return error;
        }
        sleep(CHECK_INTERVAL).await;
    }
}
