//! Contract tests for queues with `ordering = "none"`.

use std::time::Duration;

use super::{Available, Harness, Relay, StoreExt, When, insert, labels, published, release, retry, row};
use outbox_store::{Claimed, Ordering};

async fn unordered(h: &dyn Harness, batch: u32) -> Relay {
    Relay::with(h, |policy| (policy.ordering, policy.batch) = (Ordering::None, batch)).await
}

/// Checks that events are claimed by descending priority, and oldest first within a priority.
pub async fn urgent_rows_go_first(h: &dyn Harness) {
    let mut rows: Vec<_> = (0..6).map(|n| row("A", &format!("p0-{n}"))).collect();
    rows.extend([row("A", "p5-0").priority(5), row("B", "p9").priority(9), row("A", "p5-1").priority(5)]);
    insert(h, &rows).await;
    let mut relay = unordered(h, 4).await;
    let claim = relay.expect(&["p9", "p5-0", "p5-1", "p0-0"]).await;
    let rest = relay.expect(&["p0-1", "p0-2", "p0-3", "p0-4"]).await;
    relay.publish(&claim).await;
    relay.publish(&rest).await;
    assert_eq!(relay.drain().await, ["p0-5"]);
}

/// Checks that in an unordered queue, an event never delays later events with the same key. Covers an event
/// in flight, an event awaiting a retry, and a dead letter.
pub async fn retry_holds_nothing_back(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3")]).await;
    let (mut relay, mut other) = (unordered(h, 1).await, unordered(h, 1).await);
    let first = relay.expect(&["A1"]).await;
    let second = other.expect(&["A2"]).await;
    relay.settle_all(&first, retry()).await;
    let third = relay.expect(&["A3"]).await;
    other.settle_all(&second, outbox_store::Verdict::Failed { error: "no".into() }).await;
    relay.publish(&third).await;
    let next_due = relay.expect_empty().await;
    assert!(
        next_due.is_some_and(|due| due > Duration::from_secs(1800) && due <= Duration::from_secs(3600)),
        "{next_due:?}"
    );
    assert_eq!(h.blocks().await, []);
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1"]).await;
    assert_eq!((claim.events[0].retry_count, claim.events[0].is_hold), (1, false));
    relay.publish(&claim).await;
    relay.expect_empty().await;
}

/// Checks that delays, requeuing, lease expiry and pausing work as they do in an ordered queue.
pub async fn lease_and_delay_without_order(h: &dyn Harness) {
    let delayed = When::In(Duration::from_secs(3600));
    insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "delayed").when(delayed)]).await;
    let mut relay = unordered(h, 64).await;
    let claim = relay.expect(&["A1", "A2"]).await;
    relay.settle(&claim, &[release(), published()]).await;
    relay.expect(&["A1"]).await;
    assert!(relay.sweep().await.is_empty());
    h.expire_claims().await;
    let swept = relay.sweep().await;
    assert_eq!((swept.len(), swept[0].recovered), (1, 1));
    assert_eq!(h.rows().await[0].lost_count, 1);
    h.make_due(&[]).await;
    let claim = relay.rows().await;
    let mut taken = labels(&claim.events);
    taken.sort_unstable();
    assert_eq!(taken, ["A1", "delayed"]);
    relay.settle_all(&claim, release()).await;
    assert!(h.rows().await.iter().all(|row| row.available != Available::Parked));
    assert_eq!(relay.drain().await.len(), 2);
    relay.store.set_paused("default", true).await.expect("pause");
    assert!(matches!(relay.claim().await, Claimed::Paused));
}

/// Checks that an unordered queue delivers a retried dead letter, and recovers an event that was left
/// PROCESSING without a claim.
pub async fn failed_and_orphaned_without_order(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2")]).await;
    let mut relay = unordered(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, outbox_store::Verdict::Failed { error: "no".into() }).await;
    relay.expect(&["A2"]).await;
    h.forget_claims().await;
    h.age(relay.policy.lease * 2).await;
    assert_eq!(relay.store.recover_orphans(&relay.policy).await.expect("recover"), 1);
    assert_eq!(relay.store.retry_failed(&outbox_store::Selection::All).await.expect("retry"), 1);
    let mut delivered = relay.drain().await;
    delivered.sort();
    assert_eq!(delivered, ["A1", "A2"]);
}

/// Checks that a claim skips a row that another transaction has locked, and still returns later events.
pub async fn stranger_without_order(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2")]).await;
    let mut relay = unordered(h, 10).await;
    let mut lock_holder = h.begin().await;
    lock_holder.lock_row(seqs[0]).await;
    let claim = relay.expect(&["A2"]).await;
    lock_holder.rollback().await;
    relay.publish(&claim).await;
    assert_eq!(relay.drain().await, ["A1"]);
}
