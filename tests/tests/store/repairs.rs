//! Tests manual changes in situations that the model test does not cover: open transactions, rows left by
//! older releases, unordered queues and retention.

use std::time::Duration;

use outbox_store::{OnFailed, Ordering, Verdict};
use outbox_tests::contract::{Harness, Relay, StoreExt, When, insert, labels, retry, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness, each_engine};
use outbox_tests::postgres::shared;
use sqlx::{Connection, PgConnection, raw_sql};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// Inserts one event labelled `old` for each of the keys `1` to `count`.
async fn insert_backlog(h: &dyn SqlHarness, queue: &str, count: u32) {
    h.sql(&format!(
        "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type)
         WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count})
         SELECT '{queue}', 'Order', CAST(i AS TEXT), 'old' FROM n"
    ))
    .await;
}

#[tokio::test]
async fn a_moved_backlog_delays_only_its_own_keys() {
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = Relay::new(h, 100).await;
        relay.expect_nothing().await;
        // After a move, claims must rebuild the ordering state of each affected key. Move more keys than one
        // PostgreSQL claim can rebuild.
        insert_backlog(h, "ordres", 2500).await;
        insert(h, &[row("A", "A1").queue("ordres")]).await;
        h.sql("UPDATE outbox_tasks SET queue = 'default'").await;
        insert(h, &[row("A", "A2"), row("Z", "other key")]).await;
        let claim = relay.rows().await;
        assert!(labels(&claim.events).contains(&"other key"));
        assert_eq!(
            relay.store.stats().await.expect("stats")[0].blocked_keys,
            0,
            "moved keys should not be reported as blocked"
        );
        relay.publish(&claim).await;
        let mut rest = relay.drain().await;
        assert_eq!(claim.events.len() + rest.len(), 2503);
        rest.retain(|label| label != "old");
        assert_eq!(rest, ["A1", "A2"]);
        assert_eq!(h.blocks().await, []);
    }
}

#[tokio::test]
async fn a_moved_event_waits_for_a_predecessor_beyond_the_claim_window() {
    for h in each_engine().await {
        let h = h.as_ref();
        insert(h, &[row("A", "A0").queue("ordres")]).await;
        insert(h, &(0..140).map(|_| row("busy", "old")).collect::<Vec<_>>()).await;
        insert(h, &[row("A", "A1"), row("A", "A2").queue("ordres"), row("A", "A3")]).await;
        let mut relay = Relay::new(h, 2).await;
        let claim = relay.rows().await;
        h.sql("UPDATE outbox_tasks SET queue = 'default' WHERE queue = 'ordres'").await;
        assert_eq!(relay.drain().await, ["A0"]);
        relay.publish(&claim).await;
        let mut delivered = relay.drain().await;
        delivered.retain(|label| label != "old");
        assert_eq!(delivered, ["A1", "A2", "A3"]);
    }
}

#[tokio::test]
async fn an_uncommitted_update_preserves_order_without_blocking_other_keys() {
    for isolation in ["BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ"] {
        let h = PostgresHarness::new(shared()).await;
        let mut relay = Relay::new(&h, 10).await;
        insert(&h, &[row("A", "A1")]).await;
        assert_eq!(relay.drain().await, ["A1"]);
        let mut shell = PgConnection::connect(h.url()).await.expect("connect");
        for sql in [isolation, "UPDATE outbox_tasks SET status = 'PENDING'"] {
            raw_sql(sql).execute(&mut shell).await.expect("update");
        }
        for label in ["B1", "B2", "B3"] {
            insert(&h, &[row("B", label)]).await;
            assert_eq!(relay.drain().await, [label]);
        }
        raw_sql("COMMIT").execute(&mut shell).await.expect("commit");
        insert(&h, &[row("A", "A2")]).await;
        assert_eq!(relay.drain().await, ["A1", "A2"]);
    }
}

#[tokio::test]
async fn events_enter_an_unordered_queue_before_and_after_its_first_claim() {
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = Relay::with(h, |policy| (policy.ordering, policy.batch) = (Ordering::None, 4)).await;
        insert_backlog(h, "ordres", 30).await;
        for change in ["queue = 'default'", "status = 'PENDING'"] {
            h.sql(&format!("UPDATE outbox_tasks SET {change}")).await;
            // Drain twice, because the first claim may only make the parked rows available, without returning
            // any.
            assert_eq!(relay.drain().await.len() + relay.drain().await.len(), 30, "{change}");
            assert_eq!(h.blocks().await, []);
        }
    }
}

