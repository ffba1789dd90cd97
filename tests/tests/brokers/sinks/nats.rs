//! Tests the NATS sink against a real server.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use outbox_schema::NewEvent;
use outbox_tests::brokers::nats::Nats;
use outbox_tests::certificates::make_certificates;
use outbox_tests::diagnosis::wait_for_authentication_failure;
use outbox_tests::fixture::{Engine, Fixture};
use serde_json::{Value, json};
use tempfile::TempDir;
use uuid::Uuid;

use super::{Broker, Received, consume, fidelity, missing, outage, rejected, relay_config, tls};

const TIMEOUT: Duration = Duration::from_secs(60);
const PUBLISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";

/// `SEED` and `NKEY` are a user key pair in the format of `nk -gen user`.
const SEED: &str = "SUANQDPB2RUOE4ETUA26CNX7FUKE5ZZKFCQIIW63OX225F2CO7UEXTM7ZY";
const NKEY: &str = "UAMMBNV2EYR65NYZZ7IAK5SIR5ODNTTERJOBOF4KJLMWI45YOXOSWULM";

struct Server {
    nats: Nats,
    /// Extra settings for `[sinks.broker]`.
    options: &'static str,
}

impl Server {
    fn start(settings: &str) -> Result<Self> {
        Ok(Self { nats: Nats::start(settings)?, options: "" })
    }
}

#[async_trait]
impl Broker for Server {
    fn sink(&self) -> String {
        format!("type = \"nats\"\nurl = \"nats://127.0.0.1:{}\"\n{}\n", self.nats.port(), self.options)
    }

    async fn create(&self, destination: &str) -> Result<()> {
        self.nats.create_stream(destination, Value::Null)
    }

    async fn consume(&self, destination: &str) -> Result<Vec<Received>> {
        consume("jetstream.py", &[&self.nats.port().to_string(), destination]).await
    }

    async fn kill(&self) -> Result<()> {
        self.nats.kill()
    }

