//! Checks the released HTTP routes, and the keys in the responses of the worker API.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::http::{TOKEN, TOKEN_FILE, console_token, free_address};
use outbox_tests::process::{Relay, wait_until};
use outbox_tests::released::LEASES_HELD;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::databases::{LATEST, id_of, token_of, upgraded};
use super::{has_path, lines, nothing_broken};

const CLAIM_ROUTE: &str = "POST /v1/queues/{queue}/claim";

/// A relay with all its listeners, by their names in `routes.txt`.
pub(super) struct Listeners {
    addresses: HashMap<&'static str, String>,
    _relay: Relay,
}

impl Listeners {
    pub(super) fn start(fixture: &mut Fixture) -> Result<Self> {
        let (http, console, workers) = (free_address()?, free_address()?, free_address()?);
        fixture.environment.push(("OUTBOX_CONSOLE__LISTEN", console.clone()));
        fixture.environment.push(("OUTBOX_WORKERS__LISTEN", workers.clone()));
        fixture.environment.extend([console_token(), ("OUTBOX_WORKERS__TOKEN_FILE", TOKEN_FILE.to_owned())]);
        let relay = fixture.relay_listening("relay", &http)?;
        let is_ready = || request(&http, "GET", "/readyz", "", "").is_ok_and(|(status, _)| status == 200);
        wait_until("readiness", HANG_TIMEOUT, is_ready).with_context(|| relay.log())?;
        Ok(Self {
            addresses: [("http", http), ("console", console), ("workers", workers)].into(),
            _relay: relay,
        })
    }

    /// Sends a request with an empty body, and returns the response status.
    fn status(&self, listener: &str, method: &str, path: &str) -> Result<u16> {
        let address = &self.addresses[listener];
        let form = format!("Origin: http://{address}\r\nContent-Type: application/x-www-form-urlencoded\r\n");
        Ok(request(address, method, path, if listener == "console" { &form } else { "" }, "")?.0)
    }

    /// Sends a request to the worker API, and returns the response body.
    pub(super) fn post(&self, path: &str, body: &Value) -> Result<Value> {
        let (_, response) = request(&self.addresses["workers"], "POST", path, "", &body.to_string())?;
        serde_json::from_str(&response).context(response)
    }

    /// Claims up to 10 jobs with one request.
    pub(super) fn claim(&self, queue: &str, wait_seconds: u64) -> Result<Vec<Value>> {
        let request =
            json!({ "max": 10, "wait_seconds": wait_seconds, "lease_seconds": 3600, "worker": "test" });
        let response = self.post(&format!("/v1/queues/{queue}/claim"), &request)?;
        response["jobs"].as_array().cloned().with_context(|| response.to_string())
    }

    /// Polls until a claim returns jobs.
    pub(super) fn wait_for_jobs(&self, queue: &str) -> Result<Vec<Value>> {
        let deadline = Instant::now() + HANG_TIMEOUT;
        loop {
            let jobs = self.claim(queue, 60)?;
            if !jobs.is_empty() {
                return Ok(jobs);
            }
            ensure!(Instant::now() < deadline, "no job of the queue {queue} can be claimed");
        }
    }

    /// Works like [`Self::wait_for_jobs`], but returns only the jobs' types.
    pub(super) fn wait_for_types(&self, queue: &str) -> Result<Vec<Value>> {
        Ok(self.wait_for_jobs(queue)?.iter().map(|job| job["event_type"].clone()).collect())
    }

    /// Sends one item to a route such as `ack`, and returns the item's status.
    pub(super) fn report(&self, route: &str, item: &Value) -> Result<String> {
        let response = self.post(&format!("/v1/jobs/{route}"), &json!({ "jobs": [item] }))?;
        response["results"][0]["status"].as_str().map(str::to_owned).with_context(|| response.to_string())
    }

    /// Acks the running job whose type is `name`.
    pub(super) async fn ack(&self, fixture: &mut Fixture, name: &str) -> Result<()> {
        let status = self.report("ack", &json!({ "token": token_of(fixture, name).await? }))?;
        ensure!(status == "ok", "the ack of {name} returned {status}");
        Ok(())
    }
}

