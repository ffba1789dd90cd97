//! Checks which events wait for `claim_interval`, with an interval that outlasts the test.

use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::scripted::Reply;
use outbox_tests::HANG_TIMEOUT;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::fixture::{Fixture, on_each_postgres_queue, on_each_queue};
use super::observed_store::{LONG_INTERVAL, Observer, Phase};

const BACKLOG: &str = "b c d e f g h i j";

/// Starts a relay, and waits until it has delivered these events without waiting for its interval.
async fn deliver_at_once(f: &mut Fixture<'_>, labels: &str) -> Arc<Observer> {
    f.claim_interval = Some(LONG_INTERVAL);
    let relay = f.start_idle_relay().await;
    f.insert(labels).await;
    f.until_published(labels).await;
    relay
}

/// Starts a relay, and begins its interval with the event `a`.
async fn begin_interval(f: &mut Fixture<'_>) -> Arc<Observer> {
    let relay = deliver_at_once(f, "a").await;
    f.until("the interval begins", async || relay.activity().phase == Phase::InLongInterval).await;
    relay
}

#[tokio::test]
async fn the_first_event_goes_at_once_and_later_ones_are_claimed_together() {
    on_each_queue(async |f| {
        let relay = begin_interval(f).await;
        for label in ["b", "c", "d"] {
            f.insert(label).await;
            f.until_asleep().await;
        }
        relay.interval_end.cancel();
        f.until_published("b c d").await;
        let batches = relay.activity().batches.clone();
        assert_eq!(batches, ["a", "b c d"], "{}", f.describe());
    })
    .await;
}

#[tokio::test]
async fn a_backlog_does_not_wait() {
    for limits in [(1, 1 << 20), (4, 1 << 20), (500, 1)] {
        on_each_queue(async |f| {
            (f.policy.batch, f.policy.batch_bytes) = limits;
            deliver_at_once(f, BACKLOG).await;
        })
        .await;
    }
}

#[tokio::test]
async fn a_backlog_that_arrives_during_the_interval_does_not_wait() {
    on_each_queue(async |f| {
        f.policy.batch = 8;
        begin_interval(f).await;
        f.insert(BACKLOG).await;
        f.until_published(BACKLOG).await;
    })
    .await;
}

#[tokio::test]
async fn the_next_events_of_a_key_do_not_wait() {
    // Even with the larger batch, the first claim takes only 20 events of one key.
    let labels = Vec::from_iter((0..25).map(|number| format!("a{number}"))).join(" ");
    for batch in [4, 500] {
        on_each_queue(async |f| {
            f.policy.batch = batch;
            deliver_at_once(f, &labels).await;
        })
        .await;
    }
}

#[tokio::test]
async fn the_follower_of_a_skipped_dead_letter_does_not_wait() {
    on_each_queue(async |f| {
        f.policy.on_failed = outbox_store::OnFailed::Skip;
        f.claim_interval = Some(LONG_INTERVAL);
        f.reply_once("a1", Reply::Reject("too large".to_owned()));
        f.start_idle_relay().await;
        f.insert("a1 a2").await;
        f.until_published("a2").await;
    })
    .await;
}

#[tokio::test]
async fn a_shutdown_does_not_wait_and_a_second_relay_takes_the_waiting_event() {
    on_each_queue(async |f| {
        begin_interval(f).await;
        f.start_idle_relay().await;
        f.insert("b").await;
        f.stop_first_relay().await;
        f.until_published("b").await;
    })
    .await;
}

#[tokio::test]
async fn a_drain_does_not_wait() {
    on_each_queue(async |f| {
        f.claim_interval = Some(LONG_INTERVAL);
        f.insert("a").await;
        let relay = f.builder(Arc::default()).await.build().expect("build");
        let drain = timeout(HANG_TIMEOUT, relay.run_once(CancellationToken::new()));
        drain.await.expect("the drain does not end").expect("drain");
        f.until_published("a").await;
    })
    .await;
}

#[tokio::test]
async fn the_builder_rejects_a_long_interval_and_an_unknown_queue() {
    on_each_postgres_queue(async |f| {
        for (queue, seconds, hint) in [("default", 11, "0s to 10s"), ("other", 1, "not defined")] {
            let builder = f.builder(Arc::default()).await.claim_interval(queue, Duration::from_secs(seconds));
            let error = builder.build().err().expect("an error");
            assert!(error.contains(queue) && error.contains(hint), "{error}");
        }
    })
    .await;
}
