//! Contract tests for the effect of each [`Verdict`] on an event and its ordering key.

use std::time::Duration;

use super::{Available, Harness, Relay, StoreExt, When, insert, published, release, retry, row};
use outbox_store::{OnFailed, Published, Verdict};

fn failed(error: &str) -> Verdict {
    Verdict::Failed { error: error.to_owned() }
}

/// Checks that a delivered event is either kept with its receipt or deleted, according to the `published`
/// setting.
pub async fn published_rows_are_kept_or_deleted(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("B", "B1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1", "B1"]).await;
    let receipts =
        [Verdict::Published { receipt: Some("orders/3@42".into()) }, Verdict::Published { receipt: None }];
    relay.settle(&claim, &receipts).await;
    let rows = h.rows().await;
    assert_eq!((rows[0].receipt.as_deref(), rows[1].receipt.as_deref()), (Some("orders/3@42"), None));
    assert!(rows.iter().all(|row| row.status == "PUBLISHED"
        && row.settled
        && !row.failed
        && row.available == Available::Ready));
    assert_eq!(h.claims().await, [0; 0]);

    let mut deleting = Relay::with(h, |policy| policy.published = Published::Delete).await;
    insert(h, &[row("A", "A2"), row("A", "A3"), row("B", "B2")]).await;
    let claim = deleting.expect(&["A2", "A3", "B2"]).await;
    deleting.settle(&claim, &[published(), retry(), published()]).await;
    let rows = h.rows().await;
    let left: Vec<_> = rows[2..].iter().map(|row| row.label.as_str()).collect();
    assert_eq!(left, ["A3"]);
    h.make_due(&[]).await;
    assert_eq!(deleting.drain().await, ["A3"]);
    assert_eq!(h.rows().await.len(), 2);
    assert_eq!(h.blocks().await, []);
}

/// Checks that with `on_failed = "skip"`, a dead letter keeps its error and does not delay later events.
pub async fn failed_row_is_skipped(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2")]).await;
    let mut relay = Relay::skipping(h, 10).await;
    let claim = relay.expect(&["A1", "A2"]).await;
    relay.settle(&claim, &[failed("header with a line break"), release()]).await;
    let rows = h.rows().await;
    assert_eq!(
        (rows[0].status.as_str(), rows[0].last_error.as_deref()),
        ("FAILED", Some("header with a line break"))
    );
    assert!(rows[0].settled && rows[0].failed && rows[0].claim_token.is_none());
    assert_eq!(h.blocks().await, []);
    assert_eq!(relay.drain().await, ["A2"]);
}