/// In the data of 0.1.0, a requeued event can be due without a row in `outbox_blocked_keys`.
#[tokio::test]
async fn events_requeued_by_an_older_release_are_delivered_in_order() {
    for h in each_engine().await {
        let h = h.as_ref();
        let seqs = insert(h, &["A1", "A2", "A3", "A4"].map(|label| row("A", label))).await;
        for (seq, seconds) in seqs[..3].iter().zip(1..) {
            h.park(*seq, When::Ago(Duration::from_secs(seconds)), Some("put back by an operator")).await;
        }
        assert_eq!(Relay::new(h, 1).await.drain().await, ["A1", "A2", "A3", "A4"]);
    }
}

#[tokio::test]
async fn retention_deletes_no_undelivered_event() {
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = Relay::with(h, |policy| policy.failed_keep_for = Some(Duration::ZERO)).await;
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let claim = relay.rows().await;
        relay
            .settle(
                &claim,
                &[Verdict::Failed { error: "rejected".into() }, Verdict::Published { receipt: None }],
            )
            .await;
        h.age(YEAR).await;
        // Create undelivered rows that have `settled_at` set. This needs an INSERT, because a trigger clears
        // the column on UPDATE.
        for status in ["PENDING", "PROCESSING"] {
            h.sql(&format!(
                "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, status, settled_at, failed_at)
                 SELECT aggregate_type, aggregate_id, '{status}', settled_at, failed_at FROM outbox_tasks WHERE seq <= 2"
            ))
            .await;
        }
        h.sql("UPDATE outbox_tasks SET status = 'PENDING' WHERE seq <= 2").await;
        assert_eq!(relay.store.purge(&relay.policy, 100).await.expect("purge"), 0);
        assert_eq!(h.rows().await.len(), 6);
    }
}

#[tokio::test]
async fn a_missing_settled_at_is_repaired_without_stopping_the_queue() {
    for h in each_engine().await {
        let h = h.as_ref();
        h.sql(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, status)
             VALUES ('Order', 'A', 'FAILED'), ('Order', 'B', 'PUBLISHED')",
        )
        .await;
        insert(h, &[row("C", "C1")]).await;
        let mut relay = Relay::new(h, 1).await;
        assert_eq!(relay.drain().await, ["C1"]);
        assert_eq!(h.violations().await.len(), 2);
        relay.store.recover_orphans(&relay.policy).await.expect("recover");
        h.assert_invariants().await;
        assert_eq!(relay.store.stats().await.expect("stats")[0].failed, 1);
    }
}

#[tokio::test]
async fn a_moved_dead_letter_blocks_its_key_with_its_error() {
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = Relay::with(h, |policy| policy.on_failed = OnFailed::Block).await;
        insert(h, &[row("A", "A1").queue("ordres"), row("A", "A2")]).await;
        h.sql(
            "UPDATE outbox_tasks SET queue = 'default', status = 'FAILED', last_error = 'bad' WHERE seq = 1",
        )
        .await;
        relay.expect_nothing().await;
        let blocked = relay.store.admin().blocked_keys(10).await.expect("blocked keys");
        assert_eq!(blocked.iter().map(|key| key.reason.as_deref()).collect::<Vec<_>>(), [Some("bad")]);
    }
}

#[tokio::test]
async fn a_corrected_key_unblocks_the_old_one() {
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = Relay::new(h, 1).await;
        insert(h, &["A1", "A2", "A3"].map(|label| row("A", label))).await;
        let claim = relay.rows().await;
        relay.settle_all(&claim, retry()).await;
        relay.expect_nothing().await;
        h.sql("UPDATE outbox_tasks SET aggregate_id = 'B' WHERE event_type <> 'A2'").await;
        assert_eq!(relay.drain().await.len(), 3);
    }
}

#[tokio::test]
async fn the_invariant_checker_reports_damaged_tables() {
    for h in each_engine().await {
        insert(h.as_ref(), &[row("A", "A1").when(When::Parked)]).await;
        h.put_block("B", 7, false).await;
        let expected = [
            "row 1: parked without a block that covers it",
            "key B: blocked, but the blocking event is neither unsettled nor a dead letter",
        ];
        assert_eq!(h.violations().await, expected);
    }
}

