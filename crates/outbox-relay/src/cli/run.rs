//! `outbox run`: starts the relay, its health and metrics server, and the optional web console.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use outbox_sinks::Sink;
use outbox_store::{ExponentialBackoff, Refused, Store, StoreError};
use outbox_sweeper::SweeperSettings;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::args::RunArgs;
use super::failure::Failure;
use super::{database, signals};
use crate::config::console::ConsoleSettings;
use crate::config::{ConfigError, ResolvedConfig};
use crate::health::Health;
use crate::settings::EnvelopeFormat;
use crate::{Drained, Relay, console, http, metrics};

/// The backoff between attempts to reach the database at startup.
const CONNECT_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(200), longest: Duration::from_secs(5) };

/// Maximum number of connection attempts for `run --once`. That command typically runs from a timer, so
/// waiting forever would let processes pile up.
const MAX_DRAIN_CONNECT_ATTEMPTS: u32 = 5;

/// Runs `outbox run`.
pub(super) async fn run(
    settings: ResolvedConfig,
    console: Option<ConsoleSettings>,
    args: RunArgs,
) -> Result<(), Failure> {
    if settings.queues.is_empty() {
        return Err(ConfigError::from(database::NO_QUEUE.to_owned()).into());
    }
    database::check_files(&settings.store)?;
    let sinks = build_sinks(&settings)?;
    let shutdown = signals::shutdown()?;
    let store = database::open_lazily(&settings).await?;
    let listener = match &settings.listen {
        Some(address) if !args.once => Some(http::bind(address).await?),
        _ => None,
    };
    let console = match console.filter(|_| !args.once) {
        Some(console) => Some(
            super::console::listen_at(&settings, console, database::open_lazily(&settings).await?).await?,
        ),
        None => None,
    };
    let listening =
        listener.as_ref().map(TcpListener::local_addr).transpose().map_err(anyhow::Error::from)?;
    let relay = build_relay(&settings, store.clone(), sinks)?;
    let server = listener.map(|listener| serve(listener, relay.health(), &shutdown)).transpose()?;
    let console = console.map(|(listener, console)| {
        let stop = shutdown.clone();
        tokio::spawn(async move { console::serve(listener, console, stop).await })
    });
    let ended = match wait_for_database(&settings, &store, args.once, &shutdown).await {
        Ok(true) => {
            announce(&settings, listening);
            deliver(relay, &shutdown, args.once).await
        }
        Ok(false) => Ok(Drained::default()),
        Err(error) => Err(error),
    };
    shutdown.cancel();
    store.close().await;
    if let Some(server) = server {
        server.await.context("the HTTP server task failed")??;
    }
    if let Some(console) = console {
        console.await.context("the web console task failed")??;
    }
    finish(ended?)
}

/// Starts serving health checks and metrics. If the server fails, the relay shuts down.
fn serve(
    listener: TcpListener,
    health: Arc<Health>,
    shutdown: &CancellationToken,
) -> anyhow::Result<tokio::task::JoinHandle<anyhow::Result<()>>> {
    let recorder = http::install_recorder()?;
    // Export the metrics now, so that they are visible while the relay waits for the database.
    metrics::describe();
    metrics::store_up(false);
    let shutdown = shutdown.clone();
    Ok(tokio::spawn(async move {
        let _stop = shutdown.clone().drop_guard();
        http::serve(listener, health, recorder, shutdown).await
    }))
}

fn announce(settings: &ResolvedConfig, listening: Option<SocketAddr>) {
    let names: Vec<&str> = settings.queues.iter().map(|queue| queue.policy.name.as_str()).collect();
    tracing::info!(relay = settings.relay, store = %settings.store.url, queues = names.join(","), "delivering");
    if let Some(address) = listening {
        tracing::info!(%address, "listening: /livez /readyz /metrics");
    }
}

async fn deliver(relay: Relay, shutdown: &CancellationToken, once: bool) -> anyhow::Result<Drained> {
    if once {
        return relay.run_once(shutdown.clone()).await;
    }
    relay.run(shutdown.clone()).await.map(|()| Drained::default())
}

/// Waits for the database and verifies its schema. Returns false if shutdown is requested first.
///
/// Retries while the server is unreachable (a limited number of times with `--once`). Other errors, such as
/// an authentication failure, are returned immediately because waiting would not fix them.
async fn wait_for_database(
    settings: &ResolvedConfig,
    store: &Arc<dyn Store>,
    once: bool,
    shutdown: &CancellationToken,
) -> anyhow::Result<bool> {
    let url = &settings.store.url;
    let mut attempts_left = match settings.store.database.may_come_up() {
        true if once => MAX_DRAIN_CONNECT_ATTEMPTS,
        true => u32::MAX,
        false => 1,
    };
    let (mut attempts, mut has_warned) = (0, false);
    loop {
        let state = tokio::select! {
            () = shutdown.cancelled() => return Ok(false),
            state = store.schema_state() => state,
        };
        match state {
            Ok(state) => {
                if has_warned {
                    tracing::info!(store = %url, "connected to the database");
                }
                database::require_current(&state).with_context(|| format!("cannot use {url}"))?;
                return Ok(true);
            }
            Err(StoreError::Unavailable(error)) if attempts_left > 1 && !error.is::<Refused>() => {
                (attempts, attempts_left) = (attempts + 1, attempts_left - 1);
                // With `--once`, only the final error is reported.
                if !has_warned && !once {
                    tracing::warn!(store = %url, %error, "database is unavailable; waiting for it");
                    has_warned = true;
                }
            }
            Err(error) => return Err(anyhow::Error::from(error).context(format!("cannot use {url}"))),
        }
        tokio::select! {
            () = shutdown.cancelled() => return Ok(false),
            () = tokio::time::sleep(CONNECT_BACKOFF.pause(attempts, rand::random())) => {}
        }
    }
}

fn finish(drained: Drained) -> Result<(), Failure> {
    if drained.is_complete() {
        return Ok(());
    }
    let blocked: Vec<String> =
        drained.blocked.iter().map(|(queue, sink)| format!("{queue} (sink {sink})")).collect();
    let queues = blocked.join(", ");
    Err(anyhow!(
        "some due events were not delivered because their sink is unavailable: {queues}; see `outbox check`"
    )
    .into())
}

/// A sink with its name and envelope format.
type NamedSink = (String, Arc<dyn Sink>, EnvelopeFormat);

fn build_relay(
    settings: &ResolvedConfig,
    store: Arc<dyn Store>,
    sinks: Vec<NamedSink>,
) -> Result<Relay, ConfigError> {
    let sweeper = SweeperSettings {
        interval: settings.sweep_interval,
        checkpoint: settings.store.database.checkpoint(),
    };
    let mut builder =
        Relay::builder(&settings.relay, store).sweeper(sweeper).shutdown_grace(settings.shutdown_grace);
    for (name, sink, envelope) in sinks {
        builder = builder.resolved_sink(name, sink, envelope);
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
        match sink.spec.build(name) {
            Ok(built) => sinks.push((name.clone(), built, sink.envelope)),
            Err(problem) => problems.push(problem),
        }
    }
    ConfigError::unless_empty(problems).map(|()| sinks)
}