/// Checks that with `on_failed = "block"`, later events with the same key wait for a dead letter. When an
/// operator retries the dead letter, it must be delivered first.
pub async fn failed_row_blocks_until_it_is_retried(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
    let mut relay = Relay::with(h, |policy| policy.on_failed = OnFailed::Block).await;
    let claim = relay.expect(&["A1", "A2", "B1"]).await;
    relay.settle(&claim, &[failed("no"), release(), published()]).await;
    insert(h, &[row("A", "A3"), row("B", "B2")]).await;
    assert_eq!(relay.drain().await, ["B2"]);
    let blocks = h.blocks().await;
    assert_eq!((blocks.len(), blocks[0].released), (1, false));
    assert_eq!(relay.store.retry_failed(&outbox_store::Selection::All).await.expect("retry"), 1);
    let row = &h.rows().await[0];
    assert_eq!((row.status.as_str(), row.retry_count, row.lost_count), ("PENDING", 0, 0));
    assert!(!row.settled && !row.failed);
    assert_eq!(
        row.last_error.as_deref(),
        Some("no"),
        "last_error must be kept, because it distinguishes a retry from a delay"
    );
    assert_eq!(relay.drain().await, ["A1", "A2", "A3"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that changing `on_failed` to `"skip"` unblocks keys that were waiting for a dead letter. Keys that
/// are waiting for a retry stay blocked.
pub async fn blocked_keys_go_on_under_skip(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3"), row("B", "B1"), row("B", "B2")]).await;
    let mut before = Relay::with(h, |policy| policy.on_failed = OnFailed::Block).await;
    let claim = before.expect(&["A1", "A2", "A3", "B1", "B2"]).await;
    before.settle(&claim, &[failed("no"), release(), release(), retry(), release()]).await;
    insert(h, &[row("A", "A4")]).await;
    before.expect_nothing().await;
    assert_eq!(before.store.recover_orphans(&before.policy).await.expect("recover"), 0);
    before.expect_nothing().await;

    let mut relay = Relay::skipping(h, 10).await;
    assert_eq!(relay.store.recover_orphans(&relay.policy).await.expect("recover"), 0);
    assert_eq!(relay.drain().await, ["A2", "A3", "A4"]);
    assert_eq!(h.rows().await[0].status, "FAILED");
    h.make_due(&[]).await;
    assert_eq!(relay.drain().await, ["B1", "B2"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that with `on_failed = "block"`, a key stays blocked if its dead letter is retried and fails again.
pub async fn failed_row_blocks_again(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2")]).await;
    let mut relay = Relay::with(h, |policy| policy.on_failed = OnFailed::Block).await;
    let claim = relay.expect(&["A1", "A2"]).await;
    relay.settle(&claim, &[failed("no"), release()]).await;
    for _ in 0..2 {
        relay.expect_nothing().await;
        assert_eq!(
            relay.store.retry_failed(&outbox_store::Selection::Queue("default".into())).await.expect("retry"),
            1
        );
        let claim = relay.expect(&["A1"]).await;
        relay.settle_all(&claim, failed("still no")).await;
    }
    relay.expect_nothing().await;
    assert_eq!(relay.store.discard_failed(&outbox_store::Selection::All).await.expect("discard"), 1);
    assert_eq!(relay.drain().await, ["A2"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that with `on_failed = "block"`, a dead letter in the middle of a key's backlog stops only the
/// events after it.
pub async fn failed_follower_blocks(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3"), row("A", "A4")]).await;
    let mut relay = Relay::with(h, |policy| (policy.on_failed, policy.batch) = (OnFailed::Block, 1)).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    relay.expect_empty().await;
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.publish(&claim).await;
    let claim = relay.expect(&["A2"]).await;
    relay.publish(&claim).await;
    let claim = relay.expect(&["A3"]).await;
    relay.settle_all(&claim, failed("no")).await;
    relay.expect_nothing().await;
    assert_eq!(relay.store.discard_failed(&outbox_store::Selection::All).await.expect("discard"), 1);
    assert_eq!(relay.drain().await, ["A4"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that a relay can claim events again after it requeues them. Covers new, delayed and retried events,
/// and events that waited behind a retry.
pub async fn released_rows_are_found_again(h: &dyn Harness) {
    let hour = Duration::from_secs(3600);
    insert(
        h,
        &[
            row("A", "A1"),
            row("A", "A2"),
            row("D", "D1").when(When::In(hour)),
            row("R", "R1"),
            row("R", "R2"),
        ],
    )
    .await;
    let mut relay = Relay::new(h, 64).await;
    let claim = relay.expect(&["A1", "A2", "R1", "R2"]).await;
    relay.settle(&claim, &[release(), release(), retry(), release()]).await;
    h.make_due(&[]).await;
    for _ in 0..3 {
        let claim = relay.expect(&["A1", "A2", "D1", "R1"]).await;
        relay.settle_all(&claim, release()).await;
    }
    let claim = relay.expect(&["A1", "A2", "D1", "R1"]).await;
    relay.publish(&claim).await;
    for _ in 0..3 {
        let claim = relay.expect(&["R2"]).await;
        relay.settle_all(&claim, release()).await;
    }
    assert_eq!(relay.drain().await, ["R2"]);
    let rows = h.rows().await;
    assert_eq!(rows.iter().map(|row| row.retry_count).collect::<Vec<_>>(), [0, 0, 0, 1, 0]);
    assert!(rows.iter().all(|row| row.lost_count == 0));
}

/// Checks that order is preserved when the first event of a batch is delivered and the others are requeued.
pub async fn released_tail_keeps_its_order(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3"), row("A", "A4")]).await;
    let mut relay = Relay::new(h, 3).await;
    let claim = relay.expect(&["A1", "A2", "A3"]).await;
    relay.settle(&claim, &[published(), release(), release()]).await;
    assert_eq!(relay.drain().await, ["A2", "A3", "A4"]);
}

/// Checks that one call to `settle` can apply every kind of verdict.
pub async fn all_verdicts_in_one_settle(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("B", "B1"), row("C", "C1"), row("D", "D1"), row("E", "E1")]).await;
    let mut relay = Relay::skipping(h, 10).await;
    let claim = relay.rows().await;
    let hold = Verdict::Snooze { after: Duration::from_secs(3600), error: "no topic".into() };
    relay.settle(&claim, &[published(), retry(), hold, failed("bad"), release()]).await;
    let rows = h.rows().await;
    let statuses: Vec<_> = rows.iter().map(|row| row.status.as_str()).collect();
    assert_eq!(statuses, ["PUBLISHED", "PENDING", "PENDING", "FAILED", "PENDING"]);
    assert!(rows.iter().all(|row| row.claim_token.is_none() || row.status == "PUBLISHED"));
    assert_eq!(h.blocks().await.len(), 2);
    assert_eq!(h.claims().await, [0; 0]);
    assert_eq!(relay.drain().await, ["E1"]);
}

/// Checks that deleting an in-flight event does not prevent the rest of its claim from being settled.
pub async fn row_deleted_in_flight(h: &dyn Harness) {
    for keep in [Published::Keep, Published::Delete] {
        let rows = ["gone", "kept", "gone too", "retried", "released"].map(|label| row(label, label));
        let seqs = insert(h, &rows).await;
        let mut relay = Relay::with(h, |policy| policy.published = keep).await;
        let claim = relay.rows().await;
        h.delete_row(seqs[0]).await;
        h.delete_row(seqs[2]).await;
        relay.settle(&claim, &[published(), published(), retry(), retry(), release()]).await;
        assert_eq!(h.claims().await, [0; 0]);
        assert_eq!(relay.drain().await, ["released"]);
        h.make_due(&[]).await;
        assert_eq!(relay.drain().await, ["retried"]);
        assert_eq!(h.blocks().await, []);
    }
}

/// Checks that a retry delay too large for a timestamp is clamped to a finite time. Infinity is reserved for
/// events that wait behind an earlier event. `retry_count` must not overflow either.
pub async fn backoff_saturates(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("B", "B1"), row("C", "C1"), row("C", "C2")]).await;
    for &seq in &seqs {
        h.set_counts(seq, i64::from(i32::MAX) - 1, 0).await;
    }
    let mut relay = Relay::new(h, 3).await;
    let claim = relay.expect(&["A1", "B1", "C1"]).await;
    let years = |n: u64| Duration::from_secs(n * 365 * 24 * 3600);
    let retry = |after| Verdict::Retry { after, error: "down".into() };
    relay.settle(&claim, &[retry(Duration::MAX), retry(years(100_000)), retry(years(1_000))]).await;
    relay.expect_empty().await;
    let rows = h.rows().await;
    assert!(rows[..3].iter().all(|row| row.retry_count == i64::from(i32::MAX)));
    for row in &rows[..3] {
        let Available::Later(seconds) = row.available else { panic!("{} is {:?}", row.label, row.available) };
        assert!(seconds > 365 * 24 * 3600, "{} is due in {seconds} s", row.label);
    }
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1", "B1", "C1"]).await;
    assert_eq!(claim.events[0].retry_count, i32::MAX as u32);
    // Retry once more, now that `retry_count` is at its maximum.
    relay.settle_all(&claim, retry(Duration::ZERO)).await;
    assert!(h.rows().await[..3].iter().all(|row| row.retry_count == i64::from(i32::MAX)));
    assert_eq!(relay.drain().await, ["A1", "B1", "C1", "C2"]);
}

/// Checks that each retry increments `retry_count`, and that claimed events include `retry_count` and
/// `max_retries`. The limit is enforced by the relay's pipeline, not by the store.
pub async fn retries_are_counted_until_given_up(h: &dyn Harness) {
    insert(h, &[row("A", "A1").max_retries(2), row("A", "A2")]).await;
    let mut relay = Relay::skipping(h, 1).await;
    for retry_count in 0..3 {
        let claim = relay.expect(&["A1"]).await;
        let event = &claim.events[0];
        assert_eq!((event.retry_count, event.max_retries, event.lost_count), (retry_count, Some(2), 0));
        let verdict = if retry_count == 2 { failed("nack") } else { retry() };
        relay.settle_all(&claim, verdict).await;
        h.make_due(&[]).await;
    }
    assert_eq!(relay.drain().await, ["A2"]);
    let rows = h.rows().await;
    assert_eq!((rows[0].status.as_str(), rows[0].last_error.as_deref()), ("FAILED", Some("nack")));
}
