//! The `sustained` benchmark: runs producers and a relay on the same database.
//!
//! The first part measures the producers with and without a relay process, both at full speed and at a fixed
//! rate. The second part raises the rate step by step, and measures the delivery latency and remaining
//! backlog of an in-process relay.

use std::process::Child;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::backlog::unsettled;
use crate::drain::{command, null_config};
use crate::engine::{Engine, Server};
use crate::in_process;
use crate::producers::{DeliveryLog, Producers};
use crate::report::Report;
use crate::workload::{Workload, percentile};

const DRAIN_TIMEOUT: Duration = Duration::from_secs(300);

/// Command-line options of the `sustained` benchmark.
#[derive(Args, Clone, Debug)]
pub(crate) struct Load {
    /// Number of producer connections.
    #[arg(long, default_value_t = 8)]
    connections: u32,
    /// Duration of each phase in seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Events per second at which to compare commit latency with and without the relay.
    #[arg(long, default_value_t = 1_000)]
    rate: u32,
    /// Rates at which to measure delivery latency, in events per second. Higher rates are skipped once the
    /// relay or the producers fall behind.
    #[arg(long, value_delimiter = ',', default_value = "500,1000,2000,4000,8000")]
    rates: Vec<u32>,
    /// Payload size in bytes.
    #[arg(long, default_value_t = 500)]
    payload: usize,
    /// Number of distinct ordering keys.
    #[arg(long, default_value_t = 5_000)]
    keys: u32,
    /// Number of runs of each variant.
    #[arg(long, default_value_t = 3)]
    runs: u32,
}

/// The producers' throughput and commit latencies during one phase.
struct Phase {
    rate: f64,
    latencies_ms: Vec<f64>,
    /// The number of undelivered events when the producers stopped.
    backlog: f64,
    catch_up_secs: f64,
}

/// The results with and without the relay at one target rate. A rate of `None` means full speed.
struct ProducerComparison {
    rate: Option<u32>,
    without_relay: Vec<Phase>,
    with_relay: Vec<Phase>,
}

impl ProducerComparison {
    fn describe(&self, report: &mut Report) {
        let load = self.rate.map_or_else(|| "at full speed".to_owned(), |rate| format!("at {rate}/s"));
        let rates = |phases: &[Phase]| phases.iter().map(|phase| phase.rate).collect::<Vec<_>>();
        let latencies = |phases: &[Phase], quantile| {
            phases.iter().map(|phase| percentile(&phase.latencies_ms, quantile)).collect::<Vec<_>>()
        };
        let ratio = format!("{load}, with / without relay");
        report.ratio(format!("{ratio}: throughput"), &rates(&self.with_relay), &rates(&self.without_relay));
        report.ratio(
            format!("{ratio}: p99 commit latency"),
            &latencies(&self.with_relay, 0.99),
            &latencies(&self.without_relay, 0.99),
        );
        for (name, phases) in [("without relay", &self.without_relay), ("with relay", &self.with_relay)] {
            report.line(format!("{load}, {name}: throughput"), "events/s", rates(phases));
            for (quantile, label) in [(0.5, "p50"), (0.99, "p99"), (0.999, "p99.9")] {
                report.line(
                    format!("{load}, {name}: {label} commit latency"),
                    "ms",
                    latencies(phases, quantile),
                );
            }
        }
        let (backlog, catch_up_secs) =
            self.with_relay.iter().map(|phase| (phase.backlog, phase.catch_up_secs)).unzip();
        report.line(format!("{load}, with relay: backlog at the end"), "events", backlog);
        report.line(format!("{load}, with relay: caught up after"), "s", catch_up_secs);
    }
}

/// The results of the latency measurement at one target rate.
struct RateStep {
    produced: f64,
    latencies_ms: Vec<f64>,
    backlog: f64,
}

impl RateStep {
    /// Returns whether `rate` was sustained. The producers must exceed 90% of the rate, and the final backlog
    /// must be less than half a second's worth of events.
    fn keeps_up(&self, rate: u32) -> bool {
        self.backlog < f64::from(rate) / 2.0 && self.produced > f64::from(rate) * 0.9
    }
}

