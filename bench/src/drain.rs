//! The `drain` benchmark: measures how fast the `outbox` binary delivers a backlog, compared with several
//! baselines. Runs of the relay and the baselines alternate.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::builder::ArgPredicate;
use clap::{Args, ValueEnum};
use outbox_tests::process::Relay;
use rustix::process::Pid;
use serde_json::{Value, json};

use crate::backlog::{
    add_unsampled_trace, check_delivered, fill, unsettled, wait_until_drained, with_retained_rows,
};
use crate::cost::{Cost, Meter, children, database_cpu, describe, rates, source_cpu, table_stats};
use crate::engine::{Database, Engine, Server};
use crate::http_receiver::HttpReceiver;
use crate::peers::Peer;
use crate::producers::Writer;
use crate::program::Program;
use crate::report::Report;
use crate::sinks::{self, Broker};
use crate::source::{self, Source};
use crate::workload::Workload;
use crate::{roofline, textbook};

/// The queue's `published` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Published {
    Keep,
    Delete,
}

impl Published {
    fn name(self) -> &'static str {
        match self {
            Self::Keep => "keep",
            Self::Delete => "delete",
        }
    }

    fn policy(self) -> outbox_store::Published {
        match self {
            Self::Keep => outbox_store::Published::Keep,
            Self::Delete => outbox_store::Published::Delete,
        }
    }
}

/// Command-line options of the `drain` benchmark.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Whether to keep or delete delivered events.
    #[arg(long, value_enum, default_value_t = Published::Delete)]
    #[arg(default_value_if("source", ArgPredicate::IsPresent, "keep"))]
    published: Published,
    /// Number of concurrent relays. Pass a comma-separated list to compare several counts.
    #[arg(long, value_delimiter = ',', default_value = "1")]
    relays: Vec<u32>,
    /// Start the relays without --once, and stop the clock when the last event is settled.
    #[arg(long)]
    keep_running: bool,
    /// Drain a source on this engine until it is empty. The store keeps the events, so that they can be counted.
    #[arg(long, value_enum, conflicts_with_all = ["published", "kept", "tracing", "peers"])]
    source: Option<source::Kind>,
    /// Measure only relays.
    #[arg(long, conflicts_with_all = ["sink", "peers"])]
    no_baselines: bool,
    /// Also measure a drain on a table that retains this many delivered events.
    #[arg(long, default_value_t = 0)]
    kept: u32,
    /// Deliver to this broker instead of the null sink, and measure its client library as the only baseline.
    #[arg(long, value_enum)]
    sink: Option<sinks::Kind>,
    /// Deliver to an HTTP receiver that responds after this many milliseconds, and skip the baselines.
    #[arg(long, value_name = "MS", conflicts_with_all = ["sink", "peers"])]
    http_delay: Option<u64>,
    /// Compare tracing on and off for events of an unsampled trace, and skip the baselines.
    #[arg(long, conflicts_with = "peers")]
    tracing: bool,
    /// Other libraries to compare with, named by their directory in bench/peers.
    #[arg(long = "peer", value_delimiter = ',', conflicts_with = "sink")]
    peers: Vec<String>,
    /// The `outbox` binary to measure [default: the one in this program's directory].
    #[arg(long, value_name = "PATH")]
    relay: Option<PathBuf>,
    /// Also measure this `outbox` binary, such as an earlier release.
    #[arg(long, value_name = "PATH")]
    other_relay: Option<PathBuf>,
}

