//! Contract tests for late commits, where an event becomes visible after events with a higher `seq`.
//!
//! Uncommitted events must never be delivered, and each key must stay in order after the commit. A
//! single-writer engine cannot commit out of order, so it skips most of these cases.

use super::{Block, Harness, Relay, insert, labels, retry, row};
use outbox_store::{Claimed, StoreError};

/// Checks that uncommitted and rolled-back events are never claimed.
pub async fn nothing_of_an_open_transaction(h: &dyn Harness) {
    let mut relay = Relay::new(h, 10).await;
    let mut open = h.begin().await;
    open.insert(&row("A", "phantom")).await;
    match relay.try_claim().await {
        Ok(Claimed::Rows(claim)) => panic!("claimed {:?}", labels(&claim.events)),
        Ok(Claimed::Empty { .. } | Claimed::Busy) | Err(StoreError::Conflict(_)) => {}
        other => panic!("{other:?}"),
    }
    open.rollback().await;
    insert(h, &[row("A", "A1")]).await;
    assert_eq!(relay.drain().await, ["A1"]);
}

/// Checks that an event from a slow transaction is delivered before the next event with the same key, even if
/// both commit almost together. Other keys must not wait for the slow transaction.
pub async fn late_commit_keeps_its_place(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let mut relay = Relay::new(h, 10).await;
    insert(h, &[row("B", "B0")]).await;
    let mut late = h.begin().await;
    late.insert(&row("A", "A1")).await;
    for n in 1..30 {
        let label = format!("B{n}");
        insert(h, &[row("B", &label)]).await;
        let delivered = relay.drain().await;
        assert_eq!(delivered.last(), Some(&label), "the open transaction delayed another key");
    }
    late.commit().await;
    insert(h, &[row("A", "A2"), row("B", "B30")]).await;
    assert_eq!(relay.drain().await, ["A1", "A2", "B30"]);
}

/// Checks that an event is still found if its transaction commits after every relay has scanned past the
/// event's `seq`.
pub async fn late_commit_is_found(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let (mut relay, mut other) = (Relay::new(h, 10).await, Relay::new(h, 10).await);
    for round in 0..5 {
        let mut late = h.begin().await;
        late.insert(&row("A", "late")).await;
        insert(h, &[row("B", "B1")]).await;
        assert_eq!(relay.drain().await, ["B1"]);
        assert_eq!(other.drain().await, [""; 0]);
        insert(h, &[row("B", "B2")]).await;
        assert_eq!(other.drain().await, ["B2"]);
        late.commit().await;
        let delivered = if round % 2 == 0 { relay.drain().await } else { other.drain().await };
        assert_eq!(delivered, ["late"]);
    }
}

/// Checks that each key stays in order when many transactions commit in a different order than they began.
pub async fn late_commits_in_any_order(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let mut relay = Relay::new(h, 10).await;
    let mut open = Vec::new();
    for n in 0..8 {
        let mut late = h.begin().await;
        late.insert(&row(&format!("L{n}"), "first")).await;
        insert(h, &[row("B", "B")]).await;
        assert_eq!(relay.drain().await, ["B"]);
        open.push((format!("L{n}"), late));
    }
    for turn in [3, 0, 5, 2, 1, 2, 0, 0] {
        let (key, late) = open.remove(turn.min(open.len() - 1));
        late.commit().await;
        insert(h, &[row(&key, "second"), row("B", "B")]).await;
        let claim = relay.expect(&["first", "second", "B"]).await;
        relay.publish(&claim).await;
    }
}

/// Checks that a late commit is found even if the claim's snapshot did not list its transaction as running.
///
/// A PostgreSQL snapshot does not list running transactions whose id is at or above the snapshot's `xmax`.
/// Such a transaction may still have inserted a row whose `seq` is lower than that of a visible row.
pub async fn younger_transaction_draws_an_earlier_seq(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let mut relay = Relay::new(h, 10).await;
    for _ in 0..20 {
        let mut older = h.begin().await;
        // Insert a row now, so that `older` gets the lower transaction id. The row goes to another queue, so
        // that the scan position of the queue under test is unaffected.
        older.insert(&row("C", "C1").queue("other")).await;
        let mut younger = h.begin().await;
        younger.insert(&row("A", "A1")).await;
        older.insert(&row("B", "B1")).await;
        older.commit().await;
        assert_eq!(relay.drain().await, ["B1"]);
        younger.commit().await;
        insert(h, &[row("A", "A2")]).await;
        assert_eq!(relay.drain().await, ["A1", "A2"]);
    }
}

/// Checks that the relay finds a delayed event whose transaction commits late. By the time of the commit, the
/// relay has already scanned past the event's due time.
pub async fn late_commit_of_a_due_row(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let hour = std::time::Duration::from_secs(3600);
    let mut relay = Relay::new(h, 10).await;
    let mut late = h.begin().await;
    // A1 is not yet due when it is inserted, but becomes due before the next scan for due events.
    late.insert(&row("A", "A1").when(super::When::In(std::time::Duration::from_millis(20)))).await;
    insert(h, &[row("D", "D1").when(super::When::In(hour))]).await;
    tokio::time::sleep(std::time::Duration::from_millis(40)).await;
    h.make_due(&[]).await;
    assert_eq!(relay.drain().await, ["D1"]);
    late.commit().await;
    assert_eq!(relay.drain().await, ["A1"]);
}

/// Checks that A1 is still claimed if it commits after A2 has failed and blocked their key. If A1 fails too,
/// it replaces A2 as the blocking event.
pub async fn head_displaced_by_a_late_row(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let mut relay = Relay::new(h, 10).await;
    let mut late = h.begin().await;
    late.keep_seqs().await;
    let first = late.insert(&row("A", "A1")).await;
    let second = insert(h, &[row("A", "A2"), row("A", "A3")]).await[0];
    let claim = relay.expect(&["A2", "A3"]).await;
    relay.settle(&claim, &[retry(), super::release()]).await;
    relay.expect_empty().await;
    assert_eq!(h.blocks().await, [Block { key: "A".into(), hold_after: second, released: false }]);
    late.commit().await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    assert_eq!(h.blocks().await, [Block { key: "A".into(), hold_after: first, released: false }]);
    h.make_due(&[second]).await;
    relay.expect_empty().await;
    h.make_due(&[first]).await;
    assert_eq!(relay.drain().await, ["A1", "A2", "A3"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that an event is not lost if it commits late, during delivery of its key's backlog. The key must
/// end up unblocked. The order is not checked, because the late row keeps its `seq`.
pub async fn late_row_among_released_followers(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    insert(h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    let mut late = h.begin().await;
    late.keep_seqs().await;
    late.insert(&row("A", "A2")).await;
    insert(h, &[row("A", "A3"), row("A", "A4")]).await;
    relay.expect_empty().await;
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.publish(&claim).await;
    let claim = relay.expect(&["A3"]).await;
    late.commit().await;
    relay.publish(&claim).await;
    let mut rest = relay.drain().await;
    rest.sort();
    assert_eq!(rest, ["A2", "A4"]);
    assert_eq!(h.blocks().await, []);
}
