//! Tests the pipeline in-process, with a SQLite database and a scripted sink.

mod embedding;
mod faults;
mod fixture;
mod limits;
mod slow_sends;
mod sweeps;

use std::collections::HashMap;

use fixture::{Fixture, SHUTDOWN_GRACE, TIMEOUT, pass};
use outbox_sinks::scripted::Reply;
use tokio::time::timeout;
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

/// Stops the relay while it sends an event that gets no response. The sink has acknowledged `acknowledged` earlier
/// events of the same key, and one more event waits behind it.
async fn shut_down_during_a_send(acknowledged: i64) -> Fixture {
    let fixture =
        Fixture::new(move |delivery| if delivery.seq > acknowledged { Reply::Hold } else { Reply::Ack })
            .await;
    for _ in 0..acknowledged + 2 {
        fixture.insert("default", "a", "1").await;
    }
    let (shutdown, run) = fixture.start();
    fixture::until("the send", async || fixture.controller.held() == 1).await;
    shutdown.cancel();
    // The last quarter of the grace period is reserved for the settle.
    pass(SHUTDOWN_GRACE * 3 / 4).await;
    timeout(TIMEOUT, run).await.expect("the relay still waits for the sink").unwrap().unwrap();
    fixture
}

#[tokio::test]
async fn unacknowledged_events_are_requeued_at_shutdown() {
    let fixture = shut_down_during_a_send(0).await;
    assert_eq!(fixture.count("status = 'PENDING' AND retry_count = 0 AND lost_count = 0").await, 2);
    assert_eq!(fixture.claims().await, 0);
}

#[tokio::test]
async fn acknowledged_events_are_not_requeued_at_shutdown() {
    let fixture = shut_down_during_a_send(3).await;
    assert_eq!(fixture.count("status = 'PUBLISHED' AND seq <= 3").await, 3);
    assert_eq!(fixture.count("status = 'PENDING'").await, 2);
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
