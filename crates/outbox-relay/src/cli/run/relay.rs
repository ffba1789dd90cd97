//! `outbox run`: starts the relay, its health and metrics server, the worker API and the optional web console.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use clap::Args;
use outbox_console::ConsoleSettings;
use outbox_runtime::schedule::Source;
use outbox_runtime::status::ClientWorker;
use outbox_store::Store;
use outbox_tracing::{Tracer, unused_endpoint_notice};
use outbox_worker_api::{BearerTokens, WorkerApi};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::source::{SourceTask, beside, interrupted};
use super::{health_server, outage};
use crate::cli::shared::database::WaitLimit;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::sinks::PreparedSink;
use crate::cli::shared::{database, signals};
use crate::config::{ConfigError, ResolvedConfig};
use crate::pipeline::{DrainReport, Drains};
use crate::settings::EnvelopeFormat;
use crate::{Relay, http};

#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// Deliver the events that are due or in flight, sweep every queue, then exit. The exit code is 1 if a sink outage or an
    /// invalid `destination` setting leaves events undelivered. Events that are snoozed because their destination
    /// does not exist also stay undelivered, but the exit code is still 0
    #[arg(long)]
    pub(crate) once: bool,
}

/// The only worker of a relay that `outbox engine` runs. It takes the place of the token file and the signals.
pub(crate) struct Owner {
    pub(crate) token: String,
    pub(crate) client: ClientWorker,
    pub(crate) shutdown: CancellationToken,
    pub(crate) source: Option<Source>,
    pub(crate) drains: Option<Drains>,
    /// Receives the address of the worker API when the relay can hand out jobs.
    pub(crate) on_ready: fn(SocketAddr),
}

/// Runs `outbox run`.
pub(crate) async fn run(
    settings: ResolvedConfig,
    console: Option<ConsoleSettings>,
    once: bool,
    owner: Option<Owner>,
) -> Result<(), Failure> {
    if settings.queue_names().is_empty() && settings.schedules.is_empty() {
        return Err(ConfigError::from(database::NO_QUEUE.to_owned()).into());
    }
    database::check_files(&settings.store)?;
    let sinks = build_sinks(&settings)?;
    let worker_api = if once { None } else { bind_worker_api(&settings, owner.as_ref()).await? };
    let shutdown = owner.as_ref().map_or_else(signals::shutdown, |owner| Ok(owner.shutdown.clone()))?;
    if let Some(source) = &settings.source {
        Box::pin(source.require_same_directory()).await.map_err(ConfigError::from)?;
    }
    let store = database::open_lazily(&settings).await?;
    if owner.is_some() {
        database::enable_wal(&settings, &*store).await?;
    }
    let listener = match &settings.listen {
        Some(address) if !once => Some(http::bind(address).await?),
        _ => None,
    };
    let console = match console.filter(|_| !once) {
        Some(console) => Some(
            super::console::listen_at(&settings, console, database::open_lazily(&settings).await?).await?,
        ),
        None => None,
    };
    let listening =
        listener.as_ref().map(TcpListener::local_addr).transpose().map_err(anyhow::Error::from)?;
    let source = match &owner {
        Some(owner) => owner.source.clone(),
        None => settings.file.as_ref().map(|file| Source::new(file, settings.queue_names(), once)),
    };
    let mut relay = build_relay(&settings, &store, sinks, source)?;
    // An owner stops the relay only after it has finished its jobs, or by dying.
    relay.waits_for_jobs = worker_api.is_some() && owner.is_none();
    relay.client_worker = owner.as_ref().map(|owner| owner.client.clone());
    relay.drains = owner.as_ref().and_then(|owner| owner.drains.clone());
    let mut source_task = SourceTask::of(&settings);
    if let Some(task) = &mut source_task {
        relay.drains = relay.drains.map(|drains| task.copy_before(drains));
        relay.source = Some(Arc::clone(&task.status));
        relay.drain_gate = once.then(|| Arc::clone(&task.backlog_copied));
    }
    let server = listener
        .map(|listener| {
            health_server::serve(listener, settings.store.name.as_deref(), relay.health(), &shutdown)
        })
        .transpose()?;
    let console = console.map(|(listener, console)| {
        let stop = shutdown.clone();
        tokio::spawn(async move { outbox_console::serve(listener, console, stop).await })
    });
    let (health, queues) = (relay.health(), settings.job_queues.keys());
    let on_token_check = move |error| health.set_worker_api(error);
    let worker_api = worker_api
        .map(|bound| {
            WorkerApi::start(bound, relay.worker_api_state(), queues, on_token_check, shutdown.clone())
        })
        .transpose()?;
    let is_replaceable = owner.is_some() && settings.store.database.can_become_available();
    if let (Some(Owner { on_ready, .. }), Some(WorkerApi { address, .. })) = (owner, &worker_api) {
        let (started, address) = (Arc::clone(&relay.started), *address);
        tokio::spawn(async move {
            started.wait().await;
            on_ready(address);
        });
    }
    let limit = if relay.drains.is_some() { WaitLimit::Timeout } else { WaitLimit::of_command(once) };
    let ended = match database::wait_until_ready(&settings, &store, limit, &shutdown).await {
        Ok(true) => {
            announce(&settings, listening);
            let health = relay.health();
            let delivery = Box::pin(deliver(relay, &shutdown, once));
            tokio::select! {
                ended = beside(source_task.as_ref(), &*store, &settings.relay, once, &shutdown, delivery) => ended,
                // A graceful shutdown could record nothing.
                error = outage::lost_database(&*store, &health), if is_replaceable => return Err(error.into()),
            }
        }
        Ok(false) => interrupted(settings.source.as_ref(), once).map(|()| DrainReport::default()),
        Err(error) => Err(error),
    };
    shutdown.cancel();
    store.close().await;
    if let Some(server) = server {
        server.await.context("the HTTP server task failed")??;
    }
    if let Some(console) = console {
        console.await.context("the web console task failed")?;
    }
    if let Some(worker_api) = worker_api {
        worker_api.finish().await?;
    }
    finish(ended.map_err(|error| error.downcast().map_or_else(Failure::Runtime, Failure::Config))?)
}

