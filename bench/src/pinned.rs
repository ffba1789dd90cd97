//! The `pinned` benchmark: measures the effect of a long-running PostgreSQL transaction, whose snapshot
//! prevents vacuum from removing dead rows.
//!
//! It measures throughput on a constantly refilled backlog, then latency at a fixed event rate. Each is
//! measured once before the transaction starts and again just before it ends.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use futures_util::future::join_all;
use sqlx::{Connection, PgConnection};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::engine::{Database, Engine, Server};
use crate::in_process;
use crate::producers::{CountingSink, DeliveryLog, Producers};
use crate::report::Report;
use crate::workload::percentile;

/// The number of rows in each INSERT that refills the backlog.
const REFILL_ROWS: u64 = 1_000;

/// Command-line options of the `pinned` benchmark.
#[derive(Args, Clone, Debug)]
pub(crate) struct Load {
    /// How long to keep the transaction open, in seconds.
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// Length of the warm-up and of each measurement window, in seconds.
    #[arg(long, default_value_t = 30)]
    end: u64,
    /// Number of pending events to maintain.
    #[arg(long, default_value_t = 20_000)]
    backlog: u64,
    /// Fail the first attempt of every Nth event (0 disables failures).
    #[arg(long, default_value_t = 33)]
    refused: u64,
    /// Events per second for the latency measurement (0 skips it).
    #[arg(long, default_value_t = 2_000)]
    rate: u32,
    /// Payload size in bytes.
    #[arg(long, default_value_t = 500)]
    payload: usize,
    /// Number of distinct ordering keys.
    #[arg(long, default_value_t = 5_000)]
    keys: u32,
}

pub(crate) async fn run(load: Load) -> Result<Report> {
    let server = Server::start(Engine::Postgres)?;
    let mut report = Report::new(format!(
        "Postgres: a snapshot held for {} s, {} rows of {} B waiting over {} keys, {}, measured over the last {} s",
        load.seconds,
        load.backlog,
        load.payload,
        load.keys,
        if load.refused == 0 {
            "without failures".to_owned()
        } else {
            format!("1 in {} retried once", load.refused)
        },
        load.end
    ));
    let [baseline, held] = backlog(&server, &load).await?;
    report.ratio("drain: snapshot held / baseline", &[held], &[baseline]);
    report.line("drain: baseline", "events/s", vec![baseline]);
    report.line("drain: snapshot held", "events/s", vec![held]);
    if load.rate > 0 {
        let [baseline, held] = latency(&server, &load).await?;
        let at = |quantile| (percentile(&baseline, quantile), percentile(&held, quantile));
        for (name, (baseline, held)) in [("p50", at(0.5)), ("p99", at(0.99))] {
            report.ratio(
                format!("{name} at {}/s: snapshot held / baseline", load.rate),
                &[held],
                &[baseline],
            );
            report.line(format!("{name} at {}/s: baseline", load.rate), "ms", vec![baseline]);
            report.line(format!("{name} at {}/s: snapshot held", load.rate), "ms", vec![held]);
        }
    }
    Ok(report)
}

/// Opens a connection that holds a snapshot and a transaction id until it is dropped.
async fn hold_snapshot(database: &Database) -> Result<PgConnection> {
    let mut db = PgConnection::connect(&database.url).await?;
    sqlx::raw_sql("BEGIN ISOLATION LEVEL REPEATABLE READ").execute(&mut db).await?;
    sqlx::raw_sql("SELECT pg_current_xact_id()").execute(&mut db).await?;
    Ok(db)
}

