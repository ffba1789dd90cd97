//! Tests that simple SQL updates of `status` or `queue` have the same effect as the operator commands.

use outbox_store::{OnFailed, Published, QueuePolicy, Verdict};
use outbox_tests::contract::{Relay, insert, row};
use outbox_tests::harness::{SqlHarness, each_engine};

/// Returns a relay that keeps published events, so that tests can requeue them.
async fn relay(h: &dyn SqlHarness, on_failed: OnFailed) -> Relay {
    Relay::with(h, |policy| (policy.on_failed, policy.published) = (on_failed, Published::Keep)).await
}

/// Delivers a new event, which moves the relay's scan cursor past all older rows.
async fn advance_cursor(h: &dyn SqlHarness, relay: &mut Relay) {
    insert(h, &[row("Z", "Z")]).await;
    assert_eq!(relay.drain().await, ["Z"]);
    relay.expect_nothing().await;
}

fn failed() -> Verdict {
    Verdict::Failed { error: "refused".into() }
}

#[tokio::test]
async fn events_set_to_pending_are_delivered_again() {
    for h in each_engine().await {
        let h = h.as_ref();
        for on_failed in [OnFailed::Block, OnFailed::Skip] {
            let mut relay = relay(h, on_failed).await;
            insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
            let claim = relay.rows().await;
            relay.settle_all(&claim, failed()).await;
            relay.drain().await;
            advance_cursor(h, &mut relay).await;
            h.sql("UPDATE outbox_tasks SET status = 'PENDING' WHERE status = 'FAILED'").await;
            let mut delivered = relay.drain().await;
            assert!(
                delivered.iter().position(|label| label == "A1")
                    < delivered.iter().position(|label| label == "A2")
            );
            delivered.sort();
            assert_eq!(delivered, ["A1", "A2", "B1"], "{on_failed:?}");
            // Published events can be requeued in the same way.
            h.sql("UPDATE outbox_tasks SET status = 'PENDING' WHERE event_type IN ('A1', 'B1')").await;
            assert_eq!(relay.drain().await, ["A1", "B1"], "{on_failed:?}");
            assert_eq!(h.blocks().await, []);
            h.sql("DELETE FROM outbox_tasks").await;
        }
    }
}

/// When operators reset `status` with SQL, they may also reset columns such as `settled_at` and
/// `retry_count`.
#[tokio::test]
async fn resetting_bookkeeping_columns_is_harmless() {
    const RESET_COLUMNS: &str =
        "UPDATE outbox_tasks SET status = 'PENDING', settled_at = NULL, failed_at = NULL,
        claim_token = NULL, retry_count = 0 WHERE event_type <> 'Z'";
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = relay(h, OnFailed::Skip).await;
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let claim = relay.rows().await;
        relay.settle(&claim, &[failed(), outbox_tests::contract::published()]).await;
        advance_cursor(h, &mut relay).await;
        h.sql(RESET_COLUMNS).await;
        assert_eq!(relay.drain().await, ["A1", "B1"]);
    }
}

/// Simulates fixing a misspelt queue name. Some of the moved events are waiting behind a blocking event.
#[tokio::test]
async fn moved_events_are_delivered_from_the_new_queue() {
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = relay(h, OnFailed::Skip).await;
        let other_relay = Relay::with(h, |policy| "ordres".clone_into(&mut policy.name));
        let mut other_relay = other_relay.await;
        insert(h, &[row("A", "A1").queue("ordres"), row("A", "A2").queue("ordres")]).await;
        let claim = other_relay.rows().await;
        other_relay.settle_all(&claim, outbox_tests::contract::retry()).await;
        insert(h, &[row("A", "A3").queue("ordres"), row("B", "B1").queue("ordres")]).await;
        other_relay.expect(&["B1"]).await;
        advance_cursor(h, &mut relay).await;
        h.sql("UPDATE outbox_tasks SET queue = 'default' WHERE queue = 'ordres' AND status = 'PENDING'")
            .await;
        assert_eq!(relay.drain().await, ["A1", "A2", "A3"]);
    }
}

#[tokio::test]
async fn requeued_events_keep_their_order_across_claims() {
    const LABELS: [&str; 5] = ["A1", "A2", "A3", "A4", "A5"];
    for h in each_engine().await {
        let h = h.as_ref();
        let small = |policy: &mut QueuePolicy| (policy.batch, policy.published) = (2, Published::Keep);
        let mut relay = Relay::with(h, small).await;
        insert(h, &LABELS.map(|label| row("A", label))).await;
        assert_eq!(relay.drain().await, LABELS);
        advance_cursor(h, &mut relay).await;
        h.sql("UPDATE outbox_tasks SET status = 'PENDING' WHERE event_type <> 'Z'").await;
        assert_eq!(relay.drain().await, LABELS);
    }
}
