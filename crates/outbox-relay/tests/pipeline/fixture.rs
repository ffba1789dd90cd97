//! The test fixture: a temporary database, a scripted sink and a relay that connects them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outbox_relay::Relay;
use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
use outbox_sinks::scripted::{Controller, Delivery, Reply};
use outbox_sinks::{Sink, SinkSpec};
use outbox_sqlite::{SqliteOptions, SqliteStore};
use outbox_store::{QueuePolicy, Store};
use outbox_sweeper::SweeperSettings;
use sqlx::sqlite::{SqliteConnectOptions, SqlitePool, SqlitePoolOptions};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

/// A timeout that only a failing test reaches.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

// These expire only if a test calls [`pass`].
pub(crate) const SHUTDOWN_GRACE: Duration = Duration::from_mins(30);
pub(crate) const PUBLISH_TIMEOUT: Duration = Duration::from_hours(1);
const LEASE: Duration = Duration::from_hours(3);

/// The database, sinks and relay settings of one test.
pub(crate) struct Fixture {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) controller: Controller,
    pub(crate) queues: Vec<(QueuePolicy, Backoff, Duration)>,
    /// Custom sinks by queue name. All other queues use the scripted sink.
    pub(crate) sinks: BTreeMap<String, Arc<dyn Sink>>,
    pool: SqlitePool,
    _directory: TempDir,
}

impl Fixture {
    /// Creates a migrated database and a queue named `default`.
    pub(crate) async fn new(script: impl FnMut(&Delivery) -> Reply + Send + 'static) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("outbox.db");
        let options = SqliteOptions { create: true, ..SqliteOptions::new(&path, "r1") };
        let store: Arc<dyn Store> = Arc::new(SqliteStore::open(options).await.unwrap());
        store.migrate().await.unwrap();
        let options = SqliteConnectOptions::new().filename(&path).busy_timeout(TIMEOUT);
        let pool = SqlitePoolOptions::new().max_connections(1).connect_with(options).await.unwrap();
        let mut fixture = Self {
            store,
            controller: Controller::bind(script).await.unwrap(),
            queues: Vec::new(),
            sinks: BTreeMap::new(),
            pool,
            _directory: directory,
        };
        fixture.add_queue("default");
        fixture
    }

    pub(crate) fn add_queue(&mut self, name: &str) {
        let retry = Backoff { initial: Duration::from_millis(5), factor: 1.0, ..Backoff::default() };
        self.queues.push((QueuePolicy { lease: LEASE, ..QueuePolicy::named(name) }, retry, PUBLISH_TIMEOUT));
    }

    pub(crate) fn settings(&mut self, name: &str) -> &mut QueuePolicy {
        &mut self.queues.iter_mut().find(|(policy, ..)| policy.name == name).unwrap().0
    }

    pub(crate) fn publish_timeout(&mut self, timeout: Duration) {
        self.queues.iter_mut().for_each(|queue| queue.2 = timeout);
    }

    /// Builds a relay in which each queue has its own sink, named after the queue.
    pub(crate) fn relay(&self) -> Relay {
        let mut builder = Relay::builder("r1", Arc::clone(&self.store))
            .sweeper(SweeperSettings { interval: Duration::from_millis(50), checkpoint: None })
            .shutdown_grace(SHUTDOWN_GRACE);
        for (policy, retry, publish_timeout) in &self.queues {
            let sink = self.sinks.get(&policy.name).cloned().unwrap_or_else(|| self.scripted());
            builder = builder.sink(&policy.name, sink, Envelope::Raw).queue(QueueSettings {
                policy: Arc::new(policy.clone()),
                sink: policy.name.clone(),
                destination: None,
                publish_timeout: *publish_timeout,
                retry: retry.clone(),
            });
        }
        builder.build().unwrap()
    }

    fn scripted(&self) -> Arc<dyn Sink> {
        let config = serde_json::json!({ "type": "scripted", "address": self.controller.address() });
        serde_json::from_value::<SinkSpec>(config).unwrap().build("scripted").unwrap()
    }

    pub(crate) fn start(&self) -> (CancellationToken, JoinHandle<anyhow::Result<()>>) {
        let shutdown = CancellationToken::new();
        let run = tokio::spawn(self.relay().run(shutdown.clone()));
        (shutdown, run)
    }

    pub(crate) async fn insert(&self, queue: &str, key: &str, payload: &str) {
        sqlx::query(
            "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, payload) VALUES ($1, $2, 'Order', $3, $4)",
        )
        .bind(Uuid::now_v7().to_string())
        .bind(queue)
        .bind(key)
        .bind(payload)
        .execute(&self.pool)
        .await
        .unwrap();
    }

    /// Inserts an event with an explicit destination.
    pub(crate) async fn insert_to(&self, queue: &str, key: &str, destination: Option<&str>) {
        sqlx::query(
            "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, payload, destination) \
             VALUES ($1, $2, 'Order', $3, '1', $4)",
        )
        .bind(Uuid::now_v7().to_string())
        .bind(queue)
        .bind(key)
        .bind(destination)
        .execute(&self.pool)
        .await
        .unwrap();
    }

    pub(crate) async fn execute(&self, sql: &'static str) {
        sqlx::query(sql).execute(&self.pool).await.unwrap();
    }

    /// Counts the rows of `outbox_tasks` that match the SQL condition.
    pub(crate) async fn count(&self, condition: &'static str) -> i64 {
        let sql = format!("SELECT count(*) FROM outbox_tasks WHERE {condition}");
        sqlx::query_scalar(sqlx::AssertSqlSafe(sql)).fetch_one(&self.pool).await.unwrap()
    }

    pub(crate) async fn claims(&self) -> i64 {
        sqlx::query_scalar("SELECT count(*) FROM outbox_claims").fetch_one(&self.pool).await.unwrap()
    }

    pub(crate) async fn until_count(&self, condition: &'static str, wanted: i64) {
        until(condition, async || self.count(condition).await == wanted).await;
    }
}

/// Waits until the condition holds.
pub(crate) async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let wait = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait).await.unwrap_or_else(|_| panic!("timed out waiting for: {what}"));
}

/// Lets the relay's tasks react to what has happened so far, and then moves its clock forward. This needs a runtime with
/// one thread. The store's clock does not move, so no new claim is sent once [`PUBLISH_TIMEOUT`] has passed in total.
pub(crate) async fn pass(duration: Duration) {
    // A paused clock moves only when no task can run.
    tokio::time::pause();
    tokio::time::sleep(Duration::from_millis(1)).await;
    tokio::time::advance(duration).await;
    tokio::time::resume();
}
