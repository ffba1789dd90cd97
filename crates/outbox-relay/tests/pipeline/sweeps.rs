//! Tests claim recovery and retention in a running relay.

use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::scripted::Reply;
use outbox_store::{ClaimLimits, Claimed, QueuePolicy};
use outbox_sweeper::{Sweeper, SweeperSettings};
use tokio_util::sync::CancellationToken;

use crate::fixture::{Fixture, until};

/// Simulates a crashed relay by claiming all events and never settling them.
async fn claim_and_die(fixture: &Fixture, lease: Duration) {
    fixture.store.register_queues(&["default"]).await.unwrap();
    let policy = QueuePolicy { lease, ..QueuePolicy::named("default") };
    let limits = ClaimLimits::of(&policy);
    let claimed = fixture.store.claimer(Arc::new(policy)).claim(limits).await.unwrap().claimed;
    assert!(matches!(claimed, Claimed::Rows(_)), "{claimed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_a_relay_that_died_are_delivered() {
    let fixture = Fixture::new(|_| Reply::Ack).await;
    fixture.insert("default", "a", "1").await;
    fixture.insert("default", "b", "1").await;
    claim_and_die(&fixture, Duration::from_millis(1)).await;
    let (shutdown, run) = fixture.start();
    fixture.until_count("status = 'PUBLISHED' AND lost_count = 1 AND retry_count = 0", 2).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    assert_eq!(fixture.claims().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poison_message_becomes_a_dead_letter() {
    let mut fixture = Fixture::new(|_| Reply::Ack).await;
    fixture.settings("default").max_retries = 0;
    fixture.insert("default", "a", "1").await;
    claim_and_die(&fixture, Duration::from_millis(1)).await;
    let (shutdown, run) = fixture.start();
    fixture.until_count("status = 'FAILED' AND last_error = 'Max retries exceeded without ACK'", 1).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    assert_eq!(fixture.controller.arrived(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sweeper_ignores_an_unexpired_claim() {
    let fixture = Fixture::new(|_| Reply::Ack).await;
    fixture.insert("default", "a", "1").await;
    claim_and_die(&fixture, Duration::from_secs(3600)).await;
    fixture.insert("default", "b", "1").await;
    let (shutdown, run) = fixture.start();
    fixture.until_count("status = 'PUBLISHED'", 1).await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
    assert_eq!(
        (fixture.claims().await, fixture.count("aggregate_id = 'a' AND status = 'PROCESSING'").await),
        (1, 1)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_deletes_delivered_events() {
    let mut fixture = Fixture::new(|_| Reply::Ack).await;
    fixture.settings("default").keep_for = Duration::ZERO;
    fixture.insert("default", "a", "1").await;
    let (shutdown, run) = fixture.start();
    until("delivered and purged", async || {
        fixture.controller.arrived() == 1 && fixture.count("true").await == 0
    })
    .await;
    shutdown.cancel();
    run.await.unwrap().unwrap();
}

/// A relay that has only job queues runs such a sweeper, and `/livez` depends on its progress.
#[tokio::test(flavor = "multi_thread")]
async fn a_sweeper_without_queues_reports_progress() {
    let fixture = Fixture::new(|_| Reply::Ack).await;
    let settings = SweeperSettings { checkpoint: None, ..SweeperSettings::default() };
    let stop = CancellationToken::new();
    let run =
        Sweeper::new(fixture.store.clone(), Vec::new(), settings).run(stop.clone(), move || stop.cancel());
    tokio::time::timeout(Duration::from_secs(60), run).await.expect("no progress was reported");
}