/// A way to drain the backlog: either the relay or one of the baselines.
#[derive(Clone, Debug)]
enum Variant {
    /// The given number of concurrent relays.
    Relays(u32),
    /// One relay that runs another `outbox` binary.
    OtherRelay(PathBuf),
    /// One relay, on a table that retains many delivered events.
    WithRetainedRows,
    /// One relay that exports spans.
    WithTracing,
    /// A loop that calls the store's `claim` and `settle` methods directly, without a relay.
    Statements,
    /// A minimal version of the claim protocol on PostgreSQL.
    Sketch,
    /// A minimal claim-and-delete loop on SQLite, with the given `synchronous` setting.
    SqlLoop(&'static str),
    /// A typical polling loop with the given batch size.
    Textbook(u32),
    /// A typical polling loop on MySQL.
    MysqlPoller,
    /// One relay that uses the application's PostgreSQL database as its store, instead of as a source.
    Store,
    /// `pg_recvlogical` with `pgoutput`.
    LogReader,
    /// A third-party queue library.
    Peer(Peer),
}

impl Variant {
    fn name(&self) -> String {
        match self {
            Self::Relays(1) => "relay".to_owned(),
            Self::Relays(relays) => format!("{relays} relays"),
            Self::OtherRelay(_) => "other relay".to_owned(),
            Self::WithRetainedRows => "relay with retained rows".to_owned(),
            Self::WithTracing => "relay with tracing".to_owned(),
            Self::Statements => "store loop".to_owned(),
            Self::Sketch => "minimal protocol".to_owned(),
            Self::SqlLoop(synchronous) => format!("SQL loop, synchronous = {synchronous}"),
            Self::Textbook(batch) => format!("textbook loop, batch {batch}"),
            Self::MysqlPoller => "textbook loop".to_owned(),
            Self::Store => "store".to_owned(),
            Self::LogReader => "log reader".to_owned(),
            Self::Peer(peer) => peer.name().to_owned(),
        }
    }

    /// Returns whether this variant counts as an estimate of the database's maximum throughput. The SQLite
    /// loop with `synchronous = NORMAL` is excluded, because it skips a flush that safe delivery requires.
    fn is_roofline(&self) -> bool {
        matches!(self, Self::Statements | Self::Sketch | Self::SqlLoop("FULL"))
    }

