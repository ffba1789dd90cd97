//! The `[store.sqlite]` settings, and the [`Database`] operations that do not need an open store.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::{EnqueueError, Enqueued, NewEvent};
use outbox_store::{Address, Database, Store, StoreError};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::migrations::{migrations_sql_after, migrations_sql_in_transaction};
use crate::options::{SqliteOptions, Synchronous};
use crate::store::SqliteStore;
use crate::writer::spawn;
use crate::{connection, url};

/// The `[store.sqlite]` section of the configuration.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Which of the relay's commits are flushed to disk.
    pub synchronous: Synchronous,
    /// How long a statement waits for another connection's lock.
    #[serde(with = "outbox_store::duration")]
    pub busy_timeout: Duration,
    /// The interval between WAL checkpoints. `None` (`"off"` in the configuration) leaves checkpoints to
    /// another tool.
    #[serde(with = "outbox_store::duration_or_off")]
    pub checkpoint: Option<Duration>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            synchronous: Synchronous::Normal,
            busy_timeout: Duration::from_secs(5),
            checkpoint: Some(Duration::from_secs(60)),
        }
    }
}

impl Config {
    fn options(&self, url: &str, relay: &str) -> Result<SqliteOptions, StoreError> {
        Ok(SqliteOptions {
            busy_timeout: self.busy_timeout,
            synchronous: self.synchronous,
            auto_checkpoint: self.checkpoint.is_some(),
            ..SqliteOptions::from_url(url, relay)?
        })
    }
}

#[async_trait]
impl Database for Config {
    fn normalize_url(&self, url: &str) -> Result<String, StoreError> {
        Ok(url::expand_home(url))
    }

    fn check(&self, url: &str) -> Result<Vec<String>, StoreError> {
        SqliteOptions::from_url(url, "").map(|_| Vec::new())
    }

    fn location(&self, url: &str) -> Option<String> {
        let path = SqliteOptions::from_url(url, "").ok()?.path;
        Some(url::url_of_file(&std::path::absolute(path).ok()?))
    }

    async fn open(&self, address: &Address, relay: &str, create: bool) -> Result<Arc<dyn Store>, StoreError> {
        let options = SqliteOptions { create, ..self.options(&address.url, relay)? };
        Ok(Arc::new(SqliteStore::open(options).await?))
    }

    async fn enqueue(&self, url: &str, event: NewEvent) -> Result<Enqueued, StoreError> {
        let options = self.options(url, "")?;
        let insert = move || {
            let connection = connection::open(&options)?;
            outbox_schema::rusqlite::enqueue(&connection, event).map_err(|error| match error {
                EnqueueError::Rusqlite(error) => Error::from(error),
                other => Error::failed(other),
            })
        };
        spawn(insert).await
    }

    fn migrations_sql(&self, after: i64, transaction: bool) -> Result<String, StoreError> {
        Ok(match transaction {
            true => migrations_sql_after(after),
            false => migrations_sql_in_transaction(after),
        })
    }

    fn checkpoint(&self) -> Option<Duration> {
        self.checkpoint
    }

    fn can_become_available(&self) -> bool {
        false
    }

    fn check_settings(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn check_files(&self, _url: &str) -> Result<(), StoreError> {
        Ok(())
    }
}
