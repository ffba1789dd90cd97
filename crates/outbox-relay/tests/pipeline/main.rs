//! Tests the pipeline in-process, with a SQLite database and a scripted sink.

mod embedding;
mod faults;
mod fixture;
mod limits;
mod sweeps;

use std::collections::HashMap;
use std::time::Duration;

use fixture::{Fixture, TIMEOUT};
use outbox_sinks::scripted::Reply;
use tokio_util::sync::CancellationToken;

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_delivers_every_row_once_and_in_order() {
    let mut fixture = Fixture::new(|_| Reply::Ack).await;
    fixture.settings("default").batch = 7;
    for round in 0..40 {
        for key in ["a", "b", "c"] {
            fixture.insert("default", key, &round.to_string()).await;
        }
    }
    let drained = fixture.relay().run_once(CancellationToken::new()).await.unwrap();
    assert!(drained.is_complete());
    let mut next: HashMap<String, u32> = HashMap::new();
    for delivery in fixture.controller.delivered() {
        let expected = next.entry(delivery.aggregate_id.clone()).or_default();
        assert_eq!(delivery.body().unwrap(), expected.to_string().as_bytes());
        *expected += 1;
    }
    assert_eq!(next.values().sum::<u32>(), 120);
    assert_eq!(fixture.count("status = 'PUBLISHED' AND receipt = 'scripted'").await, 120);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_inserted_while_the_relay_is_idle_is_delivered() {
    let fixture = Fixture::new(|_| Reply::Ack).await;
    let (shutdown, run) = fixture.start();
    for seq in 1..=3 {
        fixture.insert("default", "a", "1").await;
        assert!(fixture.controller.wait_for(TIMEOUT, |recorded| recorded.len() == seq).await);
    }
    shutdown.cancel();
    run.await.unwrap().unwrap();
    assert_eq!(fixture.count("status = 'PUBLISHED'").await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_in_flight_is_settled_at_shutdown() {
    let fixture = Fixture::new(|_| Reply::Hold).await;
    fixture.insert("default", "a", "1").await;
    let (shutdown, run) = fixture.start();
    assert!(fixture.controller.wait_for(TIMEOUT, |recorded| recorded.len() == 1).await);
    shutdown.cancel();
    assert_eq!(fixture.controller.answer_held(|_| Some(Reply::Ack)), 1);
    run.await.unwrap().unwrap();
    assert_eq!(fixture.count("status = 'PUBLISHED'").await, 1);
    assert_eq!(fixture.claims().await, 0);
}

/// Enqueues an event for each of `keys`, and stops the relay after `sends` sends. The key `slow` gets no response.
///
/// The relay reserves a quarter of the grace period for the settle, and at most 2 seconds. A stall can use that up,
/// so a late shutdown is repeated with the largest reserve. A relay that keeps waiting for the sink is always late.
async fn shut_down_during_a_send(keys: &[&str], sends: usize) -> Fixture {
    for grace in [2, 8, 8] {
        let mut fixture =
            Fixture::new(|delivery| if delivery.aggregate_id == "slow" { Reply::Hold } else { Reply::Ack })
                .await;
        fixture.grace = Duration::from_secs(grace);
        for key in keys {
            fixture.insert("default", key, "1").await;
        }
        let (shutdown, run) = fixture.start();
        assert!(fixture.controller.wait_for(TIMEOUT, |recorded| recorded.len() == sends).await);
        shutdown.cancel();
        let Err(error) = run.await.unwrap() else { return fixture };
        assert!(error.to_string().contains("did not stop within the grace period"), "{error:#}");
    }
    panic!("every shutdown exceeded the grace period");
}

#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_events_are_requeued_at_shutdown() {
    let fixture = shut_down_during_a_send(&["slow", "slow"], 1).await;
    assert_eq!(fixture.count("status = 'PENDING' AND retry_count = 0 AND lost_count = 0").await, 2);
    assert_eq!(fixture.claims().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_events_are_not_requeued_at_shutdown() {
    let fixture = shut_down_during_a_send(&["a", "slow", "b", "a", "slow"], 4).await;
    assert_eq!(fixture.count("status = 'PUBLISHED' AND aggregate_id <> 'slow'").await, 3);
    assert_eq!(fixture.count("status = 'PENDING' AND aggregate_id = 'slow'").await, 2);
    assert_eq!(fixture.claims().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_skips_a_paused_queue() {
    let fixture = Fixture::new(|_| Reply::Ack).await;
    fixture.insert("default", "a", "1").await;
    fixture.store.register_queues(&["default"]).await.unwrap();
    fixture.store.set_paused("default", true).await.unwrap();
    assert!(fixture.relay().run_once(CancellationToken::new()).await.unwrap().is_complete());
    assert_eq!(fixture.controller.arrived(), 0);
    fixture.store.set_paused("default", false).await.unwrap();
    fixture.relay().run_once(CancellationToken::new()).await.unwrap();
    assert_eq!(fixture.controller.arrived(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn health_reports_liveness_and_readiness() {
    let fixture = Fixture::new(|_| Reply::Ack).await;
    let relay = fixture.relay();
    let health = relay.health();
    assert!(!health.snapshot().is_ready(), "not checked yet");
    let shutdown = CancellationToken::new();
    let run = tokio::spawn(relay.run(shutdown.clone()));
    fixture::until("ready", async || health.snapshot().is_ready()).await;
    let snapshot = health.snapshot();
    assert!(snapshot.is_live());
    assert_eq!(snapshot.loops.keys().collect::<Vec<_>>(), ["monitor", "queue default", "signs", "sweeper"]);
    // A slow database must not fail the liveness check.
    let longest_call = fixture.store.longest_call().as_secs();
    assert!(snapshot.loops.values().all(|one| one.allowance_seconds >= longest_call), "{snapshot:?}");
    shutdown.cancel();
    run.await.unwrap().unwrap();
}
