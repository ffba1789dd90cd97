//! The `blocked` benchmark: measures whether one failing ordering key (the "hot key") slows down other keys
//! when many events are waiting behind its failed event.
//!
//! In the first phase, the relay is parking the waiting events, which means marking them so that claims skip
//! them. In the second, all of those events are parked. In the third, the sink accepts the hot key again. The
//! baseline drains the same backlogs in a separate database, with no failures.

use std::sync::Arc;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use async_trait::async_trait;
use outbox_relay::Relay;
use outbox_sinks::{Answer, Cause, Message, Sink};
use outbox_store::Store;
use sqlx::{AssertSqlSafe, Connection, PgConnection};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::engine::{Database, Engine, Server, open_sqlite};
use crate::in_process;
use crate::report::Report;
use crate::workload::Workload;

const HOT_KEY: &str = "hot";
/// The retry delay is short, so that the rejected event is retried several times in each benchmark phase.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Lets PostgreSQL keep all events in memory, so that disk reads do not affect the measurement.
const SHARED_BUFFERS: &str = "shared_buffers=1GB";
const DRAIN_TIMEOUT: Duration = Duration::from_secs(300);

/// A sink that rejects events with the key `HOT_KEY` unless `open` is set. It accepts all other events.
struct GateSink {
    open: bool,
    others: watch::Sender<u64>,
    hot: Mutex<HotKeyStats>,
}

/// Delivery statistics for the events with the key `HOT_KEY`.
#[derive(Clone, Copy, Default)]
struct HotKeyStats {
    refused: u64,
    delivered: u64,
    last_seq: i64,
    inversions: u64,
}

impl GateSink {
    fn new(open: bool) -> Arc<Self> {
        Arc::new(Self { open, others: watch::Sender::new(0), hot: Mutex::default() })
    }

    fn publish_hot(&self, message: &Message<'_>, refused_before: &mut bool) -> Answer {
        let mut hot = self.hot.lock().unwrap_or_else(PoisonError::into_inner);
        if *refused_before {
            return Answer::Unsent;
        }
        if !self.open {
            *refused_before = true;
            hot.refused += 1;
            return Answer::refused(Cause::Unclear, "simulated failure of the hot key");
        }
        hot.inversions += u64::from(message.event.seq < hot.last_seq);
        hot.last_seq = message.event.seq;
        hot.delivered += 1;
        Answer::Acked { receipt: None }
    }

    fn hot(&self) -> HotKeyStats {
        *self.hot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Sink for GateSink {
    fn kind(&self) -> &'static str {
        "gate"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: tokio::time::Instant) -> Vec<Answer> {
        let mut refused = false;
        let mut others = 0;
        let answers = batch.iter().map(|message| {
            if message.event.aggregate_id == HOT_KEY {
                return self.publish_hot(message, &mut refused);
            }
            others += 1;
            Answer::Acked { receipt: None }
        });
        let answers = answers.collect();
        self.others.send_modify(|count| *count += others);
        answers
    }

    async fn check(&self, _deadline: tokio::time::Instant) -> Result<String, String> {
        Ok("ready".to_owned())
    }

    async fn close(&self) {}
}

/// The throughput of all keys except `HOT_KEY` during one phase. Each run adds one value, in events per
/// second.
#[derive(Default)]
struct Rates {
    blocked: Vec<f64>,
    unblocked: Vec<f64>,
}

pub(crate) async fn run(engine: Engine, work: Workload) -> Result<Report> {
    let server = Server::with_settings(engine, &[SHARED_BUFFERS])?;
    let mut phases = [Rates::default(), Rates::default(), Rates::default()];
    for round in 0..work.runs {
        // Alternate which variant runs first, because the machine's speed drifts over time.
        let (blocked, unblocked) = if round % 2 == 0 {
            let blocked = blocked_round(&server, &work).await?;
            (blocked, unblocked_round(&server, &work).await?)
        } else {
            let unblocked = unblocked_round(&server, &work).await?;
            (blocked_round(&server, &work).await?, unblocked)
        };
        for ((phase, blocked), unblocked) in phases.iter_mut().zip(blocked).zip(unblocked) {
            phase.blocked.push(blocked);
            phase.unblocked.push(unblocked);
        }
        let last = |rates: &Vec<f64>| rates.last().copied().unwrap_or_default();
        for (name, phase) in ["parking", "parked", "resumed"].iter().zip(&phases) {
            let (blocked, unblocked) = (last(&phase.blocked), last(&phase.unblocked));
            eprintln!("run {}, {name}: {blocked:.0}/s blocked, {unblocked:.0}/s baseline", round + 1);
        }
    }
    let mut report = Report::new(format!(
        "{engine:?}: {} rows behind one blocked key and the same number for other keys, batch {}, {} runs",
        work.rows, work.batch, work.runs
    ));
    for (name, phase) in ["parking", "parked", "resumed"].iter().zip(phases) {
        report.ratio(format!("{name}: blocked / baseline"), &phase.blocked, &phase.unblocked);
        report.line(format!("{name}: blocked"), "events/s", phase.blocked);
        report.line(format!("{name}: baseline"), "events/s", phase.unblocked);
    }
    Ok(report)
}

/// Returns the throughput of each phase. The sink rejects the hot key in the first two phases and accepts it
/// in the third.
async fn blocked_round(server: &Server, work: &Workload) -> Result<[f64; 3]> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    fill(server.engine(), &database, work, true).await?;
    let parking = GateSink::new(false);
    let parking_rate = drain_others(&store, work, &parking).await?;

