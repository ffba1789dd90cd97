//! Gives access to a store's operator interface, and limits how long its queries wait for table locks.

use std::pin::pin;
use std::time::Duration;

use anyhow::anyhow;
use outbox_store::{AdminStore, Store, StoreError};
use tokio::time::timeout;

use crate::status::view::{QUERY_TIMEOUT, with_timeout};
use crate::why::lock::table_lock;

/// How often slow work checks whether it is waiting for a table lock.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Awaits work that may take any amount of time. If an outbox table is locked, stops waiting and returns an error that
/// names the session holding the lock.
pub async fn unless_locked<T>(
    admin: &dyn AdminStore,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let mut work = pin!(work);
    loop {
        if let Ok(result) = timeout(LOCK_CHECK_INTERVAL, &mut work).await {
            return result;
        }
        if let Some(lock) = admin.sessions().await?.iter().find_map(table_lock) {
            return Err(anyhow!(lock.paragraph()));
        }
    }
}

/// Awaits a query that should be quick. If a table lock blocks it, fails with an error that names the lock's holder.
pub async fn unless_blocked<T>(
    store: &dyn Store,
    query: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    result_or_lock(store, query).await.unwrap_or_else(|lock| Err(StoreError::Unavailable(lock.into())))
}

/// Awaits a query that should be quick. Returns its result, or else a description of the table lock that blocks it.
pub async fn result_or_lock<T>(
    store: &dyn Store,
    query: impl Future<Output = Result<T, StoreError>>,
) -> Result<Result<T, StoreError>, String> {
    let mut query = pin!(query);
    if let Ok(result) = timeout(QUERY_TIMEOUT, &mut query).await {
        return Ok(result);
    }
    match describe_lock(store).await {
        Some(lock) => Err(lock),
        None => Ok(with_timeout(query).await),
    }
}

async fn describe_lock(store: &dyn Store) -> Option<String> {
    let sessions = with_timeout(store.admin().sessions()).await.ok()?;
    sessions.iter().filter(|session| session.blocks_reads).find_map(table_lock).map(|lock| lock.paragraph())
}