    fn all(engine: Engine, work: &Workload, options: &Options, peers: Vec<Peer>) -> Vec<Self> {
        let mut all: Vec<_> = options.relays.iter().copied().map(Self::Relays).collect();
        all.extend(options.other_relay.clone().map(Self::OtherRelay));
        if options.kept > 0 {
            all.push(Self::WithRetainedRows);
        }
        if options.tracing {
            all.push(Self::WithTracing);
        }
        // The following baselines publish nothing, so they are comparable only with the null sink.
        if options.sink.is_some() || options.http_delay.is_some() || options.tracing || options.no_baselines {
            return all;
        }
        if let Some(kind) = options.source {
            match kind {
                source::Kind::Mysql => all.push(Self::MysqlPoller),
                source::Kind::Postgres => all.extend([Self::Store, Self::LogReader]),
            }
            return all;
        }
        all.push(Self::Statements);
        // These baselines always delete rows, so they are not comparable with `published = "keep"`.
        if options.published == Published::Delete {
            match engine {
                Engine::Postgres => all.push(Self::Sketch),
                Engine::Sqlite => all.extend([Self::SqlLoop("FULL"), Self::SqlLoop("NORMAL")]),
            }
        }
        all.push(Self::Textbook(work.baseline_batch()));
        all.extend(peers.into_iter().map(Self::Peer));
        all
    }
}

/// The sink configuration and the name of the topic, queue or stream to deliver to.
#[derive(Clone)]
struct Destination {
    sink: Value,
    name: String,
}

/// The servers and settings that all runs share.
struct Fixture {
    binary: PathBuf,
    server: Server,
    sources: Option<source::Servers>,
    work: Workload,
    published: Published,
    keep_running: bool,
    /// The database with retained events, if `--kept` is set.
    kept: Option<Database>,
    broker: Option<Broker>,
    broker_processes: Vec<Pid>,
    destination: Destination,
    /// The receiver for spans, if `--tracing` is set.
    collector: Option<HttpReceiver>,
}

pub(crate) async fn run(engine: Engine, work: Workload, options: Options) -> Result<Report> {
    let binary = options.relay.clone().map_or_else(binary, Ok)?;
    for path in options.other_relay.iter().chain([&binary]) {
        ensure!(path.is_file(), "cannot run the relay: {} is not a file", path.display());
    }
    let peers = options.peers.iter().map(|name| Peer::build(name)).collect::<Result<_>>()?;
    let server = Server::start(engine)?;
    let sources = options.source.map(|kind| source::Servers::start(kind, true)).transpose()?;
    let databases = source::title(sources.as_ref(), engine).await?;
    let kept =
        if options.kept > 0 { Some(with_retained_rows(&server, &work, options.kept).await?) } else { None };
    let before = children()?;
    let broker = options.sink.map(Broker::start).transpose()?;
    let broker_processes = children()?.into_iter().filter(|pid| !before.contains(pid)).collect();
    let receiver = match options.http_delay {
        Some(delay) => Some(HttpReceiver::start(move |_| Duration::from_millis(delay)).await?),
        None => None,
    };
    let sink = match &receiver {
        Some(receiver) => {
            let url = format!("http://127.0.0.1:{}/", receiver.port());
            json!({ "type": "http", "url": url, "allow_private_addresses": true })
        }
        None => json!({ "type": "null" }),
    };
    let destination = Destination { sink, name: "nowhere".to_owned() };
    let Options { published, keep_running, .. } = options;
    let collector = if options.tracing { Some(HttpReceiver::start(|_| Duration::ZERO).await?) } else { None };
    let mut fixture = Fixture {
        binary,
        server,
        sources,
        work,
        published,
        keep_running,
        kept,
        broker,
        broker_processes,
        destination,
        collector,
    };
    let variants = Variant::all(engine, &work, &options, peers);
    let mut costs = vec![Vec::new(); variants.len()];
    let (mut clients, mut hot, mut dead) = (Vec::new(), Vec::new(), Vec::new());
    for run in 0..work.runs as usize {
        if let Some(broker) = &fixture.broker {
            let (rate, name) = sinks::client_round(broker, &work, run).await?;
            fixture.destination = Destination { sink: broker.options(), name };
            clients.push(rate);
        }
        for (variant, costs) in variants.iter().zip(&mut costs) {
            let (cost, database) = fixture.round(variant).await?;
            eprintln!("run {}, {}: {:.0}/s", run + 1, variant.name(), cost.rate);
            costs.push(cost);
            if let (Some(database), Engine::Postgres) = (database, engine) {
                let stats = table_stats(&database.url).await?;
                hot.push(stats.hot * 100.0);
                dead.push(stats.dead / f64::from(work.rows));
            }
        }
    }
    let mut report = Report::new(title(&databases, &work, &options));
    for (variant, costs) in variants.iter().zip(&costs) {
        describe(&mut report, &variant.name(), costs);
    }
    report.line("relay: HOT updates", "%", hot);
    report.line("relay: dead rows left", "rows/event", dead);
    ratios(&mut report, &variants, &costs, &clients);
    report.line("client library", "events/s", clients);
    Ok(report)
}

/// Reports the relay's throughput relative to each other variant. The relay must be first in `variants`.
fn ratios(report: &mut Report, variants: &[Variant], costs: &[Vec<Cost>], clients: &[f64]) {
    let (name, relay) = (variants[0].name(), rates(&costs[0]));
    let (relay_cpu, mut roofline) = (database_cpu(&costs[0]), Vec::new());
    let source_cpus: Vec<_> = costs.iter().map(|costs| source_cpu(costs)).collect();
    for (index, (variant, costs)) in variants.iter().zip(costs).enumerate().skip(1) {
        let (other, rates) = (variant.name(), rates(costs));
        match variant {
            Variant::Relays(_) => {
                report.ratio(format!("{other} / {name}"), &rates, &relay);
                report.ratio(format!("{other} / {name}: database CPU"), &database_cpu(costs), &relay_cpu);
            }
            Variant::WithRetainedRows | Variant::WithTracing => {
                report.ratio(format!("{other} / {name}"), &rates, &relay);
            }
            _ => report.ratio(format!("{name} / {other}"), &relay, &rates),
        }
        if matches!(variant, Variant::OtherRelay(_)) {
            report.ratio(format!("{name} / {other}: database CPU"), &relay_cpu, &database_cpu(costs));
        }
        let compared_count = if matches!(variant, Variant::LogReader) { index } else { 1 };
        for (compared, cpu) in variants.iter().zip(&source_cpus).take(compared_count) {
            report.ratio(format!("{} / {other}: source CPU", compared.name()), cpu, &source_cpus[index]);
        }
        if variant.is_roofline() {
            roofline = if roofline.is_empty() {
                rates
            } else {
                roofline.into_iter().zip(rates).map(|(best, rate)| rate.max(best)).collect()
            };
        }
    }
    report.ratio(format!("{name} / roofline"), &relay, &roofline);
    report.ratio(format!("{name} / client library"), &relay, clients);
}

fn title(databases: &str, work: &Workload, options: &Options) -> String {
    format!(
        "{databases}: drain of {} rows of {} B over {} keys, {}, published = \"{}\", to {}{}, {} runs",
        work.rows,
        work.payload,
        work.keys,
        work.batch.map_or_else(|| "default batch".to_owned(), |batch| format!("batch {batch}")),
        options.published.name(),
        match (options.sink, options.http_delay) {
            (Some(kind), _) => format!("{kind:?}"),
            (None, Some(delay)) => format!("an HTTP receiver that takes {delay} ms"),
            (None, None) => "null".to_owned(),
        },
        if options.kept > 0 {
            format!(", with and without {} retained rows", options.kept)
        } else {
            String::new()
        },
        work.runs
    )
}

impl Fixture {
    /// Drains the backlog once and measures the cost. For a single relay, also returns the database so that
    /// the caller can read its table statistics.
    async fn round(&self, variant: &Variant) -> Result<(Cost, Option<Database>)> {
        let Self { server, work, .. } = self;
        let cost = match variant {
            Variant::Relays(relays) => return self.relays(*relays).await,
            Variant::OtherRelay(binary) => {
                self.drain(binary, &server.fresh_database().await?, 1, None).await?
            }
            Variant::WithTracing => {
                self.drain(&self.binary, &server.fresh_database().await?, 1, self.collector.as_ref()).await?
            }
            Variant::WithRetainedRows => {
                let kept = self.kept.as_ref().context("the database with retained rows was not created")?;
                self.drain(&self.binary, kept, 1, None).await?
            }
            Variant::Statements => roofline::store_loop(server, work, self.published.policy()).await?,
            Variant::Sketch => roofline::sketch(server, work).await?,
            Variant::SqlLoop(synchronous) => roofline::sql_loop(server, work, synchronous).await?,
            Variant::Textbook(batch) => {
                textbook_round(server, &Workload { batch: Some(*batch), ..*work }).await?
            }
            Variant::MysqlPoller => self.drain_with_baseline(Program::Textbook).await?,
            Variant::LogReader => self.drain_with_baseline(Program::LogReader).await?,
            Variant::Store => self.drain_as_store().await?,
            Variant::Peer(peer) => peer.round(server, work).await?,
        };
        Ok((cost, None))
    }