    async fn restart(&self) -> Result<()> {
        self.nats.restart()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_arrive_unchanged_on_sqlite() -> Result<()> {
    let limits = fidelity::Limits { tombstone_is_empty: true };
    fidelity::run(&Server::start("")?, Engine::Sqlite, limits).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_loses_no_events_and_counts_no_attempts_on_sqlite() -> Result<()> {
    outage::run(&Server::start("")?, Engine::Sqlite).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_wait_for_a_missing_stream_on_postgres() -> Result<()> {
    missing::run(&Server::start("")?, Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_passes_a_rejected_one_of_its_key() -> Result<()> {
    let server = Server::start("")?;
    server.nats.create_stream("small", json!({"max_msg_size": 1000}))?;
    rejected::run(&server, "small", rejected::event(2000)).await
}

/// The server also allows plaintext on the same port, for the test's admin client and the consumer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_with_a_private_ca_and_a_client_certificate() -> Result<()> {
    let files = TempDir::new()?;
    make_certificates(files.path())?;
    let file = |name: &str| files.path().join(name).display().to_string();
    let (ca, cert, key) = (file("ca.crt"), file("server.crt"), file("server.key"));
    let server = Server::start(&format!(
        "tls {{ ca_file: \"{ca}\", cert_file: \"{cert}\", key_file: \"{key}\", verify: true }}\nallow_non_tls: true"
    ))?;
    let sink = format!("type = \"nats\"\nurl = \"tls://localhost:{}\"", server.nats.port());
    tls::run_with_hostname_error(&server, &sink, files.path(), "is not valid for").await
}

/// Anonymous clients cannot publish to `orders`, so a delivery proves that the relay used its credentials.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credentials_are_used_and_authentication_failures_are_reported() -> Result<()> {
    let server = Server::start(&format!(
        "no_auth_user: guest
         authorization {{ users: [
           {{ user: guest, password: x, permissions: {{ publish: {{ deny: orders }} }} }}
           {{ user: me, password: \"p@ss\" }}
           {{ nkey: {NKEY} }} ] }}"
    ))?;
    server.create("orders").await?;
    let directory = TempDir::new()?;
    let seed = directory.path().join("seed");
    fs::write(&seed, format!("{SEED}\n"))?;
    let url = |login: &str| format!("url = \"nats://{login}127.0.0.1:{}\"", server.nats.port());
    let by_nkey = format!("{}\ncredentials_file = \"{}\"", url(""), seed.display());
    let relay_config = |login: &str| {
        format!(
            "[queues.default]\nsink = \"broker\"\ndestination = \"orders\"\n[sinks.broker]\ntype = \"nats\"\n{login}\n"
        )
    };
    for login in [url("me:p%40ss@"), by_nkey.clone()] {
        let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&login)).await?;
        fixture.insert("a", 1).await?;
        fixture.outbox(&["run", "--once"])?;
        ensure!(fixture.number(PUBLISHED).await? == 1, "{login}");
    }
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&url("me:hunter2@"))).await?;
    let output = fixture.outbox(&["check"]).err().context("`outbox check` should have failed")?.to_string();
    ensure!(
        output.contains("authentication failed: check the credentials in `url`")
            && !output.contains("hunter2"),
        "{output}"
    );
    fixture.insert("a", 1).await?;
    let relay = fixture.relay("relay")?;
    wait_for_authentication_failure(&fixture).await.with_context(|| relay.log())
}

fn event(key: &str, n: i64) -> NewEvent {
    NewEvent::new("Order", key).json_text(format!("{{\"n\": {n}}}"))
}

/// Only invalid events become dead letters. The cases are a line break in a header, a header that controls
/// the server (`Nats-Rollup`), an invalid subject, and a message that exceeds the server's or the stream's
/// size limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_invalid_events_become_dead_letters() -> Result<()> {
    let server = Server::start("max_payload: 65536")?;
    server.create("orders").await?;
    server.nats.create_stream("small", json!({"max_msg_size": 1000}))?;
    let mut fixture =
        Fixture::new(Engine::Sqlite, relay_config(&server, "orders", "on_failed = \"skip\"")).await?;
    let bytes = |length| NewEvent::new("Order", "bytes").bytes(vec![7; length]);
    let poison = [
        (event("c", 0).header("Nats-Rollup", "all"), "header `Nats-Rollup`"),
        (event("d", 0).destination("orders created"), "white space"),
        (event("e", 0).destination("orders.*"), "without wildcards"),
        (bytes(70_000), "Payload size limit of 65536"),
        (bytes(2000).destination("small"), "message size exceeds maximum allowed"),
    ];
    let mut events: Vec<NewEvent> = (0..100).map(|n| event(&format!("good{}", n % 7), n)).collect();
    let mut causes: Vec<(Uuid, &str)> = Vec::new();
    for (n, (poisoned, cause)) in poison.into_iter().enumerate() {
        let id = Uuid::now_v7();
        causes.push((id, cause));
        events.insert(10 * n + 5, poisoned.id(id));
    }
    fixture.enqueue(events).await?;
    // `NewEvent` validation rejects these headers, so insert them with plain SQL.
    for (key, header, cause) in [("a", "a\\r\\nb", "header `tenant`"), ("b", "a\\nb", "line break")] {
        let id = Uuid::now_v7();
        causes.push((id, cause));
        fixture
            .execute(&format!(
                "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id, payload, headers)
                 VALUES ('{id}', 'Order', '{key}', '{{}}', '{{\"tenant\": \"{header}\"}}')"
            ))
            .await?;
    }
    let relay = fixture.relay("relay")?;
    fixture
        .until("SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL", 0, TIMEOUT)
        .await
        .with_context(|| relay.log())?;
    ensure!(
        fixture.count("PUBLISHED").await? == 100 && fixture.count("FAILED").await? == causes.len() as i64
    );
    for (id, cause) in causes {
        let row = format!(
            "SELECT count(*) FROM outbox_tasks WHERE id = '{id}' AND status = 'FAILED' AND last_error LIKE '%{cause}%'"
        );
        ensure!(fixture.number(&row).await? == 1, "{cause}: {}", relay.log());
    }
    ensure!(server.consume("orders").await?.len() == 100);
    Ok(())
}

/// Events for a forbidden subject or a full stream stay pending. Other events are still delivered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_for_a_forbidden_subject_or_a_full_stream_stay_pending() -> Result<()> {
    let users = "authorization { users: [
        { user: admin, password: admin }
        { user: relay, password: hunter2, permissions: { publish: { deny: [\"closed\"] } } }
    ] }\nno_auth_user: admin";
    let mut server = Server::start(users)?;
    server.options = "username = \"relay\"\npassword = \"hunter2\"";
    for name in ["orders", "closed"] {
        server.create(name).await?;
    }
    server.nats.create_stream("full", json!({"max_msgs": 1, "discard": "new"}))?;
    let retry = "retry = { initial = \"200ms\", factor = 2.0, max = \"1s\", jitter = 0.2 }\npublish_timeout = \"10s\"";
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders", retry)).await?;
    let events = (0..30).flat_map(|n| {
        let key = format!("{}", n % 3);
        [
            event(&format!("good{key}"), n),
            event("closed", n).destination("closed"),
            event("full", n).destination("full"),
        ]
    });
    fixture.enqueue(events.collect()).await?;
    let relay = fixture.relay("relay")?;
    fixture.until(PUBLISHED, 31, TIMEOUT).await.with_context(|| relay.log())?;
    fixture.until("SELECT count(*) FROM outbox_blocked_keys", 2, TIMEOUT).await?;
    for cause in ["may not publish to subject `closed`", "maximum messages exceeded"] {
        let held = format!(
            "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND last_error LIKE '%{cause}%'"
        );
        fixture.until(&held, 1, TIMEOUT).await.with_context(|| relay.log())?;
    }
    let failed_or_retried = "SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED' OR retry_count > 0";
    ensure!(fixture.number(failed_or_retried).await? == 0, "{}", relay.log());
    Ok(())
}

/// A `no_ack` stream stores messages without acknowledging them. Events for that stream must wait without
/// delaying other events. Retries must not store duplicates in the stream.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_no_ack_stream_is_reported() -> Result<()> {
    let mut server = Server::start("")?;
    server.options = "ack_timeout = \"200ms\"";
    server.create("orders").await?;
    // Use a short duplicate window (100 ms), so that deduplication cannot hide repeated sends.
    server.nats.create_stream("mute", json!({"no_ack": true, "duplicate_window": 100_000_000}))?;
    let retry = "retry = { initial = \"200ms\", factor = 1.0, max = \"200ms\", jitter = 0.0 }";
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders", retry)).await?;
    fixture.enqueue(vec![event("mute", 0).destination("mute")]).await?;
    let relay = fixture.relay("relay")?;
    let named = "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND last_error LIKE '%no_ack%'";
    fixture.until(named, 1, TIMEOUT).await.with_context(|| relay.log())?;
    // Each iteration gives the relay another opportunity to retry the waiting event.
    for n in 1..=10 {
        fixture.enqueue(vec![event("good", n)]).await?;
        fixture.until(PUBLISHED, n, TIMEOUT).await.with_context(|| relay.log())?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let stored = server.nats.stream_info("mute")?["state"]["messages"].clone();
    ensure!(stored == json!(1), "the message was stored {stored} times");
    let output = fixture.outbox(&["check"]).unwrap_or_else(|error| format!("{error:#}"));
    ensure!(output.contains("no_ack"), "{output}");
    // On a busy machine, the other events can miss the short `ack_timeout` and use attempts.
    let retried = "SELECT count(*) FROM outbox_tasks WHERE destination = 'mute' AND retry_count > 0";
    ensure!(fixture.number(retried).await? == 0);

    server.nats.edit_stream("mute", json!({"no_ack": false}))?;
    fixture.until(PUBLISHED, 11, TIMEOUT).await.with_context(|| relay.log())
}

/// In `orders-*`, the `*` is not a whole token, so NATS matches it literally.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_created_stream_with_mismatched_subjects_is_reported() -> Result<()> {
    let mut server = Server::start("")?;
    server.options = "create = true\nstream = \"ORDERS\"\nsubjects = \"orders-*\"";
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders-created", "")).await?;
    fixture.enqueue(vec![event("a", 0)]).await?;
    let relay = fixture.relay("relay")?;
    let line = relay.wait_for_log("a wildcard must be a whole token", TIMEOUT).await?;
    ensure!(line.contains("orders-created") && line.contains("ORDERS"), "{line}");
    Ok(())
}

/// `create = true` creates the stream with the configured subjects.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_create_option_creates_a_missing_stream() -> Result<()> {
    let mut server = Server::start("")?;
    server.options = "create = true\nstream = \"ORDERS\"\nsubjects = \"orders.>, returns\"\nmax_age = \"1h\"";
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders.created", "")).await?;
    // Many events are published concurrently while the stream does not exist. All of them must be delivered
    // once the stream is created.
    fixture.enqueue((0..300).map(|n| event(&format!("k{n}"), n)).collect()).await?;
    fixture.outbox(&["run", "--once"])?;
    ensure!(fixture.count("PUBLISHED").await? == 300, "{} are PUBLISHED", fixture.count("PUBLISHED").await?);
    ensure!(server.consume("ORDERS").await?.len() == 300);
    let info = server.nats.stream_info("ORDERS")?;
    ensure!(info["config"]["subjects"] == json!(["orders.>", "returns"]), "{info}");
    ensure!(info["config"]["max_age"] == json!(3_600_000_000_000_u64), "{info}");
    Ok(())
}

