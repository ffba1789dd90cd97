//! The `idle` benchmark: measures the delivery latency of single events and the resource usage of an idle
//! relay.
//!
//! Latency is the time from the return of the application's commit to the sink's acknowledgement. Events are
//! spaced far enough apart for the relay to become idle again.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;
use uuid::Uuid;

use crate::engine::{Engine, Server};
use crate::producers::Writer;
use crate::report::Report;
use crate::timed_relay::TimedRelay;
use crate::workload::percentile;

/// The minimum pause between events. Each pause is random, up to twice this value.
const MIN_EVENT_INTERVAL: Duration = Duration::from_millis(20);
/// How long to measure resource usage while there are no events.
const IDLE_DURATION: Duration = Duration::from_secs(10);

/// The results of one run.
struct Round {
    /// Sorted delivery latencies in milliseconds.
    latencies: Vec<f64>,
    /// The fraction of one core used while idle.
    cpu: f64,
    /// PostgreSQL statements per second while idle.
    statements: Option<f64>,
}

pub(crate) async fn run(engine: Engine, events: u32, runs: u32) -> Result<Report> {
    let server = Server::start(engine)?;
    let mut rounds = Vec::new();
    for _ in 0..runs {
        rounds.push(round(&server, events).await?);
    }
    let mut report = Report::new(format!(
        "{engine:?}: {events} events {MIN_EVENT_INTERVAL:?} to {:?} apart, {runs} runs",
        2 * MIN_EVENT_INTERVAL
    ));
    for (name, quantile) in [("p50", 0.5), ("p99", 0.99)] {
        let latencies = rounds.iter().map(|round| percentile(&round.latencies, quantile));
        report.line(format!("delivery latency: {name}"), "ms", latencies.collect());
    }
    // Combine all runs, because a single run has too few samples for these percentiles.
    let mut all: Vec<f64> = rounds.iter().flat_map(|round| round.latencies.iter().copied()).collect();
    all.sort_by(f64::total_cmp);
    for (name, quantile) in [("p99.9", 0.999), ("max", 1.0)] {
        let name = format!("delivery latency, all runs together: {name}");
        report.line(name, "ms", vec![percentile(&all, quantile)]);
    }
    report.line("idle: CPU", "% of a core", rounds.iter().map(|round| round.cpu * 100.0).collect());
    report.line("idle", "statements/s", rounds.iter().filter_map(|round| round.statements).collect());
    Ok(report)
}

async fn round(server: &Server, events: u32) -> Result<Round> {
    let mut relay = TimedRelay::start(server, 500).await?;
    let mut writer = Writer::connect(server.engine(), &relay.database.url).await?;
    let mut latencies = Vec::new();
    for _ in 0..events {
        pause_between_events().await;
        writer.insert(Uuid::now_v7(), 1, "{}").await?;
        latencies.push(relay.latency_ms(Instant::now()).await?);
    }
    latencies.sort_by(f64::total_cmp);
    sleep(Duration::from_secs(2)).await;
    let (cpu, statements) = measure_idle(&mut writer).await?;
    relay.stop().await?;
    Ok(Round { latencies, cpu, statements })
}

/// Waits long enough for a relay or worker to become idle again.
pub(crate) async fn pause_between_events() {
    sleep(MIN_EVENT_INTERVAL.mul_f64(rand::random_range(1.0..2.0))).await;
}

/// Returns the CPU usage and the statement rate of the idle relay.
async fn measure_idle(writer: &mut Writer) -> Result<(f64, Option<f64>)> {
    let (cpu, transactions) = (process_cpu()?, writer.transactions().await?);
    sleep(IDLE_DURATION).await;
    let seconds = IDLE_DURATION.as_secs_f64();
    let cpu = (process_cpu()? - cpu).as_secs_f64() / seconds;
    let after = writer.transactions().await?;
    let statements = transactions.zip(after).map(|(before, after)| (after - before) as f64 / seconds);
    Ok((cpu, statements))
}

/// Returns the CPU time that this process has used.
fn process_cpu() -> Result<Duration> {
    let mut nanos = 0;
    for thread in std::fs::read_dir("/proc/self/task")? {
        // Ignore read errors, because the thread may have exited since it was listed.
        let Ok(stat) = std::fs::read_to_string(thread?.path().join("schedstat")) else { continue };
        nanos += stat.split(' ').next().and_then(|field| field.parse::<u64>().ok()).unwrap_or(0);
    }
    ensure!(nanos > 0, "cannot measure CPU time: the kernel does not provide schedstat in /proc");
    Ok(Duration::from_nanos(nanos))
}
