//! Warns, once per process, if progress is recorded outside a transaction. `outbox-worker` uses this for acks.
//!
//! Released programs can do that on purpose, so it is not an error. Each check takes the name of the public function.
//! sqlx and tokio-postgres know only the transactions that they began, so a plain `BEGIN` takes a statement to detect.

use std::sync::atomic::{AtomicBool, Ordering};

#[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
use crate::statements::postgres::IS_AUTOCOMMIT;

static HAS_WARNED: AtomicBool = AtomicBool::new(false);

#[cfg(feature = "postgres")]
pub async fn check_postgres(connection: &mut sqlx::PgConnection, function: &str) -> sqlx::Result<()> {
    use sqlx::{Connection, Executor};

    if !has_warned()
        && !connection.is_in_transaction()
        && !connection.fetch_all(IS_AUTOCOMMIT).await?.is_empty()
    {
        warn(function);
    }
    Ok(())
}

#[cfg(feature = "mysql")]
pub(crate) async fn check_mysql(connection: &mut sqlx::MySqlConnection, function: &str) -> sqlx::Result<()> {
    use sqlx::Connection;

    if !has_warned() && !connection.is_in_transaction() && crate::mysql::is_autocommit(connection).await? {
        warn(function);
    }
    Ok(())
}

#[cfg(feature = "_sqlite")]
pub async fn check_sqlite(connection: &mut sqlx::SqliteConnection, function: &str) -> sqlx::Result<()> {
    use sqlx::Connection;

    // After a plain `BEGIN`, SQLite rejects another one, and the transaction continues.
    if !has_warned()
        && !connection.is_in_transaction()
        && let Ok(empty) = connection.begin().await
    {
        empty.commit().await?;
        warn(function);
    }
    Ok(())
}

/// Runs `statement` with the check. Both are sent at once, so the statement keeps its place in the caller's pipeline.
#[cfg(feature = "tokio-postgres")]
pub async fn check_tokio_postgres<T>(
    client: &(impl tokio_postgres::GenericClient + Sync),
    function: &str,
    statement: impl Future<Output = T>,
) -> T {
    // A `Client` returns itself, and a `Transaction` returns the client that it borrows.
    let is_transaction = !std::ptr::addr_eq(client, client.client());
    if has_warned() || is_transaction {
        return statement.await;
    }
    let (messages, result) = futures_util::future::join(client.simple_query(IS_AUTOCOMMIT), statement).await;
    // If an error of the check has aborted the transaction, the statement fails too.
    if messages.iter().flatten().any(|message| matches!(message, tokio_postgres::SimpleQueryMessage::Row(_)))
    {
        warn(function);
    }
    result
}

#[cfg(feature = "_rusqlite")]
pub fn check_rusqlite(connection: &rusqlite::Connection, function: &str) {
    if !has_warned() && connection.is_autocommit() {
        warn(function);
    }
}

fn has_warned() -> bool {
    HAS_WARNED.load(Ordering::Relaxed)
}

fn warn(function: &str) {
    if !HAS_WARNED.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            function,
            "recording progress outside a transaction, so the event or job is lost if its handler fails; \
             pass the transaction that makes your changes"
        );
    }
}
