//! The `work` benchmark: measures the throughput, latency and memory usage of job workers. Runs of the
//! workers and of a third-party job queue alternate.

pub(crate) mod http;
mod latency;
mod library;
pub(crate) mod memory;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum, value_parser};

use crate::cost::{Cost, Meter, describe, rates};
use crate::engine::{Engine, Server};
use crate::peers::Peer;
use crate::report::Report;
use crate::workload::{Workload, percentile};
use crate::{backlog, drain};

/// Command-line options of the `work` benchmark.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The measurements to take, as a comma-separated list.
    #[arg(long = "variant", value_delimiter = ',', default_value = "keyless,peer,keyed,http,latency,memory")]
    variants: Vec<Variant>,
    /// Number of jobs to run.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    rows: u32,
    /// Number of distinct ordering keys in the keyed variant.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Make the keyed variant's queue unordered, with this `max_in_flight_per_key`.
    #[arg(long, value_name = "JOBS")]
    per_key: Option<u32>,
    /// Payload size in bytes.
    #[arg(long, default_value_t = 500)]
    payload: u32,
    /// Maximum number of jobs that run at once. River always uses the default.
    #[arg(long, default_value_t = 2_000, value_parser = value_parser!(u32).range(1..))]
    concurrency: u32,
    /// Number of jobs per run of the latency variant.
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u32).range(1..))]
    samples: u32,
    /// Number of jobs that are still waiting when the memory variant ends.
    #[arg(long, default_value_t = 1_000_000)]
    waiting: u32,
    /// Number of runs of each variant. The memory variant runs once.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    runs: u32,
    /// Also measure HTTP workers with this `outbox` binary, such as an earlier release.
    #[arg(long, value_name = "PATH")]
    other_relay: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Variant {
    /// Throughput of a Rust worker on jobs without ordering keys.
    Keyless,
    /// Throughput of a Rust worker on jobs with ordering keys.
    Keyed,
    /// Throughput of HTTP workers on jobs without ordering keys.
    Http,
    /// Throughput of River on PostgreSQL, or goqite on SQLite. Needs Go.
    Peer,
    /// Time from a commit until an idle worker starts the handler.
    Latency,
    /// Peak memory usage of a worker process with a large backlog.
    Memory,
}

pub(crate) async fn run(engine: Engine, options: Options) -> Result<Report> {
    let Options { variants, rows, keys, per_key, payload, concurrency, samples, waiting, runs, other_relay } =
        options;
    let work = Workload { rows, keys, payload, batch: None, runs };
    let server = Server::start(engine)?;
    let mut report = Report::new(format!(
        "{engine:?}: {rows} jobs of {payload} B, an empty handler, concurrency {concurrency}, {runs} runs"
    ));
    let mut consumers = Vec::new();
    for &variant in &variants {
        consumers.extend(Consumer::of(variant, engine, &work, per_key)?);
    }
    consumers.extend(other_relay.map(Consumer::OtherRelay));
    throughput(&mut report, &server, &work, consumers, concurrency).await?;
    if variants.contains(&Variant::Latency) {
        let mut rounds = Vec::new();
        for _ in 0..runs {
            rounds.push(latency::round(&server, samples, concurrency).await?);
        }
        for (name, quantile) in [("p50", 0.5), ("p99", 0.99)] {
            let latencies = rounds.iter().map(|round| percentile(round, quantile));
            report.line(format!("idle, commit to handler: {name}"), "ms", latencies.collect());
        }
    }
    if variants.contains(&Variant::Memory) {
        let peak = memory::peak_mib(&server, &work, waiting, concurrency).await?;
        report.line(format!("peak worker memory, {waiting} jobs waiting"), "MiB", vec![peak]);
    }
    Ok(report)
}