    async fn relays(&self, relays: u32) -> Result<(Cost, Option<Database>)> {
        let database = self.server.fresh_database().await?;
        let cost = self.drain(&self.binary, &database, relays, None).await?;
        Ok((cost, (relays == 1).then_some(database)))
    }

    /// Drains a backlog with `outbox run`. The measurement includes the startup of the processes.
    async fn drain(
        &self,
        binary: &Path,
        database: &Database,
        relays: u32,
        collector: Option<&HttpReceiver>,
    ) -> Result<Cost> {
        let directory = tempfile::tempdir()?;
        let config = self.config(directory.path(), &database.url)?;
        if let Some(collector) = collector {
            let tracing = format!("[tracing]\nendpoint = \"http://127.0.0.1:{}\"\n", collector.port());
            std::fs::write(&config, std::fs::read_to_string(&config)? + &tracing)?;
        }
        if self.sources.is_some() {
            let mut source = self.create_source(Program::Outbox(binary)).await?;
            std::fs::write(&config, std::fs::read_to_string(&config)? + &source.config_text())?;
            migrate(binary, &config)?;
            let arguments = ["--config", &config.to_string_lossy(), "run"];
            let cost = self.drain_source(&mut source, &self.server, binary, &arguments, relays).await?;
            check_delivered(self.server.engine(), &database.url, self.work.rows).await?;
            return Ok(cost);
        }
        migrate(binary, &config)?;
        fill(self.server.engine(), &database.url, &self.work).await?;
        if self.collector.is_some() {
            add_unsampled_trace(self.server.engine(), &database.url).await?;
        }
        let meter = Meter::start(&self.server).await?.with_broker(&self.broker_processes)?;
        if self.keep_running {
            run_until_drained(binary, &config, relays, self.server.engine(), &database.url).await?;
        } else {
            run_once(binary, &config, relays)?;
        }
        let cost = meter.stop(&self.server, self.work.rows.into()).await?;
        let left = unsettled(self.server.engine(), &database.url).await?;
        ensure!(left == 0, "{left} events were not delivered");
        Ok(cost)
    }

