//! A temporary database on either engine, and the job type that most tests use.

use std::sync::Arc;
use std::time::Duration;

use outbox_schema::{NewEvent, enqueue};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness};
use outbox_tests::postgres::shared;
use outbox_worker::{JobArgs, JobPolicy, Queue, Worker};
use serde::{Deserialize, Serialize};
use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};
use sqlx::{PgPool, SqlitePool};

pub(crate) const HOUR: Duration = Duration::from_hours(1);

/// A job whose text tells the test's handler what to do.
#[derive(Serialize, Deserialize)]
pub(crate) struct Step(pub(crate) String);

impl JobArgs for Step {
    const TYPE: &str = "step";
    const QUEUE: &str = "work";
}

pub(crate) fn step(text: &str) -> NewEvent {
    NewEvent::job(&Step(text.to_owned())).unwrap()
}

/// Returns a queue whose retries never become due during a test.
pub(crate) fn queue<S: Clone + Send + Sync + 'static>() -> Queue<S> {
    let mut policy = JobPolicy::default();
    policy.retry.initial = HOUR;
    Queue::new(Step::QUEUE).policy(policy)
}

#[derive(Clone)]
pub(crate) enum Pool {
    Postgres(PgPool),
    Sqlite(SqlitePool),
}

/// Runs the same expression on either engine's pool.
macro_rules! with_pool {
    ($db:expr, $pool:ident => $body:expr) => {
        match &$db.pool {
            $crate::fixture::Pool::Postgres($pool) => $body,
            $crate::fixture::Pool::Sqlite($pool) => $body,
        }
    };
}
pub(crate) use with_pool;

/// Defines a test per engine for each `async fn(Db)`.
macro_rules! on_each_engine {
    ($($test:ident),+) => {$(
        mod $test {
            #[tokio::test]
            async fn sqlite() {
                super::$test($crate::fixture::Db::sqlite().await).await;
            }

            #[tokio::test]
            async fn postgres() {
                super::$test($crate::fixture::Db::postgres().await).await;
            }
        }
    )+};
}
pub(crate) use on_each_engine;

#[derive(Clone)]
pub(crate) struct Db {
    pub(crate) url: String,
    pub(crate) pool: Pool,
    pub(crate) harness: Arc<dyn SqlHarness>,
}

impl Db {
    pub(crate) async fn sqlite() -> Self {
        let harness = SqliteHarness::new().await;
        Self::new(format!("sqlite://{}", harness.path().display()), Arc::new(harness))
    }

    pub(crate) async fn postgres() -> Self {
        let harness = PostgresHarness::new(shared()).await;
        Self::new(harness.url().to_owned(), Arc::new(harness))
    }

    /// Returns the same database, for use on another runtime.
    pub(crate) fn with_new_pool(&self) -> Self {
        Self::new(self.url.clone(), Arc::clone(&self.harness))
    }

    fn new(url: String, harness: Arc<dyn SqlHarness>) -> Self {
        let pool = if let Some(path) = url.strip_prefix("sqlite://") {
            let options = SqliteConnectOptions::new().filename(path).busy_timeout(HANG_TIMEOUT);
            // With one connection, a test fails if an ack leaves the connection unusable.
            Pool::Sqlite(SqlitePoolOptions::new().max_connections(1).connect_lazy_with(options))
        } else {
            Pool::Postgres(PgPool::connect_lazy(&url).unwrap())
        };
        Self { url, pool, harness }
    }

    pub(crate) async fn worker(&self) -> Worker<Self> {
        Worker::connect(&self.url).await.unwrap().state(self.clone())
    }

    pub(crate) async fn enqueue(&self, events: impl IntoIterator<Item = NewEvent>) {
        for event in events {
            with_pool!(self, pool => enqueue(&mut pool.acquire().await.unwrap(), event).await.map(drop))
                .unwrap();
        }
    }

    pub(crate) async fn texts(&self, query: &'static str) -> Vec<String> {
        with_pool!(self, pool => sqlx::query_scalar(query).fetch_all(pool).await.unwrap())
    }

    /// Returns each job's status, `retry_count` and last error, in insertion order.
    pub(crate) async fn jobs(&self) -> Vec<String> {
        self.texts(
            "SELECT CAST(status AS TEXT) || ' ' || retry_count \
                 || coalesce(' ' || nullif(last_error, 'no answer yet'), '') FROM outbox_tasks ORDER BY seq",
        )
        .await
    }
}
