//! The `beside` benchmark: measures the commit latency of an application on SQLite, with and without a relay
//! draining a backlog in the same file.

use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use sqlx::{Connection, SqliteConnection};

use crate::backlog::fill;
use crate::drain::{command, null_config, outbox};
use crate::engine::{Engine, Server, open_sqlite};
use crate::report::Report;
use crate::workload::{Workload, percentile};

const COMMIT_INTERVAL: Duration = Duration::from_millis(10);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(600);

/// The sorted commit latencies and the total duration of one phase.
struct Phase {
    latencies_ms: Vec<f64>,
    elapsed: Duration,
}

pub(crate) async fn run(work: Workload) -> Result<Report> {
    let server = Server::start(Engine::Sqlite)?;
    let (mut without_relay, mut with_relay) = (Vec::new(), Vec::new());
    for _ in 0..work.runs {
        let (without, with) = round(&server, &work).await?;
        without_relay.push(without);
        with_relay.push(with);
    }
    let mut report = Report::new(format!(
        "SQLite: an application that commits every {} ms, {} runs",
        COMMIT_INTERVAL.as_millis(),
        work.runs
    ));
    describe(&mut report, "without relay", &without_relay);
    describe(&mut report, "with relay", &with_relay);
    let rates = with_relay.iter().map(|phase| f64::from(work.rows) / phase.elapsed.as_secs_f64());
    report.line(format!("relay throughput, backlog of {} rows", work.rows), "events/s", rates.collect());
    Ok(report)
}

fn describe(report: &mut Report, name: &str, phases: &[Phase]) {
    for (quantile, label) in [(0.5, "p50"), (0.99, "p99"), (1.0, "max")] {
        let latencies = phases.iter().map(|phase| percentile(&phase.latencies_ms, quantile));
        report.line(format!("{name}: {label} commit latency"), "ms", latencies.collect());
    }
}

async fn round(server: &Server, work: &Workload) -> Result<(Phase, Phase)> {
    let database = server.fresh_database().await?;
    let directory = tempfile::tempdir()?;
    let config = null_config(directory.path(), &database.url, work)?;
    outbox(&config, &["migrate", "up"])?;
    fill(Engine::Sqlite, &database.url, work).await?;
    let mut db = open_sqlite(&database.url).await?;
    sqlx::raw_sql("CREATE TABLE app (n INTEGER PRIMARY KEY, note TEXT)").execute(&mut db).await?;

    let alone_until = Instant::now() + Duration::from_secs(10);
    let without_relay = commit_while(&mut db, |_| Ok(Instant::now() < alone_until)).await?;
    let mut relay = command(&config, &["run", "--once"])?.spawn()?;
    let with_relay = commit_while(&mut db, |elapsed| still_draining(&mut relay, elapsed)).await?;
    Ok((without_relay, with_relay))
}

fn still_draining(relay: &mut Child, elapsed: Duration) -> Result<bool> {
    match relay.try_wait()? {
        Some(status) if status.success() => Ok(false),
        Some(status) => bail!("the relay exited with {status}"),
        None if elapsed > DRAIN_TIMEOUT => bail!("the relay did not drain within {DRAIN_TIMEOUT:?}"),
        None => Ok(true),
    }
}

async fn commit_while(
    db: &mut SqliteConnection,
    mut should_continue: impl FnMut(Duration) -> Result<bool>,
) -> Result<Phase> {
    let start = Instant::now();
    let mut ticks = tokio::time::interval(COMMIT_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut latencies_ms = Vec::new();
    while should_continue(start.elapsed())? {
        ticks.tick().await;
        let start = Instant::now();
        let mut tx = db.begin_with("BEGIN IMMEDIATE").await?;
        sqlx::query("INSERT INTO app (note) VALUES ('a small business row')").execute(&mut *tx).await?;
        tx.commit().await?;
        latencies_ms.push(start.elapsed().as_secs_f64() * 1000.0);
    }
    let elapsed = start.elapsed();
    latencies_ms.sort_by(f64::total_cmp);
    Ok(Phase { latencies_ms, elapsed })
}
