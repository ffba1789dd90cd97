//! `outbox engine`: the private relay of a client library's worker. `clients/ENGINE.md` specifies the protocol.

use std::io;
use std::net::SocketAddr;
use std::os::unix::process::parent_id;
use std::sync::Arc;
use std::time::Duration;

use figment::value::Dict;
use outbox_runtime::schedule::Source;
use outbox_runtime::settings::{host_and, host_and_pid};
use outbox_runtime::status::ClientWorker;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::relay::{self, Owner};
use crate::cli::shared::failure::Failure;
use crate::cli::shared::{out, signals};
use crate::config::load::LoadedConfig;
use crate::config::{ConfigError, ResolvedConfig, Writers};
use crate::pipeline::{DrainReport, Drains};

const PROTOCOL: u64 = 1;

const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The first line of standard input.
#[derive(Deserialize)]
struct Request {
    token: String,
    application: Option<String>,
    config: Dict,
    #[serde(default)]
    writers: Writers,
    worker: Worker,
    /// The queues that only schedules use.
    schedule_queues: Option<Vec<String>>,
    #[serde(default)]
    once: bool,
}

/// A later line of standard input.
#[derive(Deserialize)]
struct DrainRequest {
    drain: u64,
}

/// How the client describes itself.
#[derive(Deserialize)]
struct Worker {
    name: String,
    language: String,
    /// Tells the workers of one process apart.
    instance: Option<String>,
}

/// Runs `outbox engine`.
pub(crate) async fn engine() -> Result<(), Failure> {
    serve().await.inspect_err(|failure| {
        failure.to_json().into_iter().for_each(|error| reply(json!({ "error": error })));
    })
}

async fn serve() -> Result<(), Failure> {
    signals::ignore()?;
    let parent = parent_id();
    let Request { token, application, config, writers, worker, schedule_queues, once } = read_request()?;
    let (drain_sender, requests) = watch::channel(None);
    let shutdown = watch_client(parent, drain_sender);
    let mut loaded = LoadedConfig::from_client(config, writers)?;
    let mut settings = loaded.resolve()?;
    loaded.warnings.drain(..).for_each(out::warning);
    if settings.job_queues.is_empty() {
        return Err(ConfigError::from("the worker has no job queue: register a job".to_owned()).into());
    }
    let source =
        application.map(|application| schedule_source(&application, &settings, schedule_queues.as_deref()));
    if settings.relay == host_and_pid() {
        settings.relay = process_name(&worker, parent);
    }
    let mut client = ClientWorker::default();
    (client.language, client.pid) = (Some(worker.language), parent);
    let console = loaded.config.console.settings().map_err(ConfigError::from)?;
    // The clients of 0.1.4 require `drains`.
    let on_ready = |address: SocketAddr| reply(json!({ "url": format!("http://{address}"), "drains": true }));
    let drains = once.then_some(Drains { requests, source_error: Arc::default(), on_drained });
    relay::run(settings, console, false, Some(Owner { token, client, shutdown, source, drains, on_ready }))
        .await
}

fn schedule_source(
    application: &str,
    settings: &ResolvedConfig,
    schedule_queues: Option<&[String]>,
) -> Source {
    let mut queues = settings.queue_names();
    let source = Source::of_application(application, queues.clone());
    let Some(schedule_queues) = schedule_queues else { return source };
    queues.retain(|queue| schedule_queues.iter().all(|omitted| omitted != queue));
    // Without any other job queue, nothing would tell the services of one name apart.
    if !queues.iter().any(|queue| settings.job_queues.contains_key(*queue)) {
        return source;
    }
    source.with_base(Source::of_application(application, queues))
}

fn on_drained(request: u64, result: anyhow::Result<DrainReport>) {
    let failure = result.map_err(Failure::from).and_then(relay::finish).err();
    reply(json!({ "drained": request, "error": failure.and_then(|failure| failure.to_json()) }));
}

/// Names the engine after its worker's process. The name must be unique, because it is the key of the heartbeat.
fn process_name(Worker { name, instance, .. }: &Worker, parent: u32) -> String {
    let process = host_and(parent);
    let parts = [Some(name).filter(|name| **name != process), Some(&process), instance.as_ref()];
    parts.into_iter().flatten().map(String::as_str).collect::<Vec<_>>().join("-")
}

/// The errors do not quote the request, because it contains secrets.
fn read_request() -> Result<Request, ConfigError> {
    let line = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    let request: Value = serde_json::from_str(&line).unwrap_or_default();
    let problem = match request["protocol"].as_u64() {
        Some(PROTOCOL) => match serde_json::from_value::<Request>(request) {
            Ok(request) if !request.token.trim().is_empty() => return Ok(request),
            _ => "the engine's request needs a string in `token`, and objects in `worker` and `config`"
                .to_owned(),
        },
        Some(other) => format!(
            "the client uses engine protocol {other}, but outbox {} supports only {PROTOCOL}: upgrade outbox",
            env!("CARGO_PKG_VERSION")
        ),
        None => {
            "`outbox engine` is started by the Python and TypeScript clients: use `outbox run`".to_owned()
        }
    };
    Err(problem.into())
}

/// Returns a token that is cancelled when the client closes standard input, writes a line that requests no drain, or dies.
fn watch_client(parent: u32, drains: watch::Sender<Option<u64>>) -> CancellationToken {
    let shutdown = CancellationToken::new();
    let (on_input, on_orphaned) = (shutdown.clone(), shutdown.clone());
    // The runtime would wait for its own blocking threads before the process could exit.
    std::thread::spawn(move || {
        for DrainRequest { drain } in
            io::stdin().lines().map_while(|line| serde_json::from_str(&line.ok()?).ok())
        {
            // A client repeats its request while it waits, in case the engine was restarted.
            drains.send_if_modified(|latest| latest.replace(drain) != Some(drain));
        }
        on_input.cancel();
    });
    // A process that the client has forked can keep standard input open.
    tokio::spawn(async move {
        while parent_id() == parent {
            tokio::time::sleep(PARENT_CHECK_INTERVAL).await;
        }
        on_orphaned.cancel();
    });
    shutdown
}

/// The write fails only if the client has gone, which stops the engine anyway.
fn reply(mut fields: Value) {
    fields["protocol"] = PROTOCOL.into();
    let _ = out::json(&fields);
}