/// The server stops responding but keeps its connections open. At the deadline, the relay must stop sending
/// the batch. The timeout must not count toward `max_retries`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_sent_after_the_deadline() -> Result<()> {
    let server = Server::start("")?;
    server.create("orders").await?;
    let queue = "lease = \"6s\"\npublish_timeout = \"2s\"\nbatch = 2000";
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders", queue)).await?;
    let relay = fixture.relay("relay")?;
    fixture.insert("first", 1).await?;
    fixture.until(PUBLISHED, 1, TIMEOUT).await.with_context(|| relay.log())?;

    server.nats.pause()?;
    // Send more data than the socket buffers can hold, so that most of the batch is still in the relay at the
    // deadline.
    let body = "x".repeat(20_000);
    let events = (0..600).map(|n| event(&format!("k{n}"), n).json_text(format!("{{\"pad\": \"{body}\"}}")));
    fixture.enqueue(events.collect()).await?;
    relay.wait_for_log("sink unavailable", TIMEOUT).await?;
    fixture.execute("UPDATE outbox_queues SET paused = 1").await?;
    fixture.until("SELECT count(*) FROM outbox_claims", 0, TIMEOUT).await?;
    server.nats.resume()?;
    // Messages that were already in the socket buffers may arrive. Messages that were still in the relay must
    // not.
    let stored = stable_message_count(&server.nats).await?;
    ensure!(stored < 600, "all {stored} messages were sent after the deadline");
    fixture.execute("UPDATE outbox_queues SET paused = 0").await?;
    fixture.until(PUBLISHED, 601, TIMEOUT).await.with_context(|| relay.log())?;
    let retried =
        "SELECT count(*) FROM outbox_tasks WHERE retry_count > 0 OR lost_count > 0 OR status = 'FAILED'";
    ensure!(fixture.number(retried).await? == 0, "an event's retry_count increased");
    // The stream deduplicates by message id.
    ensure!(server.consume("orders").await?.len() == 601);
    Ok(())
}

