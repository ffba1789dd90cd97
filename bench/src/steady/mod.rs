//! The `steady` benchmark: measures the cost and the delay of single events that arrive at random times. Runs
//! of the relay, of another build and of the baselines alternate.

mod application;
mod processes;
mod scenario;
mod table;
mod usage;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};

use self::application::Application;
use self::processes::Processes;
use self::scenario::Scenario;
use self::table::{Sample, Table};
use self::usage::Probe;
use crate::drain;
use crate::engine::{Engine, Server};
use crate::program::Program;
use crate::source::{self, Source};

const POSTGRES_ROWS: &str = "0,10,100,1000,100:relays=2,1000:relays=2,100:queues=20,100:jobs";
const SQLITE_ROWS: &str = "0,10,100,1000,10:empty=49,100:jobs";
const SOURCE_ROWS: &str = "0,10,100,1000";

/// At a lower rate, the warm-up would end before each session has planned its statements.
const MIN_WARM_UP_RATE: u32 = 100;

/// Command-line options of the `steady` benchmark.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The rows to measure, such as 10,100:relays=2:queues=20 [default: those of the manual].
    ///
    /// A row is a number of events per second, and any of these options after colons: relays=N, queues=N
    /// (which share the events), empty=N (more queues), jobs, or a queue setting such as claim_interval=0s.
    #[arg(long = "row", value_delimiter = ',')]
    rows: Vec<Scenario>,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Duration of the traffic before each measurement.
    #[arg(long, default_value_t = 2, value_name = "SECONDS")]
    warm_up: u64,
    /// Number of runs of each row.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..))]
    runs: u64,
    /// Let PostgreSQL flush its commits, so that the delays and the reachable rate depend on the disk.
    #[arg(long)]
    fsync: bool,
    /// Write the events to a source on this engine.
    #[arg(long, value_enum)]
    source: Option<source::Kind>,
    /// Measure only relays.
    #[arg(long)]
    no_baselines: bool,
    /// The `outbox` binary to measure [default: the one in this program's directory].
    #[arg(long, value_name = "PATH")]
    relay: Option<PathBuf>,
    /// Also measure this `outbox` binary, except in rows with a queue setting, which it may not support.
    #[arg(long, value_name = "PATH")]
    other_relay: Option<PathBuf>,
}

pub(crate) async fn run(engine: Engine, mut options: Options) -> Result<Table> {
    let binary = options.relay.clone().map_or_else(drain::binary, Ok)?;
    for path in options.other_relay.iter().chain([&binary]) {
        ensure!(path.is_file(), "cannot run the relay: {} is not a file", path.display());
    }
    if options.rows.is_empty() {
        options.rows = default_rows(engine, &options)?;
    }
    // Vacuuming the database of an earlier run would add to the transactions and the WAL of the current one.
    let server = Server::with_settings(engine, &["autovacuum=off", &format!("fsync={}", options.fsync)])?;
    let sources = options.source.map(|kind| source::Servers::start(kind, options.fsync)).transpose()?;
    let databases = source::title(sources.as_ref(), engine).await?;
    let mut table = Table::new(format!(
        "{databases}: single events at random times, to null, {} runs of {} s",
        options.runs, options.seconds
    ));
    for scenario in &options.rows {
        let mut programs = vec![("relay", Program::Outbox(&binary))];
        let other = options.other_relay.as_deref().filter(|_| scenario.settings.is_empty());
        programs.extend(other.map(|binary| ("other relay", Program::Outbox(binary))));
        if scenario.suits_baselines() && !options.no_baselines {
            if options.source == Some(source::Kind::Postgres) {
                programs.extend([("store", Program::Store(&binary)), ("log reader", Program::LogReader)]);
            } else {
                programs.push(("textbook loop", Program::Textbook));
            }
        }
        let mut samples = vec![Vec::new(); programs.len()];
        for run in 1..=options.runs {
            for (&(name, program), samples) in programs.iter().zip(&mut samples) {
                let sample = measure(&server, sources.as_ref(), scenario, program, &options, run).await?;
                eprintln!("run {run}, {}, {name}: {sample}", scenario.name);
                samples.push(sample);
            }
        }
        for ((name, _), samples) in programs.iter().zip(&samples) {
            table.push(&scenario.name, name, samples.clone());
        }
        for (index, (divisor, program)) in programs.iter().enumerate().skip(1) {
            let compared_count = match program {
                Program::LogReader => index,
                Program::Textbook if options.source.is_none() => 0,
                Program::Outbox(_) | Program::Store(_) | Program::Textbook => 1,
            };
            for ((name, _), runs) in programs.iter().zip(&samples).take(compared_count) {
                let ratios = runs.iter().zip(&samples[index]).map(|(run, other)| run.ratio_to(other));
                table.push(&scenario.name, &format!("{name} / {divisor}"), ratios.collect());
            }
        }
    }
    Ok(table)
}

fn default_rows(engine: Engine, options: &Options) -> Result<Vec<Scenario>> {
    let rows = match engine {
        _ if options.source.is_some() => SOURCE_ROWS,
        Engine::Postgres => POSTGRES_ROWS,
        Engine::Sqlite => SQLITE_ROWS,
    };
    rows.split(',').map(str::parse).collect()
}

async fn measure(
    server: &Server,
    sources: Option<&source::Servers>,
    scenario: &Scenario,
    program: Program<'_>,
    options: &Options,
    seed: u64,
) -> Result<Sample> {
    let (engine, database) = (server.engine(), server.fresh_database().await?);
    let mut source = match sources {
        Some(sources) => Some(Source::create(sources, program).await?),
        None => None,
    };
    let (store_engine, store_url) = match (program, &source) {
        (Program::Store(_), Some(source)) => (Engine::Postgres, source.url.clone()),
        _ => (engine, database.url.clone()),
    };
    let mut processes =
        Processes::start(program, store_engine, &store_url, source.as_mut(), scenario).await?;
    let mut application =
        Application::connect(engine, &database.url, source.as_mut(), scenario, program, seed).await?;
    let mut probe = Probe::connect(engine, &database.url, source, program, processes.ids()).await?;

    // The last quarter has the row's own rate, because a relay adapts to the traffic.
    let quarter = Duration::from_secs(options.warm_up) / 4;
    let warm_up_events = application.write(scenario.rate.max(MIN_WARM_UP_RATE), 3 * quarter).await?
        + application.write(scenario.rate, quarter).await?;
    probe.wait_until_settled().await.with_context(|| processes.logs())?;

    let before = probe.counters().await?;
    let events = application.write(scenario.rate, Duration::from_secs(options.seconds)).await?;
    probe.wait_until_settled().await.with_context(|| processes.logs())?;
    let usage = probe.counters().await?.since(&before);
    let total = warm_up_events + events;
    let mut delays_ms = match (program, &probe.source) {
        (Program::LogReader, Some(source)) => {
            source.wait_for_logged_events(total)?;
            processes.stop()?;
            return Ok(Sample::new(&usage, events, &[]));
        }
        (Program::Textbook, Some(_)) => processes.printed_delays_ms()?,
        _ => usage::delays_ms(store_engine, &store_url, program).await?,
    };
    processes.stop()?;
    ensure!(
        delays_ms.len() == total as usize,
        "found {} delivered events instead of {total}: remove any setting that deletes them",
        delays_ms.len()
    );
    delays_ms.truncate(events as usize);
    delays_ms.sort_by(f64::total_cmp);
    Ok(Sample::new(&usage, events, &delays_ms))
}
