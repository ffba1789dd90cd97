//! Tests that an operator's retry ends the pause that a receiver has requested with `Retry-After`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::on_both_engines;

use super::receiver::{Receiver, Response};
use super::{PUBLISHED, events_for, fixture};

const IN_FLIGHT: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PROCESSING'";
const SNOOZED: &str = "SELECT count(*) FROM outbox_tasks WHERE status = 'PENDING' AND held_since IS NOT NULL";
const PAUSED_RELAYS: &str =
    "SELECT count(*) FROM outbox_relays WHERE CAST(report AS text) LIKE '%pause_seconds%'";

/// Starts a receiver that requests a pause until the returned flag is set.
async fn throttling() -> Result<(Receiver, Arc<AtomicBool>)> {
    let has_quota = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_quota);
    let receiver = Receiver::start(move |_| match flag.load(Ordering::SeqCst) {
        true => Response::Status(200),
        false => Response::RetryLater(429),
    });
    Ok((receiver.await?, has_quota))
}

/// Creates enough events for an outage, each with its own key.
fn backlog(prefix: &str) -> Vec<NewEvent> {
    (0..50).map(|n| NewEvent::new("Order", format!("{prefix}{n}"))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_ends_the_pause_of_a_sink_on_every_relay() -> Result<()> {
    on_both_engines(async |engine| {
        let (receiver, has_quota) = throttling().await?;
        let mut fixture = fixture(engine, &receiver, "[queues.empty]\nsink = \"hook\"", "").await?;
        let mut relays = Vec::new();
        for (name, count) in [("first", 1), ("second", 2)] {
            fixture.enqueue(backlog(name)).await?;
            relays.push(fixture.relay(name)?);
            fixture.until(PAUSED_RELAYS, count, HANG_TIMEOUT).await?;
        }
        fixture.until(IN_FLIGHT, 0, HANG_TIMEOUT).await?;
        let before = receiver.count(|_| true);
        fixture.enqueue(backlog("new")).await?;
        let mut why = fixture.start(&["why", "--format", "json"])?;
        why.wait(HANG_TIMEOUT)?;
        let why = why.log();
        ensure!(why.contains("next request until") && why.contains("retry --queue default"), "{why}");
        ensure!(receiver.count(|_| true) == before, "the pause ended without a retry");

        // This retry changes no row, and the receiver requests another pause.
        fixture.outbox(&["retry", "--queue", "empty"])?;
        for relay in &relays {
            relay.wait_for_log("pause ended", HANG_TIMEOUT).await?;
        }
        fixture.until(SNOOZED, 150, HANG_TIMEOUT).await?;
        let probes = receiver.count(|_| true) - before;
        ensure!((1..=4).contains(&probes), "{probes} requests");

        has_quota.store(true, Ordering::SeqCst);
        fixture.outbox(&["retry", "--queue", "default"])?;
        fixture.until(PUBLISHED, 150, HANG_TIMEOUT).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_of_one_event_ends_the_pause_of_its_destination() -> Result<()> {
    on_both_engines(async |engine| {
        let (receiver, has_quota) = throttling().await?;
        let mut fixture = fixture(engine, &receiver, "", "").await?;
        fixture.enqueue(events_for("limited", 50)).await?;
        let _relay = fixture.relay("relay")?;
        fixture.until(SNOOZED, 50, HANG_TIMEOUT).await?;
        has_quota.store(true, Ordering::SeqCst);
        let ids = fixture.texts("SELECT CAST(id AS text) FROM outbox_tasks").await?;
        fixture.outbox(&["retry", "--id", &ids[0]])?;
        fixture.until(PUBLISHED, 1, HANG_TIMEOUT).await
    })
    .await
}
