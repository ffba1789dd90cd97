//! Checks the fan-out copies and the endpoints in the databases of 5e9f2d13 after an upgrade.

use anyhow::{Context, Result};
use axum::Router;
use axum::http::HeaderMap;
use axum::routing::post;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::ENGINES;
use super::databases::{LEASES_EXPIRED, id_where, upgraded_with};

const ROUTES: &str = r#"
[queues.orders]
fan_out = { archive = true, customers = true, receipts = 'headers.tenant == "acme"' }
lease = "3h"
publish_timeout = "1h"

[queues.customers]
sink = "customers"
lease = "9h"
publish_timeout = "3h"

[sinks.customers]
type = "http"
endpoints = true
allow_private_addresses = true
connect_timeout = "1h"
request_timeout = "1h"
"#;

/// Waits until all source events are copied, and all their copies except the jobs are delivered.
async fn wait_for_deliveries(fixture: &mut Fixture) -> Result<()> {
    let undelivered = "SELECT count(*) FROM outbox_tasks
                       WHERE queue IN ('orders', 'archive', 'customers') AND status <> 'PUBLISHED'";
    fixture.until(undelivered, 0, HANG_TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_copies_are_delivered_and_a_replay_does_not_repeat_them() -> Result<()> {
    for engine in ENGINES {
        deliver_and_replay(engine).await.with_context(|| format!("{engine:?}"))?;
    }
    Ok(())
}

async fn deliver_and_replay(engine: Engine) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let (sender, mut webhook_ids) = mpsc::unbounded_channel();
    let record = async move |headers: HeaderMap| {
        let id = headers["webhook-id"].to_str().expect("an id is ASCII");
        sender.send(id.to_owned()).expect("the test is running");
    };
    let receiver = tokio::spawn(axum::serve(listener, Router::new().route("/", post(record))).into_future());

    let directory = TempDir::new()?;
    let mut fixture = upgraded_with("5e9f2d13", engine, &directory, LEASES_EXPIRED, ROUTES).await?;
    fixture
        .execute(&format!("UPDATE outbox_endpoints SET url = 'http://{address}/', disabled_at = NULL"))
        .await?;
    fixture.outbox(&["failed", "retry", "--endpoint", "disabled"])?;
    fixture.outbox(&["resume", "archive"])?;
    let relay = fixture.relay("relay")?;
    wait_for_deliveries(&mut fixture).await.with_context(|| relay.log())?;

    let received: Vec<String> = std::iter::from_fn(|| webhook_ids.try_recv().ok()).collect();
    let mut positions = Vec::new();
    for name in ["copied-retrying", "copied-parked", "copied-dead", "not-copied"] {
        let id = id_where(&mut fixture, &format!("queue = 'customers' AND event_type = '{name}'")).await?;
        let position = received.iter().position(|other| *other == id);
        positions.push(position.with_context(|| format!("no endpoint has received {name}"))?);
    }
    assert_eq!(received.len(), positions.len(), "{engine:?}: {received:?}");
    assert!(positions[0] < positions[1], "{engine:?}: the parked delivery overtook the retry");

    // The replay finds the stored copies only if it derives the same ids as the release did.
    let copies = "SELECT queue || ' ' || event_type FROM outbox_tasks
                  WHERE queue IN ('archive', 'customers', 'receipts') ORDER BY seq";
    let before = fixture.texts(copies).await?;
    assert_eq!(before.len(), 12, "{engine:?}: {before:?}");
    fixture.outbox(&["replay", "--queue", "orders"])?;
    wait_for_deliveries(&mut fixture).await.with_context(|| relay.log())?;
    assert_eq!(fixture.texts(copies).await?, before, "{engine:?}");
    receiver.abort();
    fixture.check_invariants().await
}