/// Returns the status and body of the response. Each of the `headers` must end with a line break.
fn request(address: &str, method: &str, path: &str, headers: &str, body: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(HANG_TIMEOUT))?;
    let length = body.len();
    let text = format!(
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {TOKEN}\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(text.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
    Ok((head.split(' ').nth(1).context("the response has no status line")?.parse()?, body.to_owned()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_are_still_served() -> Result<()> {
    let directory = TempDir::new()?;
    let mut fixture = upgraded(LATEST.name, Engine::Sqlite, &directory, LEASES_HELD).await?;
    let id = id_of(&mut fixture, "dead-letter").await?;
    // The console shows only the schedules of running processes.
    fixture.environment.extend([
        ("OUTBOX_SCHEDULES__PAUSED__CRON", "0 * * * *".to_owned()),
        ("OUTBOX_SCHEDULES__PAUSED__QUEUE", "reports".to_owned()),
    ]);
    let relay = Listeners::start(&mut fixture)?;
    for listener in ["console", "workers"] {
        ensure!(
            relay.status(listener, "POST", "/no-such-route")? == 404,
            "a removed route would go unnoticed"
        );
    }
    let mut broken = Vec::new();
    for line in lines("routes.txt")? {
        let route = line
            .replace("{id}", &id)
            .replace("{action}", LATEST.discard)
            .replace("/schedule", "/schedule?name=paused")
            .replace("/backlog", "/backlog?queue=mail")
            .replace("GET /queue", "GET /queue?name=mail")
            .replace("{queue}", "mail")
            .replace("/ask", "/ask?what=retry&queue=hooks");
        let [listener, method, path] = route.split(' ').collect::<Vec<_>>()[..] else {
            bail!("{line:?} is not a listener, a method and a path");
        };
        match (method, relay.status(listener, method, path)?) {
            (_, 200 | 303) | ("POST", 400..=403 | 422) => {}
            (_, status) => broken.push(format!("{line}: {status}")),
        }
    }
    nothing_broken(&broken)
}

/// Returns the response to an ack that claims one job with a JSON payload and one with a binary payload.
async fn ack_and_claim(fixture: &mut Fixture, relay: &Listeners) -> Result<Value> {
    let enqueue = ["enqueue", "--queue", "reports", "--type", "report", "--payload", "{}", "--content-type"];
    for content_type in ["application/json", "application/json", "application/octet-stream"] {
        fixture.outbox(&[&enqueue[..], &[content_type]].concat())?;
    }
    // An ack claims only if the previous claim has found a backlog, and claims at most one job for each that it acks.
    relay
        .post("/v1/queues/reports/claim", &json!({ "max": 1, "wait_seconds": 60, "lease_seconds": 3600 }))?;
    let mut acks = Vec::new();
    for running in ["report", "per-key-running"] {
        acks.push(json!({ "token": token_of(fixture, running).await? }));
    }
    let claim = json!({ "queue": "reports", "max": 2, "lease_seconds": 3600, "worker": "test" });
    relay.post("/v1/jobs/ack", &json!({ "jobs": acks, "claim": claim }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_api_responses_keep_their_keys() -> Result<()> {
    let directory = TempDir::new()?;
    let mut fixture = upgraded(LATEST.name, Engine::Sqlite, &directory, LEASES_HELD).await?;
    let relay = Listeners::start(&mut fixture)?;
    let mut responses = vec![("error".to_owned(), relay.post("/v1/queues/no-such-queue/claim", &json!({}))?)];
    // The queue's only slot is taken, so its waiting job is held back.
    let held_back = relay.post("/v1/queues/limited/claim", &json!({ "wait_seconds": 0 }))?;
    responses.push((CLAIM_ROUTE.to_owned(), held_back));
    responses.push(("POST /v1/jobs/ack".to_owned(), ack_and_claim(&mut fixture, &relay).await?));
    for (route, name, mut item) in [
        ("heartbeat", "job-running-http", json!({})),
        ("ack", "job-running-http", json!({ "result": "sent" })),
        ("nack", "keyed-running", json!({ "error": "busy", "permanent": false, "delay_seconds": 3600 })),
        // This requeues a job with a binary payload.
        ("snooze", "limited-running", json!({ "delay_seconds": 0 })),
    ] {
        item["token"] = token_of(&mut fixture, name).await?.into();
        let path = format!("/v1/jobs/{route}");
        responses.push((format!("POST {path}"), relay.post(&path, &json!({ "jobs": [item] }))?));
    }
    for queue in ["mail", "limited"] {
        let response = json!({ "jobs": relay.wait_for_jobs(queue)? });
        responses.push((CLAIM_ROUTE.to_owned(), response));
    }
    let mut broken = lines("api.txt")?;
    broken.retain(|line| {
        let (route, path) = line.rsplit_once(' ').unwrap_or_default();
        !responses.iter().any(|(sent, response)| sent == route && has_path(response, path))
    });
    nothing_broken(&broken)
}