    async fn create_source(&self, program: Program<'_>) -> Result<Source> {
        Source::create(self.sources.as_ref().context("the source's server was not started")?, program).await
    }

    async fn drain_with_baseline(&self, program: Program<'_>) -> Result<Cost> {
        let mut source = self.create_source(program).await?;
        let (path, arguments) = source.prepare_baseline().await?;
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        // A baseline has no store, so leave out the figures of the store's server.
        self.drain_source(&mut source, &Server::Sqlite, &path, &arguments, 1).await
    }

    async fn drain_as_store(&self) -> Result<Cost> {
        let mut source = self.create_source(Program::Store(&self.binary)).await?;
        let directory = tempfile::tempdir()?;
        let config = self.config(directory.path(), &source.url)?;
        migrate(&self.binary, &config)?;
        let arguments = ["--config", &config.to_string_lossy(), "run"];
        let cost = self.drain_source(&mut source, &Server::Sqlite, &self.binary, &arguments, 1).await?;
        check_delivered(Engine::Postgres, &source.url, self.work.rows).await?;
        Ok(cost)
    }

    /// Fills the source, and runs `count` processes of `program` until they have finished all events.
    async fn drain_source(
        &self,
        source: &mut Source,
        store: &Server,
        program: &Path,
        arguments: &[&str],
        count: u32,
    ) -> Result<Cost> {
        let log = tempfile::NamedTempFile::new()?;
        source.fill(&self.work).await?;
        let before = source.server_cpu()?;
        let meter = Meter::start(store).await?.with_broker(&self.broker_processes)?;
        let mut running = start_all(program, arguments, log.path(), count)?;
        source.wait_until_finished(|| check_running(&mut running)).await?;
        let mut cost = meter.with_children(&running).stop(store, self.work.rows.into()).await?;
        source.wait_for_logged_events(self.work.rows)?;
        drop(running);
        source.purge().await?;
        let used = source.server_cpu()?.seconds_since(&before);
        cost.source_cpu = used.map(|seconds| seconds * 1e6 / f64::from(self.work.rows));
        Ok(cost)
    }

