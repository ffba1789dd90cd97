//! The `traffic` benchmark: measures how long events wait when receivers are slow and keys are uneven, compared
//! with an ideal scheduler.

mod arrivals;
mod ideal;
mod network;
mod outcome;
mod play;
mod receiver;
mod relay;
mod sink_alone;
mod table;
mod workloads;
mod writer;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};

use self::receiver::SinkKind;
use self::table::Table;
use self::workloads::Scenario;
use crate::engine::{Engine, Server};
use crate::{drain, value_name};

/// The queue's `ordering` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Ordering {
    Key,
    None,
}

/// Command-line options of the `traffic` benchmark.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The workloads to run, separated by commas [default: all that the sink supports].
    #[arg(long = "workload", value_enum, value_delimiter = ',')]
    workloads: Vec<Scenario>,
    /// The queue's `ordering` setting.
    #[arg(long, value_enum, default_value_t = Ordering::Key)]
    ordering: Ordering,
    /// The sink to deliver to.
    #[arg(long, value_enum, default_value_t = SinkKind::Http)]
    sink: SinkKind,
    /// Network delay added to each round trip to the receiver or broker [default: 0 for HTTP, 5 for brokers].
    #[arg(long, value_name = "MILLISECONDS")]
    sink_delay: Option<u16>,
    /// Network delay added to each round trip from the relay to PostgreSQL.
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 0)]
    database_delay: u16,
    /// End a workload this long after the ideal scheduler would have finished.
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    grace: u16,
    /// The `outbox` binary to measure [default: the one in this program's directory].
    #[arg(long, value_name = "PATH")]
    relay: Option<PathBuf>,
}

impl Options {
    fn sink_delay(&self) -> Duration {
        let default = if self.sink == SinkKind::Http { 0 } else { 5 };
        Duration::from_millis(self.sink_delay.unwrap_or(default).into())
    }

    fn scenarios(&self) -> Result<Vec<Scenario>> {
        let is_supported = |scenario: &Scenario| self.sink == SinkKind::Http || !scenario.needs_http();
        if self.workloads.is_empty() {
            return Ok(Scenario::value_variants().iter().copied().filter(is_supported).collect());
        }
        for scenario in &self.workloads {
            ensure!(is_supported(scenario), "the workload {} needs --sink http", value_name(scenario));
        }
        Ok(self.workloads.clone())
    }
}

pub(crate) async fn run(engine: Engine, options: Options) -> Result<Table> {
    ensure!(engine == Engine::Postgres || options.database_delay == 0, "--database-delay needs PostgreSQL");
    let scenarios = options.scenarios()?;
    let binary = options.relay.clone().map_or_else(drain::binary, Ok)?;
    ensure!(binary.is_file(), "--relay: {} is not a file", binary.display());
    let server = Server::start(engine)?;
    let broker = options.sink.start_broker()?;
    let fixture =
        play::Fixture { server: &server, broker: broker.as_ref(), binary: &binary, options: &options };
    let mut table = Table::new(format!(
        "{engine:?}: traffic to {}, ordering = \"{}\", network delay of {} ms to the sink and {} ms to the database",
        value_name(&options.sink),
        value_name(&options.ordering),
        options.sink_delay().as_millis(),
        options.database_delay
    ));
    for (run, scenario) in scenarios.into_iter().enumerate() {
        let (name, outcome) = (value_name(&scenario), fixture.play(scenario, run).await?);
        eprintln!("{name}: p95 {:.0} ms, ideal {:.0} ms", outcome.wait.p95_ms, outcome.ideal_wait.p95_ms);
        table.push(name, outcome);
    }
    Ok(table)
}
