//! The `bulkhead` benchmark: measures whether a queue slows down when another queue's sink is unavailable.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use outbox_relay::Relay;
use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
use outbox_sinks::{Answer, Message, Sink, SinkSpec};
use outbox_store::{Published, QueuePolicy, Store};
use outbox_sweeper::SweeperSettings;
use outbox_tests::brokers::redis::Redis;
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::engine::{Database, Engine, Server, open_sqlite};
use crate::in_process;
use crate::report::Report;
use crate::workload::Workload;

const MEASURED: &str = "measured";
const OTHER: &str = "other";
const DRAIN_TIMEOUT: Duration = Duration::from_secs(300);

/// The state of the second queue and its sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OtherQueue {
    /// The queue has no events.
    Empty,
    Up,
    /// The sink's port refuses connections.
    Down,
    /// The sink's port accepts connections but never responds.
    Unresponsive,
}

impl OtherQueue {
    const ALL: [Self; 4] = [Self::Empty, Self::Up, Self::Down, Self::Unresponsive];
}

/// A sink that accepts and counts every event.
struct CountingSink(watch::Sender<u64>);

#[async_trait]
impl Sink for CountingSink {
    fn kind(&self) -> &'static str {
        "counter"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: tokio::time::Instant) -> Vec<Answer> {
        self.0.send_modify(|count| *count += batch.len() as u64);
        vec![Answer::Acked { receipt: None }; batch.len()]
    }

    async fn check(&self, _deadline: tokio::time::Instant) -> Result<String, String> {
        Ok("ready".to_owned())
    }

    async fn close(&self) {}
}

pub(crate) async fn run(engine: Engine, work: Workload) -> Result<Report> {
    let server = Server::start(engine)?;
    let mut rates = OtherQueue::ALL.map(|_| Vec::new());
    for round in 0..work.runs {
        for (state, rates) in OtherQueue::ALL.iter().zip(&mut rates) {
            let rate = measure(&server, &work, *state).await?;
            eprintln!("run {}, {state:?}: {rate:.0}/s", round + 1);
            rates.push(rate);
        }
    }
    let mut report = Report::new(format!(
        "{engine:?}: {} rows of {} B over {} keys in each of two queues, batch {}, {} runs",
        work.rows, work.payload, work.keys, work.batch, work.runs
    ));
    let [empty, up, down, unresponsive] = &rates;
    for (name, rates) in [("other sink down", down), ("other sink unresponsive", unresponsive)] {
        report.ratio(format!("{name} / other queue empty"), rates, empty);
        report.ratio(format!("{name} / other sink up"), rates, up);
    }
    let names = ["other queue empty", "other sink up", "other sink down", "other sink unresponsive"];
    for (name, rates) in names.into_iter().zip(rates) {
        report.line(name, "events/s", rates);
    }
    Ok(report)
}

/// Drains the measured queue and returns its throughput in events per second.
async fn measure(server: &Server, work: &Workload, state: OtherQueue) -> Result<f64> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    fill(server.engine(), &database, work, MEASURED).await?;
    if state != OtherQueue::Empty {
        fill(server.engine(), &database, work, OTHER).await?;
    }
    let redis = if state == OtherQueue::Up { Some(Redis::start(&[])?) } else { None };
    // Simulates an unresponsive server: the kernel completes the TCP handshake, but we never call `accept`.
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let unresponsive = listener.local_addr()?.port();
    if state == OtherQueue::Down {
        drop(listener);
    }
    let other = other_sink(redis.as_ref().map_or(unresponsive, Redis::port))?;
    let counter = Arc::new(CountingSink(watch::Sender::new(0)));
    let mut counted = counter.0.subscribe();
    let relay = relay(&store, work, counter, other)?;
    let health = relay.health();
    let shutdown = CancellationToken::new();
    let start = Instant::now();
    let running = tokio::spawn(relay.run(shutdown.clone()));
    let all = counted.wait_for(|count| *count >= u64::from(work.rows));
    let seen = tokio::time::timeout(DRAIN_TIMEOUT, all).await.context("timed out draining the queue")?;
    seen.context("the sink was dropped")?;
    let elapsed = start.elapsed();
    if state == OtherQueue::Down {
        let snapshot = health.snapshot();
        ensure!(
            !snapshot.is_ready() && !snapshot.sinks[OTHER].up,
            "the health check should report the other sink as unavailable: {snapshot:?}"
        );
    }
    shutdown.cancel();
    running.await??;
    store.close().await;
    Ok(f64::from(work.rows) / elapsed.as_secs_f64())
}

fn other_sink(port: u16) -> Result<Arc<dyn Sink>> {
    let url = format!("redis://127.0.0.1:{port}");
    let config = serde_json::json!({ "type": "redis", "url": url, "create": true });
    let spec: SinkSpec = serde_json::from_value(config)?;
    spec.build(OTHER).map_err(anyhow::Error::msg)
}

fn relay(
    store: &Arc<dyn Store>,
    work: &Workload,
    counter: Arc<CountingSink>,
    other: Arc<dyn Sink>,
) -> Result<Relay> {
    let queue = |name: &str| {
        let mut policy = QueuePolicy::named(name);
        policy.batch = work.batch;
        policy.published = Published::Delete;
        QueueSettings {
            policy: Arc::new(policy),
            sink: name.to_owned(),
            destination: Some("events".to_owned()),
            publish_timeout: Duration::from_secs(20),
            retry: Backoff::default(),
        }
    };
    Relay::builder("bench", Arc::clone(store))
        .sink(MEASURED, counter, Envelope::Raw)
        .sink(OTHER, other, Envelope::Raw)
        .queue(queue(MEASURED))
        .queue(queue(OTHER))
        .sweeper(SweeperSettings { interval: Duration::from_secs(5), checkpoint: None })
        .shutdown_grace(Duration::from_secs(4))
        .build()
        .map_err(anyhow::Error::msg)
}

async fn fill(engine: Engine, database: &Database, work: &Workload, queue: &str) -> Result<()> {
    let (rows, keys, pad) = (work.rows, work.keys, work.pad());
    match engine {
        Engine::Postgres => {
            let mut db = PgConnection::connect(&database.url).await?;
            let sql = format!(
                "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, payload)
                 SELECT '{queue}', 'Order', (i::bigint * 7919 % {keys})::text,
                   json_build_object('n', i, 'pad', repeat('x', {pad}))
                 FROM generate_series(1, {rows}) i"
            );
            sqlx::query(AssertSqlSafe(sql)).execute(&mut db).await?;
            sqlx::raw_sql("VACUUM ANALYZE outbox_tasks").execute(&mut db).await?;
        }
        Engine::Sqlite => {
            let mut db = open_sqlite(&database.url).await?;
            let sql = format!(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
                 INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, payload)
                 SELECT '{queue}', 'Order', CAST(i * 7919 % {keys} AS TEXT),
                   json_object('n', i, 'pad', printf('%.*c', {pad}, 'x'))
                 FROM n"
            );
            sqlx::query(AssertSqlSafe(sql)).execute(&mut db).await?;
        }
    }
    Ok(())
}
