//! A minimal client of the worker API. Each request goes to a random relay, because any relay must accept any
//! token.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::http::TOKEN;
use outbox_tests::scripted_job::ScriptedJob;
use outbox_worker::JobArgs;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::script::{Ack, Application, Outcome, SNOOZE_DELAY};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Deserialize)]
struct ClaimedJob {
    token: String,
    lease_seconds: f64,
    payload: ScriptedJob,
}

/// Runs one job after another, forever.
pub(crate) async fn work(application: Application, relays: Vec<String>) {
    let path = format!("/v1/queues/{}/claim", ScriptedJob::QUEUE);
    loop {
        let mut response = post(&relays, &path, json!({"worker": application.name, "wait_seconds": 1})).await;
        while let Some(job) = Option::<ClaimedJob>::deserialize(&response["jobs"][0]).expect("a scripted job")
        {
            response = run(&application, &relays, job).await;
        }
    }
}

/// Returns the response to the job's outcome, which can have the next job.
async fn run(application: &Application, relays: &[String], job: ClaimedJob) -> Value {
    let token = job.token.as_str();
    let heartbeats = async {
        loop {
            sleep(Duration::from_secs_f64(job.lease_seconds / 3.0)).await;
            report(relays, "heartbeat", json!({"jobs": [{"token": token}]})).await;
        }
    };
    let outcome = tokio::select! {
        outcome = application.run(&job.payload, Ack::Sql { token }) => outcome,
        never = heartbeats => never,
    };
    let (route, item) = match outcome {
        Outcome::Ack => ("ack", json!({"token": token})),
        Outcome::Nack { error, permanent } => {
            ("nack", json!({"token": token, "error": error, "permanent": permanent}))
        }
        Outcome::Snooze => ("snooze", json!({"token": token, "delay_seconds": SNOOZE_DELAY.as_secs_f64()})),
    };
    let mut body = json!({"jobs": [item]});
    if route == "ack" {
        body["claim"] = json!({"queue": ScriptedJob::QUEUE, "worker": application.name});
    }
    report(relays, route, body).await
}

async fn report(relays: &[String], route: &str, body: Value) -> Value {
    loop {
        let response = post(relays, &format!("/v1/jobs/{route}"), body.clone()).await;
        if response["results"][0]["status"] != "busy" {
            return response;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Repeats a request until it succeeds.
async fn post(relays: &[String], path: &str, body: Value) -> Value {
    let body = body.to_string();
    loop {
        let relay = &relays[rand::random_range(0..relays.len())];
        match timeout(REQUEST_TIMEOUT, post_once(relay, path, &body)).await {
            Ok(Ok(response)) => return response,
            Ok(Err(error)) => warn!(path, %error, "request failed"),
            Err(_) => warn!(path, "request timed out"),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn post_once(relay: &str, path: &str, body: &str) -> Result<Value> {
    let request = format!(
        "POST {path} HTTP/1.0\r\nHost: {relay}\r\nAuthorization: Bearer {TOKEN}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let (mut stream, mut response) = (TcpStream::connect(relay).await?, String::new());
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "{}", body.trim_end());
    Ok(serde_json::from_str(body)?)
}
