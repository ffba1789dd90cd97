//! Opens a store from a URL, with the engines that the Cargo features enable.

use std::sync::Arc;

use outbox_store::{Address, Database, Store, StoreError};
use tracing::warn;

/// Checks the URL and the credentials. The returned store is closed, and serves only for [`Store::reopen`].
pub(crate) async fn connect(url: &str) -> Result<Arc<dyn Store>, StoreError> {
    let engine = engine(url).map_err(|problem| StoreError::Unfit(problem.to_owned()))?;
    let url = engine.normalize_url(url)?;
    for remark in engine.check(&url)? {
        warn!(remark, "part of the database URL has no effect");
    }
    engine.check_files(&url)?;
    let store = engine.open(&Address { url, read_again: None }, "outbox-worker", false).await?;
    let response = store.ping().await;
    store.close().await;
    match response {
        // The runner waits for a server that is still starting.
        Err(error @ StoreError::Unavailable(_)) if !error.is_refused() => Ok(store),
        response => response.map(|()| store),
    }
}

/// The error omits the URL, which may contain a password.
fn engine(url: &str) -> Result<Box<dyn Database>, &'static str> {
    match url.split_once(':') {
        #[cfg(feature = "_sqlite-store")]
        Some(("sqlite", _)) => Ok(Box::new(outbox_sqlite::Config::default())),
        #[cfg(not(feature = "_sqlite-store"))]
        Some(("sqlite", _)) => Err("SQLite needs the Cargo feature `sqlite` or `rusqlite` of outbox-worker"),
        #[cfg(feature = "_postgres-store")]
        Some(("postgres" | "postgresql", _)) => Ok(Box::new(outbox_postgres::Config::default())),
        #[cfg(not(feature = "_postgres-store"))]
        Some(("postgres" | "postgresql", _)) => {
            Err("PostgreSQL needs the Cargo feature `postgres` or `tokio-postgres` of outbox-worker")
        }
        _ => Err("the URL has an unknown scheme; use sqlite://PATH or postgres://USER@HOST/DATABASE"),
    }
}