/// Reads the worker API's tokens and binds its address, unless it is disabled or has no queue to serve.
async fn bind_worker_api(
    settings: &ResolvedConfig,
    owner: Option<&Owner>,
) -> Result<Option<(TcpListener, BearerTokens)>, Failure> {
    if settings.job_queues.is_empty() {
        return Ok(None);
    }
    let api = match owner {
        Some(owner) => {
            settings.workers.address()?.map(|listen| (listen, BearerTokens::fixed(owner.token.clone())))
        }
        None => match settings.workers.settings()? {
            Some(api) => Some((api.listen, BearerTokens::open(&api.token_file).map_err(ConfigError::from)?)),
            None => None,
        },
    };
    let Some((listen, tokens)) = api else {
        tracing::info!("not serving the worker API, which needs workers.token_file");
        return Ok(None);
    };
    outbox_runtime::process::open_files::raise_open_file_limit();
    Ok(Some((http::bind_as("workers.listen", &listen).await?, tokens)))
}

fn announce(settings: &ResolvedConfig, listening: Option<SocketAddr>) {
    let names = settings.queue_names();
    tracing::info!(relay = settings.relay, store = %settings.store.url, queues = names.join(","), "delivering");
    if let Some(address) = listening {
        tracing::info!(%address, "listening: /livez /readyz /metrics");
    }
    if let Some(reason) = unused_endpoint_notice().filter(|_| settings.tracing.is_none()) {
        tracing::info!(reason, "not exporting spans");
    }
}

async fn deliver(relay: Relay, shutdown: &CancellationToken, once: bool) -> anyhow::Result<DrainReport> {
    if once {
        return relay.drain(shutdown.clone()).await;
    }
    relay.run(shutdown.clone()).await.map(|()| DrainReport::default())
}

/// Fails if a drain has left due events undelivered.
pub(crate) fn finish(DrainReport { drained, misconfigured }: DrainReport) -> Result<(), Failure> {
    if drained.is_complete() {
        return Ok(());
    }
    let unavailable = drained.blocked.iter().filter(|(queue, _)| !misconfigured.contains_key(queue));
    let unavailable: Vec<String> =
        unavailable.map(|(queue, sink)| format!("{queue} (sink {sink})")).collect();
    let outage = (!unavailable.is_empty()).then(|| {
        let queues = unavailable.join(", ");
        format!("some due events were not delivered because their sink is unavailable: {queues}")
    });
    let mistakes = misconfigured
        .iter()
        .map(|(queue, error)| format!("some events of queue {queue} were not delivered: {error}"));
    let problems: Vec<String> = outage.into_iter().chain(mistakes).collect();
    Err(anyhow!("{}; see `outbox check`", problems.join("; ")).into())
}

/// A sink with its name and envelope format.
type NamedSink = (String, PreparedSink, EnvelopeFormat);

fn build_relay(
    settings: &ResolvedConfig,
    store: &Arc<dyn Store>,
    sinks: Vec<NamedSink>,
    source: Option<Source>,
) -> Result<Relay, ConfigError> {
    let tracer =
        settings.tracing.as_ref().map(|options| Tracer::start(options, &settings.relay)).transpose()?;
    let mut builder = Relay::builder(&settings.relay, Arc::clone(store))
        .job_queues(settings.job_queues.clone())
        .schedules(settings.schedules.clone(), source)
        .sweeper(settings.sweeper())
        .tracer(tracer)
        .shutdown_grace(settings.shutdown_grace);
    for (name, sink, envelope) in sinks {
        builder = builder.resolved_sink(name, sink.build(store), envelope);
    }
    for queue in &settings.queues {
        builder = builder.resolved_queue(queue.clone());
    }
    Ok(builder.build()?)
}

/// Builds every configured sink, without connecting to it.
fn build_sinks(settings: &ResolvedConfig) -> Result<Vec<NamedSink>, ConfigError> {
    let mut problems = Vec::new();
    let mut sinks = Vec::new();
    for (name, sink) in &settings.sinks {
        match PreparedSink::new(name, &sink.kind) {
            Ok(built) => sinks.push((name.clone(), built, sink.envelope.clone())),
            Err(problem) => problems.push(problem),
        }
    }
    ConfigError::unless_empty(problems).map(|()| sinks)
}