pub(crate) async fn run(engine: Engine, load: Load) -> Result<Report> {
    let server = Server::start(engine)?;
    let mut comparisons = [None, Some(load.rate)].map(|rate| ProducerComparison {
        rate,
        without_relay: Vec::new(),
        with_relay: Vec::new(),
    });
    let mut steps_by_rate: Vec<Vec<RateStep>> = load.rates.iter().map(|_| Vec::new()).collect();
    for run in 0..load.runs {
        for comparison in &mut comparisons {
            comparison.without_relay.push(phase(&server, &load, comparison.rate, false).await?);
            comparison.with_relay.push(phase(&server, &load, comparison.rate, true).await?);
        }
        for (rate, steps) in load.rates.iter().zip(&mut steps_by_rate) {
            steps.push(step(&server, &load, *rate).await?);
            if steps.last().is_some_and(|step| !step.keeps_up(*rate)) {
                break;
            }
        }
        eprintln!("run {} of {}", run + 1, load.runs);
    }
    let mut report = Report::new(format!(
        "{engine:?}: {} producers, one event of {} B per transaction over {} keys, {} s each, {} runs",
        load.connections, load.payload, load.keys, load.seconds, load.runs
    ));
    for comparison in &comparisons {
        comparison.describe(&mut report);
    }
    for (rate, steps) in load.rates.iter().zip(steps_by_rate) {
        let name = |what: &str| format!("at {rate}/s: {what}");
        report.line(name("produced"), "events/s", steps.iter().map(|step| step.produced).collect());
        for (quantile, label) in [(0.5, "p50"), (0.99, "p99"), (0.999, "p99.9")] {
            let latencies = steps.iter().map(|step| percentile(&step.latencies_ms, quantile));
            report.line(name(&format!("delivery latency, {label}")), "ms", latencies.collect());
        }
        report.line(name("backlog at the end"), "events", steps.iter().map(|step| step.backlog).collect());
    }
    Ok(report)
}

fn producers(server: &Server, load: &Load, url: &str, rate: Option<u32>) -> Producers {
    Producers {
        engine: server.engine(),
        url: url.to_owned(),
        connections: load.connections,
        keys: load.keys,
        payload: format!("{{\"pad\":\"{}\"}}", "x".repeat(load.payload.saturating_sub(10))),
        rate,
    }
}

async fn phase(server: &Server, load: &Load, rate: Option<u32>, with_relay: bool) -> Result<Phase> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    let directory = tempfile::tempdir()?;
    let work = Workload { rows: 0, keys: load.keys, payload: 0, batch: None, runs: 1 };
    let config = null_config(directory.path(), &database.url, &work)?;
    let relay = with_relay.then(|| anyhow::Ok(command(&config, &["run"])?.spawn()?)).transpose()?;
    if with_relay {
        // Exclude the relay's startup from the measurement.
        sleep(Duration::from_secs(1)).await;
    }
    let (stop, log, start) = (CancellationToken::new(), Arc::new(DeliveryLog::default()), Instant::now());
    let running =
        tokio::spawn(producers(server, load, &database.url, rate).run(stop.clone(), Arc::clone(&log)));
    sleep(Duration::from_secs(load.seconds)).await;
    stop.cancel();
    let latencies_ms = running.await??;
    let rate = latencies_ms.len() as f64 / start.elapsed().as_secs_f64();
    let backlog = unsettled(server.engine(), &database.url).await? as f64;
    let catch_up_secs = match relay {
        Some(relay) => stop_when_drained(relay, server.engine(), &database.url).await?,
        None => 0.0,
    };
    store.close().await;
    Ok(Phase { rate, latencies_ms, backlog, catch_up_secs })
}

/// Waits for the backlog to drain, stops the relay, and returns how many seconds the draining took.
async fn stop_when_drained(mut relay: Child, engine: Engine, url: &str) -> Result<f64> {
    let start = Instant::now();
    while unsettled(engine, url).await? > 0 {
        ensure!(start.elapsed() < DRAIN_TIMEOUT, "timed out draining the backlog");
        sleep(Duration::from_millis(20)).await;
    }
    let catch_up_secs = start.elapsed().as_secs_f64();
    kill_process(Pid::from_child(&relay), Signal::TERM)?;
    let status = relay.wait()?;
    ensure!(status.success(), "the relay exited with {status}");
    Ok(catch_up_secs)
}

async fn step(server: &Server, load: &Load, rate: u32) -> Result<RateStep> {
    let database = server.fresh_database().await?;
    let store = in_process::open(server.engine(), &database).await?;
    let log = Arc::new(DeliveryLog::default());
    let relay = in_process::relay(&store, 500, Duration::from_secs(1), Arc::clone(&log) as _)?;
    let (stop, shutdown, start) = (CancellationToken::new(), CancellationToken::new(), Instant::now());
    let relay = tokio::spawn(relay.run(shutdown.clone()));
    let producers = producers(server, load, &database.url, Some(rate));
    let running = tokio::spawn(producers.run(stop.clone(), Arc::clone(&log)));
    sleep(Duration::from_secs(load.seconds)).await;
    stop.cancel();
    running.await??;
    let elapsed = start.elapsed().as_secs_f64();
    let (committed, acked) = log.counts();
    timeout(DRAIN_TIMEOUT, log.caught_up()).await.context("timed out draining the backlog")?;
    shutdown.cancel();
    relay.await??;
    store.close().await;
    Ok(RateStep {
        produced: committed as f64 / elapsed,
        latencies_ms: log.latencies_ms(start),
        backlog: committed.saturating_sub(acked) as f64,
    })
}
