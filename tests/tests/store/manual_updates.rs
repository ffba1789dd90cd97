//! What people do to events in SQL, with no more words than they need: it works as if they had used the commands.

use outbox_store::contract::{Relay, insert, row};
use outbox_store::{OnFailed, Published, QueuePolicy, Verdict};
use outbox_tests::harness::{SqlHarness, each_engine};

/// A relay that has seen all there is, and a newer event that was delivered: it looks beyond the older ones.
async fn relay(h: &dyn SqlHarness, on_failed: OnFailed) -> Relay {
    Relay::with(h, |policy| (policy.on_failed, policy.published) = (on_failed, Published::Keep)).await
}

async fn deliver_one_more(h: &dyn SqlHarness, relay: &mut Relay) {
    insert(h, &[row("Z", "Z")]).await;
    assert_eq!(relay.drain().await, ["Z"]);
    relay.expect_nothing().await;
}

fn failed() -> Verdict {
    Verdict::Failed { error: "refused".into() }
}

#[tokio::test]
async fn what_is_set_to_pending_goes_out_again() {
    for h in each_engine().await {
        let h = h.as_ref();
        for on_failed in [OnFailed::Block, OnFailed::Skip] {
            let mut relay = relay(h, on_failed).await;
            insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
            let claim = relay.rows().await;
            relay.settle_all(&claim, failed()).await;
            relay.drain().await;
            deliver_one_more(h, &mut relay).await;
            h.sql("UPDATE outbox_tasks SET status = 'PENDING' WHERE status = 'FAILED'").await;
            let mut delivered = relay.drain().await;
            assert!(
                delivered.iter().position(|one| one == "A1") < delivered.iter().position(|one| one == "A2")
            );
            delivered.sort();
            assert_eq!(delivered, ["A1", "A2", "B1"], "{on_failed:?}");
            // Delivered ones too.
            h.sql("UPDATE outbox_tasks SET status = 'PENDING' WHERE event_type IN ('A1', 'B1')").await;
            assert_eq!(relay.drain().await, ["A1", "B1"], "{on_failed:?}");
            assert_eq!(h.blocks().await, []);
            h.sql("DELETE FROM outbox_tasks").await;
        }
    }
}

/// Some take the columns of the state along.
#[tokio::test]
async fn a_state_that_was_cleared_by_hand_does_no_harm() {
    const CLEARED: &str = "UPDATE outbox_tasks SET status = 'PENDING', settled_at = NULL, failed_at = NULL,
        claim_token = NULL, retry_count = 0 WHERE event_type <> 'Z'";
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = relay(h, OnFailed::Skip).await;
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let claim = relay.rows().await;
        relay.settle(&claim, &[failed(), outbox_store::contract::published()]).await;
        deliver_one_more(h, &mut relay).await;
        h.sql(CLEARED).await;
        assert_eq!(relay.drain().await, ["A1", "B1"]);
    }
}

/// As when a queue's name was misspelt: the events wait there, some behind others of their key.
#[tokio::test]
async fn what_is_moved_to_another_queue_goes_out_there() {
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = relay(h, OnFailed::Skip).await;
        let elsewhere = Relay::with(h, |policy| "ordres".clone_into(&mut policy.name));
        let mut elsewhere = elsewhere.await;
        insert(h, &[row("A", "A1").queue("ordres"), row("A", "A2").queue("ordres")]).await;
        let claim = elsewhere.rows().await;
        elsewhere.settle_all(&claim, outbox_store::contract::retry()).await;
        insert(h, &[row("A", "A3").queue("ordres"), row("B", "B1").queue("ordres")]).await;
        elsewhere.expect(&["B1"]).await;
        deliver_one_more(h, &mut relay).await;
        h.sql("UPDATE outbox_tasks SET queue = 'default' WHERE queue = 'ordres' AND status = 'PENDING'")
            .await;
        assert_eq!(relay.drain().await, ["A1", "A2", "A3"]);
    }
}

#[tokio::test]
async fn more_than_one_claim_takes_keep_their_order() {
    const LABELS: [&str; 5] = ["A1", "A2", "A3", "A4", "A5"];
    for h in each_engine().await {
        let h = h.as_ref();
        let small = |policy: &mut QueuePolicy| (policy.batch, policy.published) = (2, Published::Keep);
        let mut relay = Relay::with(h, small).await;
        insert(h, &LABELS.map(|label| row("A", label))).await;
        assert_eq!(relay.drain().await, LABELS);
        deliver_one_more(h, &mut relay).await;
        h.sql("UPDATE outbox_tasks SET status = 'PENDING' WHERE event_type <> 'Z'").await;
        assert_eq!(relay.drain().await, LABELS);
    }
}
