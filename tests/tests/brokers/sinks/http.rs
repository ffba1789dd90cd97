//! Tests the HTTP sink against a separate receiver process that uses Python's standard library.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use outbox_schema::NewEvent;
use outbox_tests::brokers::{free_port, kill, wait_for_port};
use outbox_tests::certificates::make_certificates;
use outbox_tests::consume::received;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::{child_command, fake_clock, python, spawn};
use serde::Serialize;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use uuid::Uuid;

use super::{Broker, Received, fidelity, missing, outage, rejected, relay_config, tls};

const TIMEOUT: Duration = Duration::from_secs(60);
const PUBLISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
const WITH_FAILED_ATTEMPTS: &str = "SELECT count(*) FROM outbox_tasks WHERE retry_count > 0";
const QUICK_RETRY: &str = "retry = { initial = \"100ms\", factor = 2.0, max = \"1s\", jitter = 0.2 }";

/// Controls how the receiver responds to requests.
#[derive(Clone, Debug, Default, Serialize)]
struct Rules {
    destinations: Vec<String>,
    secrets: Vec<String>,
    /// The response status and headers for requests that should fail, by aggregate id.
    failures: BTreeMap<String, (u16, BTreeMap<String, String>)>,
    /// An HTTP status to return for every request, regardless of the other rules.
    always: Option<u16>,
    /// The delay before each response, in seconds.
    delay: f64,
}

/// One request, as logged by the receiver.
struct Attempt {
    id: Uuid,
    status: u16,
    seconds: f64,
}

struct Receiver {
    port: u16,
    directory: TempDir,
    child: Mutex<Child>,
    rules: Mutex<Rules>,
    /// Extra settings for `[sinks.broker]`.
    options: String,
}

impl Receiver {
    /// Starts a receiver that accepts events for the destination `orders`.
    fn start(options: &str) -> Result<Self> {
        Self::start_in(TempDir::new()?, options)
    }

    fn start_in(directory: TempDir, options: &str) -> Result<Self> {
        let rules = Rules { destinations: vec!["orders".to_owned()], ..Rules::default() };
        write_rules(directory.path(), &rules)?;
        let port = free_port()?;
        let child = Mutex::new(run(port, directory.path())?);
        wait_for_port(port, TIMEOUT)?;
        Ok(Self { port, directory, child, rules: Mutex::new(rules), options: options.to_owned() })
    }

    fn change(&self, change: impl FnOnce(&mut Rules)) -> Result<()> {
        let mut rules = self.rules.lock().expect("lock poisoned");
        change(&mut rules);
        write_rules(self.directory.path(), &rules)
    }

    fn fail(&self, key: &str, status: u16, headers: &[(&str, &str)]) -> Result<()> {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        self.change(|rules| drop(rules.failures.insert(key.to_owned(), (status, headers))))
    }

    fn attempts(&self) -> Result<Vec<Attempt>> {
        let text = fs::read_to_string(self.directory.path().join("attempts"))?;
        let attempt = |line: &str| {
            let mut words = line.split(' ');
            let mut word = || words.next().context("expected ID STATUS SECONDS");
            Ok(Attempt { id: word()?.parse()?, status: word()?.parse()?, seconds: word()?.parse()? })
        };
        text.lines().map(attempt).collect()
    }

    /// Returns all accepted requests, in arrival order.
    fn accepted(&self) -> Result<Vec<Received>> {
        fs::read_to_string(self.directory.path().join("log"))?.lines().map(received).collect()
    }
}

fn run(port: u16, directory: &Path) -> Result<Child> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("consume/http_receiver.py");
    let mut command: Command = child_command(python());
    command.arg(script).arg(port.to_string()).arg(directory).stdin(Stdio::null());
    spawn(command).context("cannot start the receiver")
}

/// Replaces the rules file atomically, so that the receiver never reads a partial file.
fn write_rules(directory: &Path, rules: &Rules) -> Result<()> {
    let new = directory.join("rules.new");
    fs::write(&new, serde_json::to_vec(rules)?)?;
    Ok(fs::rename(new, directory.join("rules.json"))?)
}

impl Drop for Receiver {
    fn drop(&mut self) {
        let _ = kill(self.child.get_mut().expect("lock poisoned"));
    }
}