    fn config(&self, directory: &Path, url: &str) -> Result<PathBuf> {
        write_config(
            directory,
            url,
            &self.work,
            self.published,
            &self.destination.sink,
            &self.destination.name,
        )
    }
}

fn run_once(binary: &Path, config: &Path, relays: u32) -> Result<()> {
    let running =
        (0..relays).map(|_| command_for(binary, config, &["run", "--once"]).spawn().map_err(Into::into));
    for relay in running.collect::<Result<Vec<_>>>()?.iter_mut() {
        let status = relay.wait()?;
        ensure!(status.success(), "a relay exited with {status}");
    }
    Ok(())
}

/// Starts relays as in production, and kills them when the backlog is delivered.
async fn run_until_drained(
    binary: &Path,
    config: &Path,
    relays: u32,
    engine: Engine,
    url: &str,
) -> Result<()> {
    let (arguments, log) = (["--config", &config.to_string_lossy(), "run"], config.with_extension("log"));
    let mut running = start_all(binary, &arguments, &log, relays)?;
    wait_until_drained(engine, url, || check_running(&mut running)).await
}

fn start_all(program: &Path, arguments: &[&str], log: &Path, count: u32) -> Result<Vec<Relay>> {
    (0..count).map(|_| Relay::start_program(program, arguments, log)).collect()
}

fn check_running(processes: &mut [Relay]) -> Result<()> {
    for process in processes {
        ensure!(process.try_status()?.is_none(), "a process exited during the run: {}", process.log());
    }
    Ok(())
}

async fn textbook_round(server: &Server, work: &Workload) -> Result<Cost> {
    let database = server.fresh_database().await?;
    let mut db = Writer::connect(server.engine(), &database.url).await?;
    match &mut db {
        Writer::Postgres(db) => textbook::load_postgres(db, work).await?,
        Writer::Sqlite(db) => textbook::load_sqlite(db, work).await?,
    }
    let meter = Meter::start(server).await?;
    let drained = textbook::drain(&mut db, work.baseline_batch()).await?;
    let cost = meter.stop(server, drained).await?;
    ensure!(drained == u64::from(work.rows), "the textbook loop drained {drained} of {} rows", work.rows);
    Ok(cost)
}

/// Writes a configuration file with one queue and the null sink, and returns its path.
pub(crate) fn null_config(directory: &Path, url: &str, work: &Workload) -> Result<PathBuf> {
    write_config(directory, url, work, Published::Delete, &json!({ "type": "null" }), "nowhere")
}

fn write_config(
    directory: &Path,
    url: &str,
    work: &Workload,
    published: Published,
    sink: &Value,
    destination: &str,
) -> Result<PathBuf> {
    let path = directory.join("outbox.toml");
    let mut text = format!(
        "[store]\nurl = \"{url}\"\n[queues.default]\nsink = \"bench\"\ndestination = \"{destination}\"\n\
         {}published = \"{}\"\n[http]\nlisten = \"off\"\n[sinks.bench]\n",
        work.batch.map(|batch| format!("batch = {batch}\n")).unwrap_or_default(),
        published.name()
    );
    // Strings and booleans have the same syntax in JSON and TOML.
    for (key, value) in sink.as_object().context("sink options must be a JSON object")? {
        text += &format!("{key} = {value}\n");
    }
    std::fs::write(&path, text)?;
    Ok(path)
}

/// Returns the path of the `outbox` binary, which must be in the same directory as this executable.
pub(crate) fn binary() -> Result<PathBuf> {
    let path = std::env::current_exe()?.with_file_name("outbox");
    ensure!(path.exists(), "build the relay first: cargo build --profile release-lto -p outbox-relay");
    Ok(path)
}

/// Builds an `outbox` command with the given configuration file and arguments.
pub(crate) fn command(config: &Path, arguments: &[&str]) -> Result<Command> {
    Ok(command_for(&binary()?, config, arguments))
}

fn command_for(binary: &Path, config: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(binary);
    command.arg("--config").arg(config).args(arguments).env("RUST_LOG", "warn").stdout(Stdio::null());
    // A baseline up to 0.1.4 would treat these variables as unknown settings and log a warning.
    command.env_remove("OUTBOX_TEST_KAFKA_LIBS").env_remove("OUTBOX_TEST_MYSQL_BIN");
    command
}

/// Runs an `outbox` command and checks that it succeeds.
pub(crate) fn outbox(config: &Path, arguments: &[&str]) -> Result<()> {
    check_status(command(config, arguments)?)
}

pub(crate) fn migrate(binary: &Path, config: &Path) -> Result<()> {
    check_status(command_for(binary, config, &["migrate", "up"]))
}

fn check_status(mut command: Command) -> Result<()> {
    let status = command.status().context("starting the relay")?;
    ensure!(status.success(), "{command:?} exited with {status}");
    Ok(())
}