    park_remaining_followers(&store, server.engine(), &database, work).await?;
    fill(server.engine(), &database, work, false).await?;
    let parked = GateSink::new(false);
    let parked_rate = drain_others(&store, work, &parked).await?;
    let refused = parking.hot().refused + parked.hot().refused;
    ensure!(
        refused >= 3,
        "the blocking event had only {refused} attempts, but the benchmark needs 3; increase --rows"
    );

    fill(server.engine(), &database, work, false).await?;
    let resumed = GateSink::new(true);
    let resumed_rate = drain_others(&store, work, &resumed).await?;
    let stats = drain_everything(&store, work, &resumed).await?;
    ensure!(
        stats.delivered == u64::from(work.rows),
        "delivered {} of the hot key's {} events",
        stats.delivered,
        work.rows
    );
    ensure!(stats.inversions == 0, "{} events of the hot key were delivered out of order", stats.inversions);
    store.close().await;
    Ok([parking_rate, parked_rate, resumed_rate])
}

/// Returns the baseline throughput of each phase, with a sink that accepts every event.
async fn unblocked_round(server: &Server, work: &Workload) -> Result<[f64; 3]> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    let mut rates = [0.0; 3];
    for (phase, rate) in rates.iter_mut().enumerate() {
        fill(server.engine(), &database, work, phase == 0).await?;
        let gate = GateSink::new(true);
        *rate = drain_others(&store, work, &gate).await?;
        drain_everything(&store, work, &gate).await?;
    }
    store.close().await;
    Ok(rates)
}

/// Runs a relay until all keys except `HOT_KEY` are drained, and returns the throughput of those keys.
async fn drain_others(store: &Arc<dyn Store>, work: &Workload, gate: &Arc<GateSink>) -> Result<f64> {
    let shutdown = CancellationToken::new();
    let mut others = gate.others.subscribe();
    let start = Instant::now();
    let relay = tokio::spawn(relay(store, work, gate)?.run(shutdown.clone()));
    let all = others.wait_for(|count| *count >= u64::from(work.rows));
    let seen = tokio::time::timeout(DRAIN_TIMEOUT, all).await.context("timed out draining the other keys")?;
    seen.context("the sink was dropped")?;
    let elapsed = start.elapsed();
    shutdown.cancel();
    relay.await??;
    Ok(f64::from(work.rows) / elapsed.as_secs_f64())
}

async fn drain_everything(
    store: &Arc<dyn Store>,
    work: &Workload,
    gate: &Arc<GateSink>,
) -> Result<HotKeyStats> {
    relay(store, work, gate)?.run_once(CancellationToken::new()).await?;
    Ok(gate.hot())
}

/// Runs a relay until every event waiting behind the rejected event is parked, which means marked so that
/// claims skip it.
async fn park_remaining_followers(
    store: &Arc<dyn Store>,
    engine: Engine,
    database: &Database,
    work: &Workload,
) -> Result<()> {
    let gate = GateSink::new(false);
    let shutdown = CancellationToken::new();
    let running = tokio::spawn(relay(store, work, &gate)?.run(shutdown.clone()));
    let end = Instant::now() + DRAIN_TIMEOUT;
    while ready_rows(engine, database).await? > 0 {
        if Instant::now() > end {
            bail!("followers are still not parked after {DRAIN_TIMEOUT:?}");
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    shutdown.cancel();
    running.await?
}

async fn ready_rows(engine: Engine, database: &Database) -> Result<i64> {
    let sql = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL AND available_at IS NULL";
    Ok(match engine {
        Engine::Postgres => {
            sqlx::query_scalar(sql).fetch_one(&mut PgConnection::connect(&database.url).await?).await?
        }
        Engine::Sqlite => sqlx::query_scalar(sql).fetch_one(&mut open_sqlite(&database.url).await?).await?,
    })
}

fn relay(store: &Arc<dyn Store>, work: &Workload, gate: &Arc<GateSink>) -> Result<Relay> {
    in_process::relay(store, work.batch, RETRY_DELAY, Arc::clone(gate) as _)
}

/// Inserts the workload's events. If `hot` is set, also inserts an event for `HOT_KEY` before each one.
async fn fill(engine: Engine, database: &Database, work: &Workload, hot: bool) -> Result<()> {
    let (rows, keys, pad, step) = (work.rows, work.keys, work.pad(), if hot { 2 } else { 1 });
    let key = format!("CASE WHEN {step} = 2 AND i % 2 = 1 THEN '{HOT_KEY}' ELSE ");
    match engine {
        Engine::Postgres => {
            let mut db = PgConnection::connect(&database.url).await?;
            let sql = format!(
                "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload)
                 SELECT 'Order', {key} (i::bigint * 7919 % {keys})::text END,
                   json_build_object('n', i, 'pad', repeat('x', {pad}))
                 FROM generate_series(1, {rows} * {step}) i"
            );
            sqlx::query(AssertSqlSafe(sql)).execute(&mut db).await?;
            sqlx::raw_sql("VACUUM ANALYZE outbox_tasks").execute(&mut db).await?;
        }
        Engine::Sqlite => {
            let mut db = open_sqlite(&database.url).await?;
            let sql = format!(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows} * {step})
                 INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload)
                 SELECT printf('%08x-0000-4000-8000-%012x', i + last.seq, i + last.seq),
                   'Order', {key} CAST(i * 7919 % {keys} AS TEXT) END,
                   json_object('n', i, 'pad', printf('%.*c', {pad}, 'x'))
                 FROM n, (SELECT coalesce(max(seq), 0) AS seq FROM sqlite_sequence) AS last"
            );
            sqlx::query(AssertSqlSafe(sql)).execute(&mut db).await?;
        }
    }
    Ok(())
}