#[async_trait]
impl Broker for Receiver {
    fn sink(&self) -> String {
        let (port, options) = (self.port, &self.options);
        format!(
            "type = \"http\"\nurl = \"http://127.0.0.1:{port}/events?key=hunter2\"\nallow_private_addresses = true\n{options}"
        )
    }

    async fn create(&self, destination: &str) -> Result<()> {
        self.change(|rules| rules.destinations.push(destination.to_owned()))
    }

    async fn consume(&self, destination: &str) -> Result<Vec<Received>> {
        let matches_destination =
            |one: &Received| one.headers.get("outbox-destination").is_some_and(|name| name == destination);
        Ok(self.accepted()?.into_iter().filter(matches_destination).collect())
    }

    async fn kill(&self) -> Result<()> {
        kill(&mut self.child.lock().expect("lock poisoned"))
    }

    async fn restart(&self) -> Result<()> {
        *self.child.lock().expect("lock poisoned") = run(self.port, self.directory.path())?;
        wait_for_port(self.port, TIMEOUT)
    }
}

fn order(key: &str, n: usize) -> NewEvent {
    NewEvent::new("Order", key).event_type("Changed").json_text(format!("{{\"n\": {n}}}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_arrive_unchanged() -> Result<()> {
    fidelity::run(&Receiver::start("")?, Engine::Sqlite, fidelity::Limits::default()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_loses_no_events_and_counts_no_attempts() -> Result<()> {
    outage::run(&Receiver::start("")?, Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_queues_do_not_prevent_recovery_from_an_outage() -> Result<()> {
    outage::with_idle_queues(&Receiver::start("")?, Engine::Sqlite, 1).await?;
    outage::with_idle_queues(&Receiver::start("")?, Engine::Postgres, 4).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_wait_while_their_destination_returns_404() -> Result<()> {
    missing::run(&Receiver::start("")?, Engine::Sqlite).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_passes_a_rejected_one_of_its_key() -> Result<()> {
    let broker = Receiver::start("")?;
    let destination = broker.destination("orders");
    broker.create(&destination).await?;
    rejected::run(&broker, &destination, rejected::event(10).header("x-invalid", "\u{7f}")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_invalid_events_become_dead_letters() -> Result<()> {
    let receiver = Receiver::start("")?;
    for (key, status) in [("k400", 400), ("k413", 413), ("k422", 422)] {
        receiver.fail(key, status, &[])?;
    }
    let mut fixture = Fixture::new(Engine::Postgres, relay_config(&receiver, "orders", "")).await?;
    let good = |key: usize| order(&format!("good{key}"), key);
    fixture.enqueue((0..50).map(good).collect()).await?;
    fixture.enqueue(["k400", "k413", "k422"].map(|key| order(key, 0)).into()).await?;
    for (key, headers) in [("crlf", r#"{"tenant": "a\r\nhost: evil"}"#), ("name", r#"{"te nant": "a"}"#)] {
        fixture
            .execute(&format!(
                "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, headers, payload)
                 VALUES ('{}', 'Order', '{key}', '{headers}', '{{}}')",
                Uuid::now_v7()
            ))
            .await?;
    }
    fixture.enqueue((50..100).map(good).collect()).await?;
    fixture.outbox(&["run", "--once"])?;
    ensure!(fixture.number(PUBLISHED).await? == 100, "some valid events were not delivered");
    ensure!(fixture.count("FAILED").await? == 5, "expected five dead letters");
    for (key, error) in [
        ("k400", "HTTP 400 Bad Request"),
        ("k413", "HTTP 413 Payload Too Large"),
        ("k422", "HTTP 422 Unprocessable Entity"),
        ("crlf", "header \"tenant\" has the control character 0x0d in its value, which HTTP does not allow"),
        ("name", "header \"te nant\" has a name that HTTP does not allow%"),
    ] {
        let found = format!(
            "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' AND aggregate_id = '{key}'
             AND last_error LIKE '{error}'"
        );
        ensure!(
            fixture.number(&found).await? == 1,
            "{key} did not fail with {error}: {}",
            fixture.outbox(&["failed", "list"])?
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_error_for_one_event_fails_only_that_event() -> Result<()> {
    only_one_event_fails(500).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_connection_for_one_event_fails_only_that_event() -> Result<()> {
    only_one_event_fails(0).await
}

/// Responds to one event with `status` and accepts all others. Only that event may use up its retries and
/// become a dead letter.
async fn only_one_event_fails(status: u16) -> Result<()> {
    let receiver = Receiver::start("")?;
    receiver.fail("poison", status, &[])?;
    let extra = format!("max_retries = 2\n{QUICK_RETRY}");
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&receiver, "orders", &extra)).await?;
    let poison = Uuid::now_v7();
    let mut events = vec![order("poison", 0).id(poison)];
    events.extend((0..60).map(|n| order(&format!("good{n}"), n)));
    fixture.enqueue(events).await?;
    let mut relay = fixture.relay("relay")?;
    let failed = "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' AND aggregate_id = 'poison'";
    let mut sent = 60;
    let end = tokio::time::Instant::now() + TIMEOUT;
    // Keep enqueueing valid events. The relay only counts a failure against an event if the receiver accepts
    // other events afterwards.
    while fixture.number(failed).await? == 0 {
        ensure!(tokio::time::Instant::now() < end, "the event did not become a dead letter: {}", relay.log());
        fixture.enqueue((0..40).map(|n| order(&format!("good{n}"), sent + n)).collect()).await?;
        sent += 40;
        fixture.until(PUBLISHED, i64::try_from(sent)?, TIMEOUT).await?;
    }
    let retried = "SELECT count(*) FROM outbox_tasks WHERE retry_count > 0 AND aggregate_id <> 'poison'";
    ensure!(fixture.number(retried).await? == 0, "a valid event's retry_count increased");
    let tries: Vec<Attempt> =
        receiver.attempts()?.into_iter().filter(|attempt| attempt.status == status).collect();
    ensure!(
        tries.len() >= 3 && tries.iter().all(|attempt| attempt.id == poison),
        "expected at least three attempts, each with the event id as webhook-id"
    );
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

/// An error that affects every event is a sink outage. The failures do not count toward `max_retries`, and
/// all events arrive in order once the receiver recovers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejecting_every_event_is_an_outage() -> Result<()> {
    for (engine, status) in [(Engine::Sqlite, 400), (Engine::Postgres, 410), (Engine::Sqlite, 503)] {
        let receiver = Receiver::start("")?;
        receiver.change(|rules| rules.always = Some(status))?;
        let extra = format!("max_retries = 0\n{QUICK_RETRY}");
        let mut fixture = Fixture::new(engine, relay_config(&receiver, "orders", &extra)).await?;
        fixture.enqueue((0..60).map(|n| order(&format!("k{}", n % 20), n)).collect()).await?;
        let relay = fixture.relay("relay")?;
        relay.wait_for_log("sink unavailable", TIMEOUT).await?;
        let (tries, end) = (receiver.attempts()?.len(), tokio::time::Instant::now() + TIMEOUT);
        while receiver.attempts()?.len() < tries + 6 {
            ensure!(
                tokio::time::Instant::now() < end,
                "{status}: the relay stopped probing: {}",
                relay.log()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        ensure!(
            fixture.number(WITH_FAILED_ATTEMPTS).await? == 0,
            "{status}: an event's retry_count increased"
        );
        ensure!(fixture.count("FAILED").await? == 0, "{status}: an event became a dead letter");
        receiver.change(|rules| rules.always = None)?;
        fixture.until(PUBLISHED, 60, TIMEOUT).await?;
        let mut last: BTreeMap<String, Vec<u8>> = BTreeMap::new();
        for event in receiver.accepted()? {
            let (key, body) = (event.headers["outbox-aggregate-id"].clone(), event.body.unwrap_or_default());
            let before = last.insert(key, body.clone());
            ensure!(
                before.is_none_or(|before| (before.len(), before) < (body.len(), body)),
                "{status}: out of order"
            );
        }
        ensure!(relay.log().matches("sink unavailable").count() == 1, "{status}: {}", relay.log());
    }
    Ok(())
}

/// Hundreds of invalid events at the front of the queue become dead letters without blocking the valid ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundreds_of_bad_events_do_not_keep_the_good_ones_waiting() -> Result<()> {
    for (engine, status) in [(Engine::Postgres, 422), (Engine::Sqlite, 403)] {
        let receiver = Receiver::start("")?;
        let bad = |n| format!("bad{n}");
        let refuse = |rules: &mut Rules| {
            rules.failures = (0..600).map(|n| (bad(n), (status, BTreeMap::new()))).collect();
        };
        receiver.change(refuse)?;
        let extra = format!("max_retries = 1\n{QUICK_RETRY}");
        let mut fixture = Fixture::new(engine, relay_config(&receiver, "orders", &extra)).await?;
        fixture.enqueue((0..600).map(|n| order(&bad(n), n)).collect()).await?;
        fixture.enqueue((0..100).map(|n| order(&format!("good{n}"), n)).collect()).await?;
        let _relay = fixture.relay("relay")?;
        fixture.until(PUBLISHED, 100, TIMEOUT).await?;
        // Rejections after the last success look like an outage, so valid events have to keep arriving.
        let failed = "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' AND aggregate_id LIKE 'bad%'";
        let (began, mut valid_events) = (Instant::now(), 100);
        while let count @ ..600 = fixture.number(failed).await? {
            ensure!(began.elapsed() < TIMEOUT, "{engine:?}: only {count} events became dead letters");
            fixture.enqueue(vec![order("good", 0)]).await?;
            valid_events += 1;
            fixture.until(PUBLISHED, valid_events, TIMEOUT).await?;
        }
    }
    Ok(())
}

/// A ten-minute `Retry-After` for one event delays only that event, and not the other 1,999.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_after_for_one_event_delays_only_that_event() -> Result<()> {
    for (engine, status, position) in
        [(Engine::Sqlite, 429, 0), (Engine::Postgres, 408, 0), (Engine::Postgres, 425, 1999)]
    {
        let receiver = Receiver::start("")?;
        receiver.fail("limited", status, &[("retry-after", "600")])?;
        let mut fixture = Fixture::new(engine, relay_config(&receiver, "orders", "")).await?;
        let key = |n| if n == position { "limited".to_owned() } else { format!("k{n}") };
        fixture.enqueue((0..2000).map(|n| order(&key(n), n)).collect()).await?;
        let relay = fixture.relay("relay")?;
        fixture.until(PUBLISHED, 1999, TIMEOUT).await?;
        let waits = format!(
            "SELECT count(*) FROM outbox_tasks WHERE aggregate_id = 'limited' AND status = 'PENDING'
             AND last_error LIKE 'HTTP {status} %'"
        );
        fixture.until(&waits, 1, TIMEOUT).await?;
        ensure!(!relay.log().contains("sink unavailable"), "{}", relay.log());
        let tries = receiver.attempts()?.iter().filter(|attempt| attempt.status == status).count();
        ensure!(tries == 1, "{tries} requests were sent despite Retry-After");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_after_for_all_events_pauses_the_sink() -> Result<()> {
    const RETRY_AFTER_SECS: f64 = 3.0;
    const THROTTLED_REQUESTS: usize = 10;
    // With two connections, the first claim takes all events. Otherwise further batches could be claimed while the
    // failures are being classified, and each would send one more request.
    const CONCURRENCY: usize = 2;
    let receiver = Receiver::start(&format!("concurrency = {CONCURRENCY}"))?;
    for n in 0..20 {
        receiver.fail(&format!("k{n}"), 429, &[("retry-after", "3")])?;
    }
    let mut fixture = Fixture::new(Engine::Postgres, relay_config(&receiver, "orders", QUICK_RETRY)).await?;
    fixture.enqueue((0..20).map(|n| order(&format!("k{n}"), n)).collect()).await?;
    let mut relay = fixture.relay("relay")?;
    relay.wait_for_log("sink unavailable", TIMEOUT).await?;
    receiver.change(|rules| rules.failures.clear())?;
    fixture.until(PUBLISHED, 20, TIMEOUT).await?;
    ensure!(fixture.number(WITH_FAILED_ATTEMPTS).await? == 0, "an event's retry_count increased");
    let attempts = receiver.attempts()?;
    // The other connection can have a request in flight when the batch stops.
    let throttled = attempts.len() - 20;
    ensure!(
        (THROTTLED_REQUESTS..THROTTLED_REQUESTS + CONCURRENCY).contains(&throttled),
        "{throttled} requests were throttled"
    );
    let pause = attempts[throttled].seconds - attempts[THROTTLED_REQUESTS - 1].seconds;
    ensure!(
        attempts[throttled - 1].status == 429 && pause >= RETRY_AFTER_SECS,
        "the relay paused for only {pause} s"
    );
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signatures_follow_standard_webhooks_and_secrets_are_redacted() -> Result<()> {
    let secrets =
        ["whsec_aHVudGVyMmh1bnRlcjJodW50ZXIyaHVudGVyMg==", "whsec_c2Vjb25kc2Vjb25kc2Vjb25kc2Vjb25k"];
    let options = format!(
        "signing_secret = \"{}\"\nbearer_token = \"hunter2\"\nheaders = {{ x-api-key = \"hunter2\" }}",
        secrets.join(" ")
    );
    let receiver = Receiver::start(&options)?;
    // At first, the receiver only accepts a third secret, which the relay does not have.
    let unknown_secret = "whsec_dGhpcmR0aGlyZHRoaXJkdGhpcmR0aGlyZA==".to_owned();
    receiver.change(|rules| rules.secrets = vec![unknown_secret])?;
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&receiver, "orders", "")).await?;
    fixture.enqueue((0..20).map(|n| order(&format!("k{}", n % 4), n)).collect()).await?;
    let mut relay = fixture.relay("relay")?;
    relay.wait_for_log("HTTP 401", TIMEOUT).await?;
    ensure!(
        fixture.number(WITH_FAILED_ATTEMPTS).await? == 0 && fixture.count("FAILED").await? == 0,
        "a wrong secret must not increase retry_count"
    );
    receiver.change(|rules| rules.secrets = secrets.map(str::to_owned).to_vec())?;
    fixture.until(PUBLISHED, 20, TIMEOUT).await?;
    let accepted = receiver.accepted()?;
    ensure!(accepted.len() == 20, "{} arrived", accepted.len());
    let (authorization, key) = (&accepted[0].headers["authorization"], &accepted[0].headers["x-api-key"]);
    ensure!(authorization == "Bearer hunter2" && key == "hunter2", "{authorization}, {key}");
    let check = fixture.outbox(&["check"])?;
    ensure!(check.contains("responded to HEAD with 405") && check.contains("not encrypted"), "{check}");
    let shown = [fixture.outbox(&["config", "show"])?, check, relay.log()].concat();
    ensure!(!shown.contains("hunter2") && !shown.contains("whsec_"), "a secret is shown: {shown}");
    relay.terminate();
    ensure!(relay.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", relay.log());
    Ok(())
}

/// Receivers reject signatures with a skewed timestamp, so the relay signs with the database's time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_whose_clock_is_ten_minutes_off_signs_with_the_right_time() -> Result<()> {
    if fake_clock().is_none() {
        outbox_tests::skip("libfaketime is not installed");
        return Ok(());
    }
    let secret = format!("whsec_{}", "a".repeat(32));
    let receiver = Receiver::start(&format!("signing_secret = \"{secret}\""))?;
    receiver.change(|rules| rules.secrets = vec![secret])?;
    for offset_secs in [600, -600] {
        let mut fixture = Fixture::new(Engine::Postgres, relay_config(&receiver, "orders", "")).await?;
        fixture.enqueue((0..20).map(|n| order(&format!("k{}", n % 4), n)).collect()).await?;
        let relay = fixture.relay_with_clock("relay", offset_secs)?;
        fixture.until(PUBLISHED, 20, TIMEOUT).await.with_context(|| relay.log())?;
    }
    ensure!(receiver.attempts()?.iter().all(|attempt| attempt.status == 200), "a signature was rejected");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotated_secret_needs_no_restart() -> Result<()> {
    let directory = TempDir::new()?;
    let file = directory.path().join("secret");
    let secret = |letter: &str| format!("whsec_{}", letter.repeat(32));
    fs::write(&file, secret("a"))?;
    let receiver = Receiver::start(&format!("signing_secret_file = \"{}\"", file.display()))?;
    receiver.change(|rules| rules.secrets = vec![secret("a")])?;
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&receiver, "orders", QUICK_RETRY)).await?;
    let relay = fixture.relay("relay")?;
    fixture.enqueue(vec![order("k", 1)]).await?;
    fixture.until(PUBLISHED, 1, TIMEOUT).await?;
    fs::write(&file, secret("b"))?;
    receiver.change(|rules| rules.secrets = vec![secret("b")])?;
    fixture.enqueue(vec![order("k", 2)]).await?;
    fixture.until(PUBLISHED, 2, TIMEOUT).await.with_context(|| relay.log())?;
    ensure!(
        receiver.attempts()?.iter().all(|attempt| attempt.status < 300),
        "a request was signed with the old secret"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cloudevents_follow_the_http_binding() -> Result<()> {
    for (envelope, engine) in
        [("cloudevents-binary", Engine::Postgres), ("cloudevents-structured", Engine::Sqlite)]
    {
        let receiver = Receiver::start(&format!("envelope = \"{envelope}\""))?;
        let mut fixture = Fixture::new(engine, relay_config(&receiver, "orders", "")).await?;
        fixture.enqueue(vec![order("Zürich 7", 1).header("traceparent", "00-1-2-01")]).await?;
        fixture.outbox(&["run", "--once"])?;
        let accepted = receiver.accepted()?;
        ensure!(accepted.len() == 1, "{} arrived", accepted.len());
        let (headers, body) = (&accepted[0].headers, accepted[0].body.clone().unwrap_or_default());
        ensure!(headers["traceparent"] == "00-1-2-01", "{headers:?}");
        if envelope == "cloudevents-binary" {
            ensure!(headers["ce-specversion"] == "1.0" && headers["ce-type"] == "Changed", "{headers:?}");
            ensure!(headers["ce-subject"] == "Z%C3%BCrich%207", "{headers:?}");
            ensure!(headers["content-type"] == "application/json" && body == br#"{"n": 1}"#, "{headers:?}");
        } else {
            ensure!(headers["content-type"] == "application/cloudevents+json", "{headers:?}");
            let event: serde_json::Value = serde_json::from_slice(&body)?;
            ensure!(event["subject"] == "Zürich 7" && event["data"]["n"] == 1, "{event}");
        }
    }
    Ok(())
}

/// If a host name resolves to a private address, the relay logs a warning and does not connect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_resolves_to_a_private_address_is_rejected() -> Result<()> {
    let Some(name) = private_name() else {
        outbox_tests::skip("/etc/hosts has no loopback name other than localhost");
        return Ok(());
    };
    let receiver = Receiver::start("")?;
    let refused = format!(
        "[queues.default]\nsink = \"hook\"\n[sinks.hook]\ntype = \"http\"\nurl = \"http://{name}:{}/\"\n",
        receiver.port
    );
    let mut fixture = Fixture::new(Engine::Sqlite, refused).await?;
    fixture.enqueue(vec![order("a", 0)]).await?;
    let relay = fixture.relay("relay")?;
    let warning = relay.wait_for_log("allow_private_addresses", TIMEOUT).await?;
    ensure!(warning.contains("WARN") && warning.contains(&name), "{warning}");
    ensure!(
        fixture.number(WITH_FAILED_ATTEMPTS).await? == 0 && fixture.count("PENDING").await? <= 1,
        "an event's retry_count increased"
    );
    ensure!(fixture.count("FAILED").await? == 0, "an event became a dead letter");
    ensure!(receiver.attempts()?.is_empty(), "the relay connected to a private address");
    Ok(())
}

/// Returns a name from `/etc/hosts`, other than localhost, that resolves to a loopback address.
fn private_name() -> Option<String> {
    let hosts = fs::read_to_string("/etc/hosts").ok()?;
    let entries = hosts.lines().map(|line| line.split('#').next().unwrap_or_default().split_whitespace());
    let loopback = entries.filter_map(|mut words| {
        let address: std::net::IpAddr = words.next()?.parse().ok()?;
        address.is_loopback().then_some(words)
    });
    loopback.flatten().find(|name| !name.contains("localhost.") && *name != "localhost").map(str::to_owned)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_with_a_private_ca_and_a_client_certificate() -> Result<()> {
    let directory = TempDir::new()?;
    make_certificates(directory.path())?;
    let receiver = Receiver::start_in(directory, "")?;
    let url = format!("https://localhost:{}/events?key=hunter2", receiver.port);
    let sink = format!("type = \"http\"\nurl = \"{url}\"\nallow_private_addresses = true");
    tls::run(&receiver, &sink, receiver.directory.path()).await
}

/// Simulates a client certificate that expires while the relay is delivering events. One existing connection
/// still works. The receiver rejects new connections, but only after the relay has finished its side of the
/// TLS handshake.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_client_certificate_counts_no_attempts() -> Result<()> {
    let directory = TempDir::new()?;
    make_certificates(directory.path())?;
    fs::write(directory.path().join("first-is-welcome"), "")?;
    let receiver = Receiver::start_in(directory, "")?;
    receiver.change(|rules| rules.delay = 0.05)?;
    let sink = format!(
        "type = \"http\"\nurl = \"https://localhost:{}/\"\nallow_private_addresses = true\nca_file = \"{}\"",
        receiver.port,
        receiver.directory.path().join("ca.crt").display()
    );
    let config = format!(
        "[queues.default]\nsink = \"s\"\ndestination = \"orders\"\nmax_retries = 0\n[sinks.s]\n{sink}\n"
    );
    let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
    fixture.enqueue((0..100).map(|n| order(&format!("k{n}"), n)).collect()).await?;
    let relay = fixture.relay("relay")?;
    relay.wait_for_log("`cert_file`", TIMEOUT).await?;
    // Allow time for a mix of rejected connections and successful requests.
    tokio::time::sleep(Duration::from_secs(3)).await;
    fs::remove_file(receiver.directory.path().join("clients.pem"))?;
    fixture.until(PUBLISHED, 100, TIMEOUT).await.with_context(|| relay.log())?;
    ensure!(fixture.number(WITH_FAILED_ATTEMPTS).await? == 0, "{}", relay.log());
    Ok(())
}

/// Starts an HTTP CONNECT proxy and returns its port. The proxy sends each request line to `requests`.
async fn proxy(requests: tokio::sync::mpsc::UnboundedSender<String>) -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // The task ends when the tunnel is closed.
            tokio::spawn(tunnel(stream, requests.clone()));
        }
    });
    Ok(port)
}

async fn tunnel(mut client: TcpStream, requests: tokio::sync::mpsc::UnboundedSender<String>) -> Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        ensure!(client.read_buf(&mut head).await? > 0, "the client disconnected");
    }
    let head = String::from_utf8(head)?;
    let address = head.split(' ').nth(1).context("expected CONNECT HOST:PORT")?;
    requests.send(head.lines().next().unwrap_or_default().to_owned())?;
    let mut receiver = TcpStream::connect(address).await?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    tokio::io::copy_bidirectional(&mut client, &mut receiver).await?;
    Ok(())
}

/// The TLS session is between the relay and the receiver. The proxy only forwards bytes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_is_tunneled_through_a_proxy() -> Result<()> {
    let directory = TempDir::new()?;
    make_certificates(directory.path())?;
    let (sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let proxy = proxy(sender).await?;
    let files = directory.path().display().to_string();
    let receiver = Receiver::start_in(directory, "")?;
    let sink = format!(
        "type = \"http\"\nurl = \"https://localhost:{}/events\"\nallow_private_addresses = true\n\
         proxy = \"http://127.0.0.1:{proxy}\"\nca_file = \"{files}/ca.crt\"\n\
         cert_file = \"{files}/client.crt\"\nkey_file = \"{files}/client.key\"",
        receiver.port
    );
    let mut fixture =
        Fixture::new(Engine::Sqlite, relay_config(&receiver, "orders", "").replace(&receiver.sink(), &sink))
            .await?;
    fixture.enqueue((0..20).map(|n| order(&format!("k{}", n % 4), n)).collect()).await?;
    fixture.outbox(&["run", "--once"])?;
    ensure!(receiver.accepted()?.len() == 20, "some events were not delivered");
    let first = requests.recv().await.context("the proxy received no request")?;
    ensure!(first == format!("CONNECT localhost:{} HTTP/1.1", receiver.port), "{first}");
    Ok(())
}
