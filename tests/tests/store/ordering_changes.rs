//! Tests that turning `ordering` off and on again does not reorder the events that were not claimed in between.

use std::time::Duration;

use outbox_store::{Claimed, OnFailed, Ordering, Verdict};
use outbox_tests::contract::{Relay, StoreExt, When, insert, labels, retry, row};
use outbox_tests::harness::SqlHarness;
use sqlx::{Connection, PgConnection, raw_sql};

use crate::engines::{on_each_engine, on_each_postgres};

/// Returns an ordered relay that has settled `A1` with `verdict` and parked `A2` to `A5`, and an unordered relay.
/// Both claim one event at a time. `A6` is new.
async fn relays_with_backlog(h: &dyn SqlHarness, verdict: Verdict) -> (Relay, Relay) {
    let mut ordered = Relay::with(h, |policy| (policy.batch, policy.on_failed) = (1, OnFailed::Block)).await;
    insert(h, &["A1", "A2", "A3", "A4", "A5"].map(|label| row("A", label))).await;
    let claim = ordered.expect(&["A1"]).await;
    ordered.settle_all(&claim, verdict).await;
    ordered.expect_empty().await;
    insert(h, &[row("A", "A6")]).await;
    (ordered, Relay::with(h, |policy| (policy.batch, policy.ordering) = (1, Ordering::None)).await)
}

#[tokio::test]
async fn a_paused_queue_keeps_its_blocked_keys_and_their_order() {
    on_each_engine(async |h| {
        let (mut ordered, mut unordered) =
            relays_with_backlog(h, Verdict::Failed { error: "400".into() }).await;
        ordered.store.set_paused("default", true).await.unwrap();
        assert!(matches!(unordered.claim().await, Claimed::Paused));
        assert!(matches!(ordered.claim().await, Claimed::Paused));
        ordered.store.set_paused("default", false).await.unwrap();

        ordered.expect_empty().await;
        ordered.store.retry_failed(&outbox_store::Selection::All).await.unwrap();
        assert_eq!(ordered.drain().await, ["A1", "A2", "A3", "A4", "A5", "A6"]);
    })
    .await;
}

#[tokio::test]
async fn the_events_that_an_unordered_relay_left_are_delivered_in_order() {
    on_each_engine(async |h| {
        let (mut ordered, mut unordered) = relays_with_backlog(h, retry()).await;
        let claim = unordered.rows().await;
        unordered.publish(&claim).await;

        ordered.expect_empty().await;
        h.make_due(&[]).await;
        let mut left = vec!["A1", "A2", "A3", "A4", "A5", "A6"];
        left.retain(|label| labels(&claim.events) != [*label]);
        assert_eq!(ordered.drain().await, left);
    })
    .await;
}

#[tokio::test]
async fn a_backlog_stays_in_order_if_its_blocking_event_was_delivered_without_ordering() {
    on_each_engine(async |h| {
        let (mut ordered, mut unordered) = relays_with_backlog(h, retry()).await;
        h.make_due(&[]).await;
        let claim = unordered.expect(&["A1"]).await;
        unordered.publish(&claim).await;

        assert_eq!(ordered.drain().await, ["A2", "A3", "A4", "A5", "A6"]);
    })
    .await;
}

/// Inserts retries for the keys 0 to 4100, which is more than two steps of a change read.
async fn insert_many_retries(h: &dyn SqlHarness) {
    let [first] = insert(h, &[row("0", "retry")]).await[..] else { unreachable!() };
    h.park(first, When::In(Duration::from_hours(1)), Some("failed")).await;
    h.sql(
        "WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 4100)
             INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at, last_error)
             SELECT aggregate_type, CAST(n AS text), available_at, last_error FROM numbers, outbox_tasks",
    )
    .await;
}

/// Each key's later event must wait for its retry, even if another relay continues the change.
#[tokio::test]
async fn nothing_is_claimed_until_the_keys_of_all_retries_are_blocked() {
    on_each_engine(async |h| {
        Relay::with(h, |policy| policy.ordering = Ordering::None).await.expect_empty().await;
        insert_many_retries(h).await;
        let keys = ["0", "1999", "2000", "2001", "4100"];
        insert(h, &keys.map(|key| row(key, "later"))).await;
        insert(h, &[row("other", "other")]).await;

        assert!(matches!(Relay::new(h, 500).await.try_claim().await, Ok(Claimed::Busy)));
        assert_eq!(Relay::new(h, 500).await.drain().await, ["other"]);
        let mut unordered = Relay::with(h, |policy| policy.ordering = Ordering::None).await;
        assert_eq!(unordered.drain().await, keys.map(|_| "later"));
    })
    .await;
}

#[tokio::test]
async fn a_failure_that_is_settled_after_ordering_was_turned_off_blocks_no_key() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1")]).await;
        let mut ordered = Relay::new(h, 1).await;
        let in_flight = ordered.expect(&["A1"]).await;
        Relay::with(h, |policy| policy.ordering = Ordering::None).await.expect_held().await;
        ordered.settle_all(&in_flight, retry()).await;
        assert!(h.blocks().await.is_empty());

        insert(h, &[row("A", "A2")]).await;
        ordered.expect_empty().await;
    })
    .await;
}

#[tokio::test]
async fn two_relays_that_disagree_about_the_ordering_both_make_progress() {
    on_each_engine(async |h| {
        insert_many_retries(h).await;
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let unordered = Relay::with(h, |policy| (policy.batch, policy.ordering) = (1, Ordering::None)).await;
        let mut relays = [(Relay::new(h, 1).await, 0), (unordered, 0)];
        for _ in 0..8 {
            for (relay, delivered) in &mut relays {
                if let Claimed::Rows(claim) = relay.try_claim().await.unwrap() {
                    relay.publish(&claim).await;
                    *delivered += 1;
                }
            }
        }
        assert_eq!(relays.map(|(_, delivered)| delivered), [1, 1]);
    })
    .await;
}

#[tokio::test]
async fn a_manual_retry_that_commits_after_ordering_was_turned_off_is_delivered() {
    on_each_postgres(async |h| {
        insert(h, &[row("A", "A1")]).await;
        Relay::new(h, 1).await.drain().await;
        let mut operator = PgConnection::connect(h.url()).await.unwrap();
        raw_sql("BEGIN; UPDATE outbox_tasks SET status = 'PENDING'").execute(&mut operator).await.unwrap();
        let mut unordered = Relay::with(h, |policy| policy.ordering = Ordering::None).await;
        unordered.expect_empty().await;
        raw_sql("COMMIT").execute(&mut operator).await.unwrap();
        // A new claimer starts with a safety scan.
        unordered.crash();
        assert_eq!(unordered.drain().await, ["A1"]);
    })
    .await;
}
