//! Runs a relay inside the benchmark process, for benchmarks that need a custom sink.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_relay::Relay;
use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
use outbox_sinks::Sink;
use outbox_sqlite::{SqliteOptions, SqliteStore};
use outbox_store::{Published, QueuePolicy, Store};
use outbox_sweeper::SweeperSettings;

use crate::engine::{Database, Engine};

/// Builds a relay that delivers the default queue to `sink` and deletes delivered events. Failed events are
/// retried at the fixed interval `retry`, with no practical limit on attempts.
pub(crate) fn relay(
    store: &Arc<dyn Store>,
    batch: u32,
    retry: Duration,
    sink: Arc<dyn Sink>,
) -> Result<Relay> {
    let mut policy = QueuePolicy::named("default");
    policy.batch = batch;
    policy.published = Published::Delete;
    policy.max_retries = 1_000_000;
    let queue = QueueSettings {
        policy: Arc::new(policy),
        sink: "bench".to_owned(),
        destination: None,
        publish_timeout: Duration::from_secs(20),
        retry: Backoff { initial: retry, factor: 1.0, max: retry, jitter: 0.0 },
    };
    Relay::builder("bench", Arc::clone(store))
        .sink("bench", sink, Envelope::Raw)
        .queue(queue)
        .sweeper(SweeperSettings { interval: Duration::from_secs(5), checkpoint: None })
        .build()
        .map_err(anyhow::Error::msg)
}

/// Opens a store on `database` and applies the migrations.
pub(crate) async fn open(engine: Engine, database: &Database) -> Result<Arc<dyn Store>> {
    let store: Arc<dyn Store> = match engine {
        Engine::Postgres => {
            Arc::new(PostgresStore::connect(PostgresOptions::from_url(&database.url)?).await?)
        }
        Engine::Sqlite => {
            let mut options = SqliteOptions::from_url(&database.url, "bench")?;
            options.create = true;
            Arc::new(SqliteStore::open(options).await?)
        }
    };
    store.migrate().await?;
    Ok(store)
}