/// Returns the throughput without and with the long-running transaction.
async fn backlog(server: &Server, load: &Load) -> Result<[f64; 2]> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    let sink = Arc::new(CountingSink::new(load.refused));
    let retry = Duration::from_millis(500);
    let relay = in_process::relay(&store, 500, retry, Arc::clone(&sink) as _)?;
    let stop = CancellationToken::new();
    let relay = tokio::spawn(relay.run(stop.clone()));
    let inserted = Arc::new(AtomicU64::new(0));
    let refills = (0..REFILL_CONNECTIONS).map(|_| {
        let (url, sink, inserted) = (database.url.clone(), Arc::clone(&sink), Arc::clone(&inserted));
        tokio::spawn(refill(url, load.clone(), sink, inserted, stop.clone()))
    });
    let refills: Vec<_> = refills.collect();
    let waiting = || inserted.load(Relaxed).saturating_sub(sink.delivered());
    sleep(Duration::from_secs(load.end)).await;
    let baseline = sink.measure_rate(load.end).await;
    eprintln!("baseline: {baseline:.0}/s, {} waiting", waiting());
    let pinned = hold_snapshot(&database).await?;
    let (start, mut held) = (Instant::now(), 0.0);
    while start.elapsed() < Duration::from_secs(load.seconds) {
        held = sink.measure_rate(load.end).await;
        let waiting = waiting();
        eprintln!("snapshot held for {} s: {held:.0}/s, {waiting} waiting", start.elapsed().as_secs());
    }
    stop.cancel();
    for refill in join_all(refills).await {
        refill??;
    }
    relay.await??;
    pinned.close().await?;
    store.close().await;
    Ok([baseline, held])
}

/// Several connections refill the backlog, so that inserting is not the bottleneck.
const REFILL_CONNECTIONS: usize = 2;

/// Inserts more events whenever the backlog falls below `load.backlog`.
async fn refill(
    url: String,
    load: Load,
    sink: Arc<CountingSink>,
    inserted: Arc<AtomicU64>,
    stop: CancellationToken,
) -> Result<()> {
    let mut db = PgConnection::connect(&url).await?;
    let insert = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload) \
        SELECT id, 'Order', key, $3::json FROM unnest($1::uuid[], $2::text[]) x(id, key)";
    let payload = format!("{{\"pad\":\"{}\"}}", "x".repeat(load.payload.saturating_sub(10)));
    while !stop.is_cancelled() {
        if inserted.load(Relaxed).saturating_sub(sink.delivered()) >= load.backlog {
            sleep(Duration::from_millis(2)).await;
            continue;
        }
        inserted.fetch_add(REFILL_ROWS, Relaxed);
        let ids: Vec<Uuid> = (0..REFILL_ROWS).map(|_| Uuid::now_v7()).collect();
        let keys: Vec<String> =
            (0..REFILL_ROWS).map(|_| rand::random_range(0..load.keys).to_string()).collect();
        sqlx::query(insert).bind(ids).bind(keys).bind(&payload).execute(&mut db).await?;
    }
    Ok(())
}

/// Returns the sorted latencies in milliseconds, without and with the long-running transaction.
async fn latency(server: &Server, load: &Load) -> Result<[Vec<f64>; 2]> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    let log = Arc::new(DeliveryLog::default());
    let relay = in_process::relay(&store, 500, Duration::from_secs(1), Arc::clone(&log) as _)?;
    let (stop, shutdown) = (CancellationToken::new(), CancellationToken::new());
    let relay = tokio::spawn(relay.run(shutdown.clone()));
    let producers = Producers {
        engine: Engine::Postgres,
        url: database.url.clone(),
        connections: 8,
        keys: load.keys,
        payload: format!("{{\"pad\":\"{}\"}}", "x".repeat(load.payload.saturating_sub(10))),
        rate: Some(load.rate),
    };
    let running = tokio::spawn(producers.run(stop.clone(), Arc::clone(&log)));
    let window = Duration::from_secs(load.end);
    sleep(window).await;
    let baseline = log.measure_latencies(window).await;
    let pinned = hold_snapshot(&database).await?;
    sleep(Duration::from_secs(load.seconds).saturating_sub(window)).await;
    let held = log.measure_latencies(window).await;
    stop.cancel();
    running.await??;
    shutdown.cancel();
    relay.await??;
    pinned.close().await?;
    store.close().await;
    Ok([baseline, held])
}

impl DeliveryLog {
    /// Waits for `window`, then returns the latencies of the events committed and delivered during that time.
    async fn measure_latencies(&self, window: Duration) -> Vec<f64> {
        let since = Instant::now();
        sleep(window).await;
        self.latencies_ms(since)
    }
}
