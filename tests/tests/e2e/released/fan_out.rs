//! Checks the fan-out copies and the endpoints in the saved databases after an upgrade.

use anyhow::{Context, Result};
use axum::Router;
use axum::http::HeaderMap;
use axum::routing::post;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::released::{LEASES_EXPIRED, LEASES_HELD};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::databases::upgraded_with;
use super::{check_sequences, databases_since};

/// Configures `source` to fan out to `targets`, of which `endpoint_queue` delivers to endpoints.
fn routes(source: &str, endpoint_queue: &str, targets: &str) -> String {
    format!(
        r#"
[queues.{source}]
fan_out = {{ {targets} }}
lease = "3h"
publish_timeout = "1h"

[queues.{endpoint_queue}]
sink = "customers"
lease = "9h"
publish_timeout = "3h"

[sinks.customers]
type = "http"
endpoints = true
allow_private_addresses = true
connect_timeout = "1h"
request_timeout = "1h"
"#
    )
}

/// A server that accepts every delivery. It stops with the test's runtime.
struct Receiver {
    webhook_ids: mpsc::UnboundedReceiver<String>,
}

impl Receiver {
    /// Starts the server, and gives all endpoints its URL.
    async fn start(fixture: &mut Fixture) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let (sender, webhook_ids) = mpsc::unbounded_channel();
        let record = async move |headers: HeaderMap| {
            let id = headers["webhook-id"].to_str().expect("an id is ASCII");
            sender.send(id.to_owned()).expect("the test is running");
        };
        tokio::spawn(axum::serve(listener, Router::new().route("/", post(record))).into_future());
        fixture.execute(&format!("UPDATE outbox_endpoints SET url = 'http://{address}/'")).await?;
        Ok(Self { webhook_ids })
    }

    /// Checks that exactly these event types have arrived since the last call, and those of each list in its order.
    async fn expect(&mut self, fixture: &mut Fixture, lists: &[&[&str]]) -> Result<()> {
        let mut received = Vec::new();
        while let Ok(id) = self.webhook_ids.try_recv() {
            let query = format!("SELECT event_type FROM outbox_deliveries WHERE id = '{id}'");
            received.push(fixture.texts(&query).await?.concat());
        }
        check_sequences(&received.iter().map(String::as_str).collect::<Vec<_>>(), lists)
    }
}

/// Waits until all source events are copied, and all their copies except the jobs are delivered.
async fn wait_for_deliveries(fixture: &mut Fixture) -> Result<()> {
    let undelivered = "SELECT count(*) FROM outbox_tasks
                       WHERE queue IN ('orders', 'archive', 'customers') AND status <> 'PUBLISHED'";
    fixture.until(undelivered, 0, HANG_TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_copies_are_delivered_and_a_replay_does_not_repeat_them() -> Result<()> {
    for (release, engine) in databases_since("5e9f2d13") {
        deliver_and_replay(release, engine).await.with_context(|| format!("{release}, {engine:?}"))?;
    }
    Ok(())
}

async fn deliver_and_replay(release: &str, engine: Engine) -> Result<()> {
    let directory = TempDir::new()?;
    let targets = r#"archive = true, customers = true, receipts = 'headers.tenant == "acme"'"#;
    let routes = routes("orders", "customers", targets);
    let mut fixture = upgraded_with(release, engine, &directory, LEASES_EXPIRED, &routes).await?;
    let mut receiver = Receiver::start(&mut fixture).await?;
    fixture.execute("UPDATE outbox_endpoints SET disabled_at = NULL").await?;
    fixture.outbox(&["failed", "retry", "--endpoint", "disabled"])?;
    fixture.outbox(&["resume", "archive"])?;
    let relay = fixture.relay("relay")?;
    wait_for_deliveries(&mut fixture).await.with_context(|| relay.log())?;

    receiver
        .expect(&mut fixture, &[&["copied-retrying", "copied-parked"], &["copied-dead"], &["not-copied"]])
        .await?;

    // The replay finds the stored copies only if it derives the same ids as the release did.
    let copies = "SELECT queue || ' ' || event_type FROM outbox_tasks
                  WHERE queue IN ('archive', 'customers', 'receipts') ORDER BY seq";
    let before = fixture.texts(copies).await?;
    assert_eq!(before.len(), 12, "{release}, {engine:?}: {before:?}");
    fixture.outbox(&["replay", "--queue", "orders"])?;
    wait_for_deliveries(&mut fixture).await.with_context(|| relay.log())?;
    assert_eq!(fixture.texts(copies).await?, before, "{release}, {engine:?}");
    fixture.check_invariants().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_line_waits_for_the_stored_pause_and_an_interrupted_backfill_can_be_repeated() -> Result<()> {
    for (release, engine) in databases_since("d180041f") {
        backfill_and_send_line(release, engine).await.with_context(|| format!("{release}, {engine:?}"))?;
    }
    Ok(())
}

async fn backfill_and_send_line(release: &str, engine: Engine) -> Result<()> {
    let directory = TempDir::new()?;
    let routes = routes("invoices", "partners", "partners = true");
    let mut fixture = upgraded_with(release, engine, &directory, LEASES_HELD, &routes).await?;
    let mut receiver = Receiver::start(&mut fixture).await?;
    // The new URL has cleared `failing_since`, which would end the pause.
    fixture.execute("UPDATE outbox_endpoints SET failing_since = created_at WHERE id = 'paused'").await?;
    fixture.outbox(&["replay", "--queue", "invoices", "--endpoint", "late"])?;

    let relay = fixture.relay("during-pause")?;
    // The resent delivery joins the two stored ones only if the relay derives the same line as the release did.
    let in_line = "SELECT count(*) FROM outbox_tasks
                   WHERE available_at IN (SELECT available_at FROM outbox_tasks WHERE event_type = 'line-1')";
    fixture.until(in_line, 3, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    let undelivered = "SELECT count(*) FROM outbox_tasks WHERE queue = 'partners' AND status <> 'PUBLISHED'";
    fixture.until(undelivered, 5, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    receiver.expect(&mut fixture, &[&["missed-1", "missed-2", "missed-3", "missed-4"]]).await?;
    drop(relay);
    fixture.wait_for_sessions_to_end().await?;

    // Let the `Retry-After` expire. `outbox retry` would empty the line itself, instead of leaving that to the relay.
    fixture.execute("UPDATE outbox_endpoints SET paused_until = created_at WHERE id = 'paused'").await?;
    fixture
        .execute(
            "UPDATE outbox_tasks SET available_at = created_at WHERE queue = 'partners' AND retry_count > 0",
        )
        .await?;
    let relay = fixture.relay("after-pause")?;
    fixture.until(undelivered, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    receiver
        .expect(&mut fixture, &[&["line-1", "behind-line"], &["line-2"], &["line-throttled"], &["resent"]])
        .await?;
    fixture.check_invariants().await
}
