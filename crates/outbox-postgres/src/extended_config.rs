//! The [`Database`] for settings that [`Config`] lacks. That type is part of the released API, so it cannot gain fields.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::{Enqueued, NewEvent};
use outbox_store::{Address, Database, Store, StoreError};

use crate::config::Config;
use crate::connection::password::PasswordCache;
use crate::connection::pool_size::ConnectionLimits;

/// A [`Config`] with further settings. This is public only so that the relay can implement them.
#[must_use]
pub struct ExtendedConfig {
    config: Config,
    max_connections: u32,
    password: Option<Arc<PasswordCache>>,
}

impl ExtendedConfig {
    /// The default of `store.postgres.max_connections`.
    pub const DEFAULT_MAX_CONNECTIONS: u32 = 11;

    /// `max_connections` limits all connections of a store together.
    pub fn new(config: Config, max_connections: u32) -> Self {
        Self { config, max_connections, password: None }
    }

    /// Takes the password from `fetch` instead of the URL. `fetch` must complete within `timeout`.
    pub fn password<F: Future<Output = Result<String, String>> + Send + 'static>(
        self,
        fetch: impl Fn() -> F + Send + Sync + 'static,
        timeout: Duration,
    ) -> Self {
        let password = PasswordCache::new(Box::new(move || Box::pin(fetch())), timeout);
        Self { password: Some(Arc::new(password)), ..self }
    }
}

impl Config {
    /// The released form of [`ExtendedConfig::password`].
    #[doc(hidden)]
    pub fn with_password<F: Future<Output = Result<String, String>> + Send + 'static>(
        self,
        fetch: impl Fn() -> F + Send + Sync + 'static,
        timeout: Duration,
    ) -> Arc<dyn Database> {
        Arc::new(ExtendedConfig::new(self, ExtendedConfig::DEFAULT_MAX_CONNECTIONS).password(fetch, timeout))
    }
}

#[async_trait]
impl Database for ExtendedConfig {
    fn check_settings(&self) -> Result<(), StoreError> {
        if self.max_connections < ConnectionLimits::MIN_TOTAL {
            return Err(StoreError::Unfit(format!(
                "store.postgres.max_connections = {}: it must be at least {}, one for maintenance and one \
                 for claims and heartbeats",
                self.max_connections,
                ConnectionLimits::MIN_TOTAL
            )));
        }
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
        let limits = ConnectionLimits::with_total(self.max_connections);
        self.config.open_with(address, relay, self.password.clone(), Some(limits))
    }

    async fn enqueue(&self, url: &str, event: NewEvent) -> Result<Enqueued, StoreError> {
        self.config.enqueue_with(url, event, self.password.clone()).await
    }

    fn migrations_sql(&self, after: i64, transaction: bool) -> Result<String, StoreError> {
        self.config.migrations_sql(after, transaction)
    }

    fn may_come_up(&self) -> bool {
        self.config.may_come_up()
    }
}
