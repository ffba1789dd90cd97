//! Runs jobs through the worker API of an `outbox run` process.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::brokers::{free_port, wait_for_port};
use outbox_tests::process::Relay;
use outbox_worker::JobArgs;
use reqwest::{Client, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::library::{Payload, Progress, STALL_TIMEOUT};
use crate::cost::{Cost, Meter};
use crate::engine::Server;
use crate::token::Token;
use crate::workload::Workload;
use crate::{backlog, drain};

/// The `max` of each claim request.
const JOBS_PER_REQUEST: u32 = 50;

/// The delay before a request is repeated after a 503 response or a `busy` status.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The response to a claim. Without the payloads, it is also the request that acks the same jobs.
#[derive(Deserialize, Serialize)]
struct Batch {
    jobs: Vec<Job>,
}

#[derive(Deserialize, Serialize)]
struct Job {
    token: String,
    #[serde(rename = "payload", skip_serializing)]
    _payload: Payload,
}

#[derive(Deserialize)]
struct AckResponse {
    results: Vec<AckResult>,
}

#[derive(Deserialize)]
struct AckResult {
    status: String,
}

/// Migrates the database with `binary`, fills it, and runs the jobs. As for the peers, throughput is timed from the first
/// claim to the last ack, and the CPU time also includes startup and shutdown.
pub(super) async fn round(
    binary: &Path,
    server: &Server,
    url: &str,
    work: &Workload,
    concurrency: u32,
) -> Result<Cost> {
    let jobs = work.rows;
    let (directory, port, token) = (tempfile::tempdir()?, free_port()?, Token::new()?);
    let api = Api::new(port, &token)?;
    let config = directory.path().join("outbox.toml");
    let text = format!(
        "[store]\nurl = \"{url}\"\n[queues.{}]\nworkers = true\n[workers]\nlisten = \"127.0.0.1:{port}\"\n\
         token_file = \"{}\"\n[http]\nlisten = \"off\"\n",
        Payload::QUEUE,
        token.path().display()
    );
    std::fs::write(&config, text)?;
    drain::migrate(binary, &config)?;
    backlog::fill_with_jobs(server.engine(), url, work).await?;
    let meter = Meter::start(server).await?;
    let arguments = ["--config", &config.to_string_lossy(), "run"];
    let mut relay = Relay::start_program(binary, &arguments, &directory.path().join("relay.log"))?;
    wait_for_port(port, STALL_TIMEOUT).with_context(|| relay.log())?;
    // The API responds with 503 until the relay has started.
    api.post::<AckResponse>("jobs/ack", &Batch { jobs: Vec::new() }).await.with_context(|| relay.log())?;
    let start = Instant::now();
    run_clients(&api, jobs, concurrency).await.with_context(|| relay.log())?;
    let elapsed = start.elapsed();
    relay.terminate();
    let status = relay.wait(STALL_TIMEOUT)?;
    ensure!(status.success(), "the relay exited with {status}: {}", relay.log());
    let mut cost = meter.stop(server, jobs.into()).await?;
    cost.rate = f64::from(jobs) / elapsed.as_secs_f64();
    Ok(cost)
}

async fn run_clients(api: &Api, jobs: u32, concurrency: u32) -> Result<()> {
    let (progress, max) = (Progress::new(jobs), concurrency.min(JOBS_PER_REQUEST));
    let mut clients = JoinSet::new();
    for _ in 0..concurrency / max {
        let progress = Arc::clone(&progress);
        clients.spawn(api.clone().work(Payload::QUEUE.to_owned(), max, move |jobs| progress.add(jobs)));
    }
    tokio::select! {
        result = progress.wait() => result,
        Some(failed) = clients.join_next() => failed?,
    }
}

/// A client of the worker API on a port of 127.0.0.1.
#[derive(Clone)]
pub(crate) struct Api {
    client: Client,
    port: u16,
    token: String,
}

impl Api {
    pub(crate) fn new(port: u16, token: &Token) -> Result<Self> {
        // reqwest needs a TLS provider even for plain HTTP. This fails only if one is already installed.
        outbox_sinks::install_crypto_provider();
        let client = Client::builder().http1_only().no_proxy().build()?;
        Ok(Self { client, port, token: token.value().to_owned() })
    }

    /// Claims and acks batches. Returns only if a request fails.
    pub(crate) async fn work(self, queue: String, max: u32, on_acked: impl Fn(u32)) -> Result<()> {
        let (route, claim) = (format!("queues/{queue}/claim"), json!({ "max": max, "wait_seconds": 30 }));
        loop {
            let batch: Batch = self.post(&route, &claim).await?;
            loop {
                let AckResponse { results } = self.post("jobs/ack", &batch).await?;
                let Some(AckResult { status }) = results.iter().find(|result| result.status != "ok") else {
                    break;
                };
                ensure!(status == "busy", "an ack returned the status {status:?}");
                sleep(RETRY_INTERVAL).await;
            }
            on_acked(u32::try_from(batch.jobs.len())?);
        }
    }

    async fn post<T: DeserializeOwned>(&self, route: &str, body: &impl Serialize) -> Result<T> {
        let url = format!("http://127.0.0.1:{}/v1/{route}", self.port);
        loop {
            let request = self.client.post(&url).bearer_auth(&self.token);
            let response = request.body(serde_json::to_vec(body)?).send().await?;
            if response.status() != StatusCode::SERVICE_UNAVAILABLE {
                return Ok(serde_json::from_slice(&response.error_for_status()?.bytes().await?)?);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
