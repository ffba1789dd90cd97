//! The `steady` benchmark: measures the cost and the delay of single events that arrive at random times. Runs
//! of the relay, of another build and of the textbook loop alternate.

mod application;
mod processes;
mod scenario;
mod table;
mod usage;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use outbox_tests::mysql::MySql;

use self::application::Application;
use self::processes::{Processes, Program};
use self::scenario::Scenario;
use self::table::{Sample, Table};
use self::usage::Probe;
use crate::drain;
use crate::engine::{Engine, Server};
use crate::source::{self, Source};

const POSTGRES_ROWS: &str = "0,10,100,1000,100:relays=2,1000:relays=2,100:queues=20,100:jobs";
const SQLITE_ROWS: &str = "0,10,100,1000,10:empty=49,100:jobs";
const MYSQL_ROWS: &str = "0,10,100,1000";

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
    /// Write the events to a source on MariaDB, or on MySQL if `OUTBOX_TEST_MYSQL_BIN` is set.
    #[arg(long)]
    mysql: bool,
    /// Skip the textbook loop.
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
    let mysql = options.mysql.then(source::start_server).transpose()?;
    let databases = source::title(mysql.as_ref(), engine).await?;
    let mut table = Table::new(format!(
        "{databases}: single events at random times, to null, {} runs of {} s",
        options.runs, options.seconds
    ));
    for scenario in &options.rows {
        let mut programs = vec![("relay", Program::Outbox(&binary))];
        let other = options.other_relay.as_deref().filter(|_| scenario.settings.is_empty());
        programs.extend(other.map(|binary| ("other relay", Program::Outbox(binary))));
        if scenario.suits_textbook_loop() && !options.no_baselines {
            programs.push(("textbook loop", Program::Textbook));
        }
        let mut samples = vec![Vec::new(); programs.len()];
        for run in 1..=options.runs {
            for (&(name, program), samples) in programs.iter().zip(&mut samples) {
                let sample = measure(&server, mysql.as_ref(), scenario, program, &options, run).await?;
                eprintln!("run {run}, {}, {name}: {sample}", scenario.name);
                samples.push(sample);
            }
        }
        for ((name, _), samples) in programs.iter().zip(&samples) {
            table.push(&scenario.name, name, samples.clone());
        }
        for ((_, program), others) in programs.iter().zip(&samples).skip(1) {
            let name = match program {
                Program::Outbox(_) => "relay / other relay",
                Program::Textbook if options.mysql => "relay / textbook loop",
                Program::Textbook => continue,
            };
            let ratios = samples[0].iter().zip(others).map(|(relay, other)| relay.ratio_to(other));
            table.push(&scenario.name, name, ratios.collect());
        }
    }
    Ok(table)
}

fn default_rows(engine: Engine, options: &Options) -> Result<Vec<Scenario>> {
    let rows = match engine {
        _ if options.mysql => MYSQL_ROWS,
        Engine::Postgres => POSTGRES_ROWS,
        Engine::Sqlite => SQLITE_ROWS,
    };
    rows.split(',').map(str::parse).collect()
}

async fn measure(
    server: &Server,
    mysql: Option<&MySql>,
    scenario: &Scenario,
    program: Program<'_>,
    options: &Options,
    seed: u64,
) -> Result<Sample> {
    let (engine, database) = (server.engine(), server.fresh_database().await?);
    let mut source = match mysql {
        Some(mysql) => Some(Source::create(mysql).await?),
        None => None,
    };
    let mut processes = Processes::start(program, engine, &database.url, source.as_mut(), scenario).await?;
    let mut application =
        Application::connect(engine, &database.url, source.as_mut(), scenario, program, seed).await?;
    let mut probe = Probe::connect(engine, &database.url, source, program, processes.ids()).await?;

    // The last quarter has the row's own rate, because a relay adapts to the traffic.
    let quarter = Duration::from_secs(options.warm_up) / 4;
    application.write(scenario.rate.max(MIN_WARM_UP_RATE), 3 * quarter).await?;
    application.write(scenario.rate, quarter).await?;
    probe.wait_until_settled().await.with_context(|| processes.logs())?;

    let before = probe.counters().await?;
    let events = application.write(scenario.rate, Duration::from_secs(options.seconds)).await?;
    probe.wait_until_settled().await.with_context(|| processes.logs())?;
    let usage = probe.counters().await?.since(&before);
    let printed =
        (options.mysql && matches!(program, Program::Textbook)).then(|| processes.printed_delays_ms(events));
    processes.stop()?;
    let delays_ms = match printed {
        Some(delays_ms) => delays_ms?,
        None => probe.latest_delays_ms(events).await?,
    };
    Ok(Sample::new(&usage, &delays_ms))
}
