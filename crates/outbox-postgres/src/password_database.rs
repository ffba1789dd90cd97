//! The [`Database`] for a server whose password is fetched on demand.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::{Enqueued, NewEvent};
use outbox_store::{Address, Database, Store, StoreError};

use crate::config::Config;
use crate::password::PasswordCache;

/// `Config` is part of the released API, so it cannot gain a field for the password.
struct PasswordDatabase {
    config: Config,
    password: Arc<PasswordCache>,
}

impl Config {
    /// Returns a database that takes its password from `fetch` instead of the URL. `fetch` must complete
    /// within `timeout`. This is public only so that the relay can implement `store.password_command`.
    #[doc(hidden)]
    pub fn with_password<F: Future<Output = Result<String, String>> + Send + 'static>(
        self,
        fetch: impl Fn() -> F + Send + Sync + 'static,
        timeout: Duration,
    ) -> Arc<dyn Database> {
        let password = PasswordCache::new(Box::new(move || Box::pin(fetch())), timeout);
        Arc::new(PasswordDatabase { config: self, password: Arc::new(password) })
    }
}

#[async_trait]
impl Database for PasswordDatabase {
    fn check_settings(&self) -> Result<(), StoreError> {
        self.config.check_settings()
    }

    fn understood(&self, url: &str) -> Result<String, StoreError> {
        self.config.understood(url)
    }

    fn check(&self, url: &str) -> Result<Vec<String>, StoreError> {
        self.config.check(url)
    }

    fn location(&self, url: &str) -> Option<String> {
        self.config.location(url)
    }

    fn check_files(&self, url: &str) -> Result<(), StoreError> {
        self.config.check_files(url)
    }

    async fn open(
        &self,
        address: &Address,
        relay: &str,
        _create: bool,
    ) -> Result<Arc<dyn Store>, StoreError> {
        self.config.open_with(address, relay, Some(Arc::clone(&self.password)))
    }

    async fn enqueue(&self, url: &str, event: NewEvent) -> Result<Enqueued, StoreError> {
        self.config.enqueue_with(url, event, Some(Arc::clone(&self.password))).await
    }

    fn migrations_sql(&self, after: i64, transaction: bool) -> Result<String, StoreError> {
        self.config.migrations_sql(after, transaction)
    }

    fn may_come_up(&self) -> bool {
        self.config.may_come_up()
    }
}
