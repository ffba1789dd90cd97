//! The `[store.postgres]` settings, and the [`Database`] operations that do not need an open store.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::{EnqueueError, Enqueued, NewEvent, Outbox};
use outbox_store::{Address, Database, Store, StoreError};
use serde::{Deserialize, Serialize};
use sqlx::Connection;

use crate::connection::options::PostgresOptions;
use crate::connection::password::PasswordCache;
use crate::connection::pool_size::ConnectionLimits;
use crate::connection::server::Server;
use crate::connection::url;
use crate::error::store_error;
use crate::migrations::{migrations_sql_after, migrations_sql_in_transaction};
use crate::sql::Schema;
use crate::store::PostgresStore;

/// The `[store.postgres]` section of the configuration.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The schema that holds the outbox tables.
    pub schema: String,
    /// How an idle relay detects new events.
    pub wake_up: WakeUp,
    /// The kind of connection pooler between the relay and the server.
    pub pooler: Pooler,
    /// The interval between safety scans, which check for events that regular claims have missed.
    #[serde(with = "outbox_store::duration")]
    pub safety_scan: Duration,
    /// The limit for all connections of a store together.
    pub max_connections: u32,
    /// The source of a password that replaces the one in the URL.
    #[serde(skip)]
    pub password: Option<Arc<PasswordCache>>,
}

/// A connection pooler between the relay and a PostgreSQL server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Pooler {
    /// No pooler, or one that forwards startup parameters and gives each session its own server connection.
    #[default]
    None,
    /// A pooler that assigns server connections per transaction. The relay uses no session settings, session
    /// locks or notifications.
    Transaction,
}

/// How an idle relay detects new events on PostgreSQL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum WakeUp {
    /// Producers send a notification while the relay is idle.
    #[default]
    Notify,
    /// The relay polls four times per second. Use this if the application uses two-phase commit.
    Poll,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            schema: "public".to_owned(),
            wake_up: WakeUp::default(),
            pooler: Pooler::default(),
            safety_scan: Duration::from_secs(60),
            max_connections: 11,
            password: None,
        }
    }
}

impl Config {
    fn options(&self, url: &str) -> Result<PostgresOptions, StoreError> {
        Ok(PostgresOptions {
            schema: self.schema.clone(),
            wake_up: self.wake_up == WakeUp::Notify,
            behind_pooler: self.pooler == Pooler::Transaction,
            safety_scan: self.safety_scan,
            ..PostgresOptions::from_url(url)?
        })
    }
}

#[async_trait]
impl Database for Config {
    fn check_settings(&self) -> Result<(), StoreError> {
        if self.max_connections < ConnectionLimits::MIN_TOTAL {
            return Err(StoreError::Unfit(format!(
                "store.postgres.max_connections = {}: it must be at least {}, one for maintenance and one \
                 for claims and heartbeats",
                self.max_connections,
                ConnectionLimits::MIN_TOTAL
            )));
        }
        Schema::new(&self.schema)
            .map(|_| ())
            .map_err(|error| StoreError::Unfit(format!("store.postgres.schema: {error}")))
    }

    fn normalize_url(&self, url: &str) -> Result<String, StoreError> {
        url::normalize(url).map_err(|refused| StoreError::Unfit(refused.0))
    }

    fn check(&self, url: &str) -> Result<Vec<String>, StoreError> {
        PostgresOptions::from_url_with_remarks(url).map(|(_, remarks)| remarks)
    }

    fn location(&self, url: &str) -> Option<String> {
        let connect = self.options(url).ok()?.connect;
        let (user, port, schema) = (connect.get_username(), connect.get_port(), &self.schema);
        // PostgreSQL uses the user name as the default database name.
        let database = connect.get_database().unwrap_or(user);
        let host = connect.get_socket().map_or(connect.get_host().into(), |socket| socket.to_string_lossy());
        Some(format!("{database} (PostgreSQL at {host}, port {port}, schema {schema}, user {user})"))
    }

    fn check_files(&self, url: &str) -> Result<(), StoreError> {
        self.options(url)?.check_certificates().map_err(|refused| StoreError::Unfit(refused.0))
    }

    async fn open(
        &self,
        address: &Address,
        relay: &str,
        _create: bool,
    ) -> Result<Arc<dyn Store>, StoreError> {
        let limits = ConnectionLimits::with_total(self.max_connections);
        let mut options = PostgresOptions { relay: relay.to_owned(), ..self.options(&address.url)? };
        options.max_connections = limits.quick;
        options.wake_up &= limits.has_listener;
        Ok(Arc::new(PostgresStore::build(options, address.read_again.clone(), self.password.clone())?))
    }

    async fn enqueue(&self, url: &str, event: NewEvent) -> Result<Enqueued, StoreError> {
        let outbox = Outbox::in_schema(&self.schema).map_err(enqueue_error)?;
        let server = Server::new(self.options(url)?, None).with_password(self.password.clone());
        let mut connection = server.log_in(|options| async move { options.open().await }).await?;
        let enqueued = outbox.enqueue(&mut connection, event).await.map_err(enqueue_error)?;
        connection.close().await.map_err(store_error)?;
        Ok(enqueued)
    }

    fn migrations_sql(&self, after: i64, transaction: bool) -> Result<String, StoreError> {
        match transaction {
            true => migrations_sql_after(&self.schema, after),
            false => migrations_sql_in_transaction(&self.schema, after),
        }
    }

    fn can_become_available(&self) -> bool {
        true
    }

    fn checkpoint(&self) -> Option<Duration> {
        None
    }
}

fn enqueue_error(error: EnqueueError) -> StoreError {
    match error {
        EnqueueError::Database(error) => store_error(error),
        other => StoreError::Failed(other.into()),
    }
}