/// Waits until the stream's message count stops changing, and returns it.
async fn stable_message_count(nats: &Nats) -> Result<u64> {
    let count = || nats.stream_info("orders").map(|info| info["state"]["messages"].as_u64().unwrap_or(0));
    let (mut last, mut same) = (count()?, 0);
    while same < 10 {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let now = count()?;
        same = if now == last { same + 1 } else { 0 };
        last = now;
    }
    Ok(last)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_server_status_and_errors() -> Result<()> {
    let server = Server::start("authorization { user: relay, password: hunter2 }")?;
    let check = |sink: String| async move {
        let queue = "[queues.default]\nsink = \"broker\"\ndestination = \"orders\"";
        let fixture = Fixture::new(Engine::Sqlite, format!("{queue}\n[sinks.broker]\n{sink}\n")).await?;
        anyhow::Ok(fixture.outbox(&["check"]).unwrap_or_else(|error| format!("{error:#}")))
    };
    let output = check(server.sink()).await?;
    ensure!(output.contains("FAIL") && output.contains("authorization violation"), "{output}");
    let output = check(server.sink() + "username = \"relay\"\npassword = \"hunter2\"").await?;
    ensure!(output.contains("JetStream with 0 streams") && !output.contains("hunter2"), "{output}");
    ensure!(output.contains("FAIL") && output.contains("no stream captures subject `orders`"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_is_not_dropped_as_a_duplicate() -> Result<()> {
    let server = Server::start("")?;
    server.create("orders").await?;
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders", "")).await?;
    fixture.insert("1", 3).await?;
    fixture.outbox(&["run", "--once"])?;
    for expected in [6, 9] {
        fixture.outbox(&["replay", "--all"])?;
        fixture.outbox(&["run", "--once"])?;
        assert_eq!(stable_message_count(&server.nats).await?, expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_of_two_databases_with_one_id_are_both_stored_or_the_loss_is_reported() -> Result<()> {
    let server = Server::start("")?;
    server.create("orders").await?;
    for (name, is_discarded) in [(None, false), (None, true), (Some("a"), false), (Some("b"), false)] {
        let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders", "")).await?;
        fixture.environment.extend(name.map(|name: &str| ("OUTBOX_STORE__NAME", name.to_owned())));
        fixture.enqueue(vec![NewEvent::new("Order", "1").id(uuid::Uuid::from_u128(1))]).await?;
        let log = fixture.outbox(&["run", "--once"])?;
        ensure!(log.contains("give each its own store.name") == is_discarded, "{name:?}: {log}");
    }
    let messages = server.consume("orders").await?;
    let stores = messages.iter().map(|message| message.headers.get("outbox-store").map(String::as_str));
    ensure!(stores.eq([None, Some("a"), Some("b")]), "{messages:?}");
    Ok(())
}