#[tokio::test]
async fn events_moved_behind_a_backlog_do_not_starve_a_retried_key() {
    for h in each_engine().await {
        let h = h.as_ref();
        insert(h, &[row("A", "A1"), row("A", "A2")]).await;
        insert_backlog(h, "default", 200).await;
        insert(h, &(0..10).map(|n| row(&format!("moved{n}"), "old").queue("ordres")).collect::<Vec<_>>())
            .await;
        h.sql("UPDATE outbox_tasks SET queue = 'default'").await;
        let mut relay = Relay::new(h, 1).await;
        let claim = relay.expect(&["A1"]).await;
        relay.settle_all(&claim, retry()).await;
        h.make_due(&[]).await;
        let position = relay.drain().await.iter().position(|label| label == "A2").expect("A2");
        assert!(position < 10, "A2 waited for {position} events");
    }
}

#[tokio::test]
async fn a_retry_time_set_in_sql_is_kept() {
    for h in each_engine().await {
        let h = h.as_ref();
        let mut relay = Relay::new(h, 1).await;
        insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1").when(When::In(YEAR))]).await;
        let claim = relay.rows().await;
        relay.settle_all(&claim, Verdict::Failed { error: "rejected".into() }).await;
        let later = "(SELECT available_at FROM outbox_tasks WHERE seq = 3)";
        h.sql(&format!("UPDATE outbox_tasks SET status = 'PENDING', available_at = {later} WHERE seq = 1"))
            .await;
        relay.expect_nothing().await;
        h.make_due(&[1]).await;
        assert_eq!(relay.drain().await, ["A1", "A2"]);
    }
}

#[tokio::test]
async fn a_blocking_event_of_a_dead_relay_can_be_settled_in_sql() {
    for status in ["FAILED", "PUBLISHED"] {
        for h in each_engine().await {
            let h = h.as_ref();
            let mut relay = Relay::skipping(h, 1).await;
            insert(h, &[row("A", "A1"), row("A", "A2")]).await;
            let claim = relay.rows().await;
            relay.settle_all(&claim, retry()).await;
            h.make_due(&[]).await;
            relay.expect(&["A1"]).await;
            h.sql(&format!(
                "UPDATE outbox_tasks SET status = '{status}', settled_at = created_at WHERE seq = 1"
            ))
            .await;
            assert_eq!(h.rows().await[0].failed, status == "FAILED");
            assert_eq!(relay.drain().await, ["A2"]);
        }
    }
}

#[tokio::test]
async fn ordering_enabled_during_a_pause_applies_to_requeued_events() {
    for h in each_engine().await {
        let h = h.as_ref();
        insert(h, &[row("A", "A1"), row("A", "A2")]).await;
        Relay::with(h, |policy| policy.ordering = Ordering::None).await.drain().await;
        let mut relay = Relay::new(h, 1).await;
        h.sql("UPDATE outbox_queues SET paused = true").await;
        relay.expect_nothing().await;
        for seq in [2, 1] {
            h.sql(&format!("UPDATE outbox_tasks SET status = 'PENDING' WHERE seq = {seq}")).await;
        }
        h.sql("UPDATE outbox_queues SET paused = false").await;
        assert_eq!(relay.drain().await, ["A1", "A2"]);
    }
}

/// Simulates another session updating a key's first waiting event in the middle of a claim. A trigger
/// performs that update when the claim changes the key's row in `outbox_blocked_keys`.
#[tokio::test]
async fn a_follower_that_is_updated_during_a_claim_is_not_overtaken() {
    let h = PostgresHarness::new(shared()).await;
    insert(&h, &["A1", "A2"].map(|label| row("A", label).when(When::Parked))).await;
    h.put_block("A", -100, true).await;
    h.sql(
        "CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS
         $$BEGIN UPDATE public.outbox_tasks SET destination = 'x' WHERE seq = 1; RETURN NULL; END$$",
    )
    .await;
    h.sql("CREATE TRIGGER touch AFTER UPDATE ON outbox_blocked_keys FOR EACH ROW EXECUTE FUNCTION touch()")
        .await;
    assert_eq!(Relay::new(&h, 64).await.drain().await, ["A1", "A2"]);
}