/// A way to run a backlog of jobs.
enum Consumer {
    /// A Rust worker. With zero `keys`, the jobs have no ordering key.
    Library {
        keys: u32,
        per_key: Option<u32>,
    },
    Http,
    /// HTTP workers with another `outbox` binary.
    OtherRelay(PathBuf),
    Peer(Peer),
}

impl Consumer {
    /// Returns `None` for a variant that does not measure throughput.
    fn of(variant: Variant, engine: Engine, work: &Workload, per_key: Option<u32>) -> Result<Option<Self>> {
        Ok(Some(match (variant, engine) {
            (Variant::Keyless, _) => Self::Library { keys: 0, per_key: None },
            (Variant::Keyed, _) => Self::Library { keys: work.keys, per_key },
            (Variant::Http, _) => Self::Http,
            (Variant::Peer, Engine::Postgres) => Self::Peer(Peer::build("river")?),
            (Variant::Peer, Engine::Sqlite) => Self::Peer(Peer::build("goqite")?),
            (Variant::Latency | Variant::Memory, _) => return Ok(None),
        }))
    }

    fn name(&self) -> String {
        match self {
            Self::Library { keys: 0, .. } => "worker without keys".to_owned(),
            Self::Library { keys, per_key: None } => format!("worker with {keys} keys"),
            Self::Library { keys, per_key: Some(jobs) } => {
                format!("worker with {keys} keys, {jobs} at a time")
            }
            Self::Http => "HTTP workers".to_owned(),
            Self::OtherRelay(_) => "HTTP workers of the other relay".to_owned(),
            Self::Peer(peer) => peer.name().to_owned(),
        }
    }

    fn is_baseline_for(&self, worker: &Self) -> bool {
        matches!(
            (self, worker),
            (Self::Peer(_), Self::Library { .. } | Self::Http) | (Self::OtherRelay(_), Self::Http)
        )
    }

    /// Runs a new backlog, and checks that every job succeeded on its first run.
    async fn round(&self, server: &Server, work: &Workload, concurrency: u32) -> Result<Cost> {
        let (cost, database) = match self {
            Self::Peer(peer) => return peer.round(server, work).await,
            &Self::Library { keys, per_key } => {
                let database = backlog::with_jobs(server, &Workload { keys, ..*work }).await?;
                let meter = Meter::start(server).await?;
                library::run_jobs(&database.url, work.rows, concurrency, per_key).await?;
                (meter.stop(server, work.rows.into()).await?, database)
            }
            Self::Http | Self::OtherRelay(_) => {
                let binary = if let Self::OtherRelay(path) = self { path.clone() } else { drain::binary()? };
                let (database, work) = (server.fresh_database().await?, Workload { keys: 0, ..*work });
                (http::round(&binary, server, &database.url, &work, concurrency).await?, database)
            }
        };
        let completed = backlog::completed_without_retry(server.engine(), &database.url).await?;
        ensure!(
            completed == i64::from(work.rows),
            "{}: only {completed} of {} jobs succeeded on their first run",
            self.name(),
            work.rows
        );
        Ok(cost)
    }
}

async fn throughput(
    report: &mut Report,
    server: &Server,
    work: &Workload,
    consumers: Vec<Consumer>,
    concurrency: u32,
) -> Result<()> {
    let mut results: Vec<_> = consumers.into_iter().map(|consumer| (consumer, Vec::new())).collect();
    for run in 1..=work.runs {
        for (consumer, costs) in &mut results {
            let cost = consumer.round(server, work, concurrency).await?;
            eprintln!("run {run}, {}: {:.0}/s", consumer.name(), cost.rate);
            costs.push(cost);
        }
    }
    for (consumer, costs) in &results {
        describe(report, &consumer.name(), costs);
    }
    for (other, baseline) in &results {
        for (worker, costs) in results.iter().filter(|(worker, _)| other.is_baseline_for(worker)) {
            report.ratio(format!("{} / {}", worker.name(), other.name()), &rates(costs), &rates(baseline));
        }
    }
    Ok(())
}
