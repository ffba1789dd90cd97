//! Contract tests for blocking and unblocking ordering keys.
//!
//! When an event must be retried, later events with the same ordering key wait for it. The retried event is
//! the *blocking event* ("head" in test names), and the waiting events are its *followers*. The store *parks*
//! the followers, which means that claims skip them until the blocking event is resolved.

use std::time::Duration;

use super::{
    Available, Block, Harness, NewRow, Relay, Row, StoreExt, When, insert, labels, published, release, retry,
    row,
};
use outbox_store::{Claimed, Event, Ordering, Verdict};

const HOUR: Duration = Duration::from_secs(3600);

fn find<'a>(rows: &'a [Row], label: &str) -> &'a Row {
    rows.iter().find(|row| row.label == label).unwrap_or_else(|| panic!("no row {label}"))
}

fn block(key: &str, hold_after: i64, released: bool) -> Block {
    Block { key: key.to_owned(), hold_after, released }
}

/// Checks that an event waiting for a retry delays only later events with the same ordering key.
pub async fn retry_holds_the_key_and_nothing_else(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1", "A2", "B1"]).await;
    assert!(claim.events.iter().all(|event| !event.is_hold));
    relay.settle(&claim, &[retry(), release(), published()]).await;
    insert(h, &[row("A", "A3"), row("B", "B2")]).await;
    let claim = relay.expect(&["B2"]).await;
    relay.publish(&claim).await;
    let next_due = relay.expect_empty().await.expect("the retried event should have a due time");
    assert!(next_due > HOUR / 2 && next_due <= HOUR, "due in {next_due:?}");

    let rows = h.rows().await;
    let head = find(&rows, "A1");
    assert_eq!((head.status.as_str(), head.retry_count, head.lost_count), ("PENDING", 1, 0));
    assert_eq!(head.last_error.as_deref(), Some("nack"));
    assert!(matches!(head.available, Available::Later(3000..=3600)), "{:?}", head.available);
    assert_eq!(head.claim_token, None);
    for follower in ["A2", "A3"] {
        let follower = find(&rows, follower);
        assert_eq!((follower.available, follower.retry_count), (Available::Parked, 0));
    }
    assert_eq!(h.blocks().await, [block("A", seqs[0], false)]);
}

/// Checks that once a retry succeeds, the later events with the same key are delivered in order. The key must
/// then be removed from `outbox_blocked_keys`.
pub async fn delivered_head_lets_followers_out(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3"), row("B", "B1")]).await;
    let mut relay = Relay::new(h, 3).await;
    let claim = relay.expect(&["A1", "A2", "A3"]).await;
    relay.settle(&claim, &[retry(), release(), release()]).await;
    let claim = relay.expect(&["B1"]).await;
    relay.publish(&claim).await;
    relay.expect_empty().await;
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1"]).await;
    assert!(claim.events[0].is_hold, "the event should be marked as blocking its key");
    assert_eq!(claim.events[0].retry_count, 1);
    relay.expect_held_or_empty().await;
    relay.publish(&claim).await;
    insert(h, &[row("A", "A4")]).await;
    assert_eq!(relay.drain().await, ["A2", "A3", "A4"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that when an event in the middle of a batch fails, earlier events stay delivered and later ones
/// wait.
pub async fn retry_in_the_middle_of_a_batch(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1", "A2", "A3"]).await;
    relay.settle(&claim, &[published(), retry(), release()]).await;
    relay.expect_empty().await;
    assert_eq!(h.blocks().await, [block("A", seqs[1], false)]);
    h.make_due(&[]).await;
    assert_eq!(relay.drain().await, ["A2", "A3"]);
}

/// Checks that events with the same key are retried in order if they fail in the same batch. The earliest one
/// must be recorded as the event that blocks the key.
pub async fn several_retries_of_one_key_in_one_settle(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3"), row("B", "B1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1", "A2", "A3", "B1"]).await;
    relay.settle(&claim, &[retry(), retry(), release(), retry()]).await;
    relay.expect_empty().await;
    assert_eq!(h.blocks().await, [block("A", seqs[0], false), block("B", seqs[3], false)]);
    h.make_due(&[]).await;
    let delivered = relay.drain().await;
    let of_a: Vec<_> = delivered.iter().filter(|label| label.starts_with('A')).collect();
    assert_eq!(of_a, ["A1", "A2", "A3"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that when many keys are unblocked at once, a single claim takes the waiting events of all of them.
/// These events must not be limited to a small share of each batch.
pub async fn keys_released_together_go_on_together(h: &dyn Harness) {
    let labels = |kind: &str| (0..20).map(|n| format!("{kind}{n:02}")).collect::<Vec<_>>();
    let (heads, followers, others) = (labels("head"), labels("next"), labels("other"));
    let rows_for = |labels: &[String]| -> Vec<_> {
        labels.iter().enumerate().map(|(n, label)| row(&format!("K{n}"), label)).collect()
    };
    insert(h, &[rows_for(&heads), rows_for(&followers)].concat()).await;
    let mut relay = Relay::new(h, 40).await;
    let claim = relay.rows().await;
    let verdicts: Vec<_> = (0..40).map(|n| if n < 20 { retry() } else { release() }).collect();
    relay.settle(&claim, &verdicts).await;
    relay.expect_empty().await;
    h.make_due(&[]).await;
    let claim = relay.rows().await;
    assert_eq!(labels_of(&claim.events), heads);
    relay.publish(&claim).await;
    let rows: Vec<_> = others.iter().map(|label| row(label, label)).collect();
    insert(h, &rows).await;
    let claim = relay.rows().await;
    assert_eq!(labels_of(&claim.events), [followers, others].concat());
}

/// Checks that repeatedly blocking and unblocking key B does not affect key A. Key A must stay blocked until
/// its own retry succeeds.
pub async fn key_held_while_many_others_come_and_go(h: &dyn Harness) {
    let held = insert(h, &[row("A", "A1"), row("A", "A2")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    for _ in 0..40 {
        let other = insert(h, &[row("B", "B1")]).await;
        let claim = relay.rows().await;
        assert_eq!(labels(&claim.events), ["B1"]);
        relay.settle_all(&claim, retry()).await;
        h.make_due(&other).await;
        assert_eq!(relay.drain().await, ["B1"]);
    }
    assert_eq!(h.blocks().await, [block("A", held[0], false)]);
    h.make_due(&[]).await;
    assert_eq!(relay.drain().await, ["A1", "A2"]);
    assert_eq!(h.blocks().await, []);
}

fn labels_of(events: &[Event]) -> Vec<String> {
    labels(events).into_iter().map(str::to_owned).collect()
}

/// Checks that retrying an event repeatedly does not rewrite the rows waiting behind it. Other keys must keep
/// being delivered. Once a retry succeeds, the waiting events must be delivered in order.
pub async fn many_followers_through_several_retries(h: &dyn Harness) {
    let mut rows = Vec::new();
    for n in 0..120 {
        rows.push(row("A", &format!("A{n:03}")));
        rows.push(row(&format!("K{}", n % 7), &format!("K{n:03}")));
    }
    insert(h, &rows).await;
    let mut relay = Relay::new(h, 16).await;
    let claim = relay.rows().await;
    let verdict = |event: &Event| match event.event_type.as_deref() {
        Some("A000") => retry(),
        _ if event.aggregate_id == "A" => release(),
        _ => published(),
    };
    let verdicts: Vec<_> = claim.events.iter().map(verdict).collect();
    relay.settle(&claim, &verdicts).await;
    let free = relay.drain().await;
    assert_eq!(free.len(), 120 - 8, "all remaining events of other keys should be delivered");
    assert!(free.iter().all(|label| label.starts_with('K')));
    let parked: Vec<_> =
        h.rows().await.into_iter().filter(|row| row.key == "A" && row.label != "A000").collect();
    assert!(parked.iter().all(|row| row.available == Available::Parked));
    for attempt in 2..4 {
        h.make_due(&[]).await;
        let claim = relay.expect(&["A000"]).await;
        relay.settle_all(&claim, retry()).await;
        insert(h, &[row("K1", "more")]).await;
        assert_eq!(relay.drain().await, ["more"]);
        let rows = h.rows().await;
        assert_eq!(find(&rows, "A000").retry_count, attempt);
        let followers: Vec<_> =
            rows.into_iter().filter(|row| row.key == "A" && row.label != "A000").collect();
        assert_eq!(followers, parked, "retrying an event modified the rows waiting behind it");
    }
    h.make_due(&[]).await;
    let expected: Vec<_> = (0..120).map(|n| format!("A{n:03}")).collect();
    assert_eq!(relay.drain().await, expected);
    assert_eq!(h.blocks().await, []);
}

/// Leaves key A unblocked with a backlog of 199 events. Key A's first event fails, 1,100 newer events with
/// key B are delivered, and then the failed event is retried successfully.
async fn unblocked_key_with_backlog(h: &dyn Harness) -> Relay {
    insert(h, &[numbered("A", 200), numbered("B", 1100)].concat()).await;
    let mut relay = Relay::new(h, 16).await;
    let claim = relay.rows().await;
    relay.settle(&claim, &[vec![retry()], vec![release(); claim.events.len() - 1]].concat()).await;
    assert_eq!(relay.drain().await.len(), 1100);
    h.make_due(&[]).await;
    let claim = relay.expect(&["A000"]).await;
    relay.publish(&claim).await;
    relay
}

fn numbered(key: &str, count: usize) -> Vec<NewRow> {
    (0..count).map(|n| row(key, &format!("{key}{n:03}"))).collect()
}

/// Checks that an unblocked key with an old backlog makes progress even if other keys could fill every batch.
pub async fn key_far_behind_has_its_turns(h: &dyn Harness) {
    let mut relay = unblocked_key_with_backlog(h).await;
    insert(h, &numbered("C", 1600)).await;
    let delivered = relay.drain().await;
    let followers: Vec<_> = delivered.iter().filter(|label| label.starts_with('A')).collect();
    assert_eq!(followers.len(), 199);
    assert!(followers.is_sorted(), "{followers:?}");
    // Check the second event of key A's backlog. The first event fits into a batch with spare room, so it
    // does not compete with other keys.
    let second = delivered.iter().position(|label| label == followers[1]);
    assert!(second < Some(1500), "other keys delayed key A's backlog until position {second:?}");
    assert_eq!(h.blocks().await, []);
}

/// Checks that the relay keeps delivering key A's backlog after key C runs out of events. Covers the edge
/// case in which key C's last events fill a batch exactly.
pub async fn key_far_behind_is_not_forgotten(h: &dyn Harness) {
    let mut relay = unblocked_key_with_backlog(h).await;
    let mut followers = 199;
    while followers > 0 {
        // A batch holds 16 events. The first batch takes one event from key A's backlog and 15 of these 31
        // new events. The second takes the other 16, and the third must return to key A.
        insert(h, &numbered("C", 31)).await;
        for _ in 0..3 {
            match relay.claim().await {
                Claimed::Rows(claim) => {
                    followers -= claim.events.iter().filter(|event| event.aggregate_id == "A").count();
                    relay.publish(&claim).await;
                }
                other => assert_eq!(followers, 0, "{other:?}"),
            }
        }
    }
}

/// Checks that new events of other keys do not wait for an unblocked key to drain its backlog.
pub async fn others_go_before_a_long_queue_of_followers(h: &dyn Harness) {
    let mut relay = unblocked_key_with_backlog(h).await;
    for _ in 0..3 {
        insert(h, &numbered("C", 2)).await;
        let claim = relay.rows().await;
        let followers = claim.events.iter().filter(|event| event.aggregate_id == "A").count();
        assert_eq!((claim.events.len(), followers), (16, 14));
        relay.publish(&claim).await;
    }
}

/// Checks that after a key is unblocked, its new events do not overtake older events that are still waiting
/// or in flight.
pub async fn new_rows_queue_up_behind_released_followers(h: &dyn Harness) {
    let mut rows = vec![row("A", "A00")];
    rows.extend((1..20).map(|n| row("A", &format!("A{n:02}"))));
    insert(h, &rows).await;
    let mut relay = Relay::new(h, 4).await;
    let mut other = Relay::new(h, 4).await;
    let claim = relay.rows().await;
    let mut verdicts = vec![release(); claim.events.len()];
    verdicts[0] = retry();
    relay.settle(&claim, &verdicts).await;
    relay.expect_empty().await;
    h.make_due(&[]).await;
    let claim = relay.expect(&["A00"]).await;
    relay.publish(&claim).await;
    let mut delivered = Vec::new();
    for n in 20..60 {
        insert(h, &[row("A", &format!("A{n:02}"))]).await;
        let Claimed::Rows(claim) = relay.claim().await else { continue };
        other.expect_held_or_empty().await;
        delivered.extend(labels(&claim.events).into_iter().map(str::to_owned));
        relay.publish(&claim).await;
    }
    delivered.extend(other.drain().await);
    let expected: Vec<_> = (1..60).map(|n| format!("A{n:02}")).collect();
    assert_eq!(delivered, expected);
    assert_eq!(h.blocks().await, []);
}

/// Checks that a key is blocked again if its first event succeeds on retry but its second event then fails.
pub async fn follower_becomes_the_next_head(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1", "A2", "A3"]).await;
    relay.settle(&claim, &[retry(), release(), release()]).await;
    relay.expect_empty().await;
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.publish(&claim).await;
    let mut followers = relay.rows().await;
    assert_eq!(labels(&followers.events)[0], "A2");
    let mut verdicts = vec![release(); followers.events.len()];
    verdicts[0] = retry();
    relay.settle(&followers, &verdicts).await;
    relay.expect_empty().await;
    let rows = h.rows().await;
    assert_eq!(find(&rows, "A2").retry_count, 1);
    assert_eq!(h.blocks().await, [block("A", seqs[1], false)]);
    h.make_due(&[]).await;
    followers = relay.expect(&["A2"]).await;
    assert!(followers.events[0].is_hold);
    relay.publish(&followers).await;
    assert_eq!(relay.drain().await, ["A3"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that no event of a blocked key is claimed, even if there are too many blocked keys to read in one
/// lookup.
pub async fn many_blocked_keys_hold_their_rows(h: &dyn Harness) {
    let keys: Vec<String> = (0..150).map(|n| format!("blocked{n}")).collect();
    for key in &keys {
        h.put_block(key, 0, false).await;
    }
    let rows: Vec<_> = keys.iter().map(|key| row(key, key)).chain([row("A", "A1"), row("B", "B1")]).collect();
    insert(h, &rows).await;
    let mut relay = Relay::new(h, 200).await;
    let claim = relay.expect(&["A1", "B1"]).await;
    relay.publish(&claim).await;
    // The test blocked these keys artificially and nothing unblocks them, so their events stay PENDING.
    assert!(h.rows().await.iter().all(|row| row.label.len() == 2 || row.status == "PENDING"));
    assert_eq!(h.blocks().await.len(), keys.len());
    // Unblock the artificially blocked keys, so that the table invariants hold when the test ends.
    relay.store.recover_orphans(&relay.policy).await.expect("recover");
}

/// Checks that an unblocked key's backlog is delivered only up to the next event that is waiting for a retry.
/// That event then blocks the key.
pub async fn walk_stops_at_the_next_head(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3"), row("A", "A4")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    relay.publish(&claim).await;
    h.park(seqs[1], When::Parked, None).await;
    h.park(seqs[2], When::In(HOUR), Some("nack")).await;
    h.park(seqs[3], When::Parked, None).await;
    h.put_block("A", seqs[0], true).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A2"]).await;
    relay.publish(&claim).await;
    let next_due = relay.expect_empty().await;
    assert!(next_due.is_some_and(|due| due <= HOUR));
    assert_eq!(h.blocks().await, [block("A", seqs[2], false)]);
    h.make_due(&[]).await;
    assert_eq!(relay.drain().await, ["A3", "A4"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that a claim skips unblocked keys that have no events left, and reaches a key that still has one.
/// This must work even with a batch size of 1.
pub async fn exhausted_keys_hide_no_followers(h: &dyn Harness) {
    let mut rows: Vec<_> = ["A", "B", "C"].map(|key| row(key, "head")).into();
    rows.push(row("D", "D1"));
    rows.push(row("D", "D2"));
    let seqs = insert(h, &rows).await;
    let mut relay = Relay::new(h, 1).await;
    for key in ["head", "head", "head", "D1"] {
        let claim = relay.expect(&[key]).await;
        relay.publish(&claim).await;
    }
    h.park(seqs[4], When::Parked, None).await;
    for (key, &seq) in ["A", "B", "C", "D"].iter().zip(&seqs) {
        h.put_block(key, seq, true).await;
    }
    assert_eq!(relay.drain().await, ["D2"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that the store does not mark a key as blocked by an event that is already in flight. The relay that
/// claimed the event would not know about the mark, and would leave the key blocked after delivery.
pub async fn next_head_in_flight_keeps_the_key_busy(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3")]).await;
    let mut first = Relay::new(h, 1).await;
    let claim = first.expect(&["A1"]).await;
    first.publish(&claim).await;
    let head = first.expect(&["A2"]).await;
    h.park(seqs[1], When::Ago(Duration::from_secs(1)), Some("nack")).await;
    h.park(seqs[2], When::Parked, None).await;
    h.put_block("A", seqs[0], true).await;
    let mut second = Relay::new(h, 10).await;
    second.expect_held().await;
    assert_eq!(h.blocks().await, [block("A", seqs[0], true)]);
    first.publish(&head).await;
    assert_eq!(second.drain().await, ["A3"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that a delayed event (A3) does not hold up a later event with the same key (A4). This must remain
/// true after A4 has waited for a retry of A1.
pub async fn delayed_row_holds_nothing_back(h: &dyn Harness) {
    let seqs =
        insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3").when(When::In(HOUR)), row("A", "A4")])
            .await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1", "A2", "A4"]).await;
    relay.settle(&claim, &[retry(), release(), release()]).await;
    relay.expect_empty().await;
    h.make_due(&seqs[..1]).await;
    assert_eq!(relay.drain().await, ["A1", "A2", "A4"]);
    let rows = h.rows().await;
    assert_eq!(find(&rows, "A3").last_error, None);
    assert!(matches!(find(&rows, "A3").available, Available::Later(_)));
    h.make_due(&[]).await;
    assert_eq!(relay.drain().await, ["A3"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that once a delayed event is due, it is delivered in `seq` order with the other waiting events of
/// its key.
pub async fn delayed_row_takes_its_place_when_due(h: &dyn Harness) {
    insert(h, &[row("A", "A1").when(When::In(HOUR)), row("B", "B1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let mut other = Relay::new(h, 10).await;
    assert_eq!(relay.drain().await, ["B1"]);
    let next_due = relay.expect_empty().await.expect("the delayed event should have a due time");
    assert!(next_due > HOUR / 2 && next_due <= HOUR, "due in {next_due:?}");
    insert(h, &[row("A", "A2"), row("A", "A3")]).await;
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1", "A2", "A3"]).await;
    other.expect_held().await;
    relay.publish(&claim).await;
}

/// Checks that once a delayed event is in flight, later events with the same key wait for it.
pub async fn delayed_row_in_flight_keeps_its_place(h: &dyn Harness) {
    let delayed = insert(h, &[row("B", "B1"), row("A", "A1").when(When::In(HOUR))]).await;
    let mut relay = Relay::new(h, 10).await;
    assert_eq!(relay.drain().await, ["B1"]);
    h.make_due(&delayed[1..]).await;
    let claim = relay.expect(&["A1"]).await;
    insert(h, &[row("A", "A2")]).await;
    relay.expect_held().await;
    insert(h, &[row("B", "B2")]).await;
    assert_eq!(relay.drain().await, ["B2"]);
    relay.publish(&claim).await;
    assert_eq!(relay.drain().await, ["A2"]);
}

/// Checks that retries do not starve new events. Even when many retries are due, half of each batch is
/// available to new events.
pub async fn new_rows_go_out_beside_many_retries(h: &dyn Harness) {
    for ordering in [Ordering::Key, Ordering::None] {
        let queue = format!("{ordering:?}");
        let rows = |kind: &str, count: usize| -> Vec<_> {
            (0..count).map(|n| row(&format!("{kind}{n}"), kind).queue(&queue)).collect()
        };
        insert(h, &rows("old", 60)).await;
        let mut relay = Relay::with(h, |policy| {
            (policy.name, policy.ordering, policy.batch) = (queue.clone(), ordering, 60);
        })
        .await;
        let claim = relay.rows().await;
        relay.settle_all(&claim, retry()).await;
        h.make_due(&[]).await;
        let mut relay = Relay::with(h, |policy| {
            (policy.name, policy.ordering, policy.batch) = (queue.clone(), ordering, 10);
        })
        .await;
        for (new, expected_new) in [(2, 2), (8, 5), (0, 3)] {
            insert(h, &rows("new", new)).await;
            let claim = relay.rows().await;
            let new = labels(&claim.events).into_iter().filter(|label| *label == "new").count();
            assert_eq!((claim.events.len(), new), (10, expected_new), "{ordering:?}");
            relay.publish(&claim).await;
        }
    }
}

/// Checks that a new event never overtakes a delayed event that has the same key and is now due. This applies
/// even if the delayed event was left out of a batch to make room for new events.
pub async fn due_rows_that_yield_keep_their_keys_order(h: &dyn Harness) {
    let delayed: Vec<_> =
        (0..10).map(|n| row(&format!("K{n}"), &format!("K{n}-1")).when(When::In(HOUR))).collect();
    insert(h, &delayed).await;
    h.make_due(&[]).await;
    let next: Vec<_> = (0..10).map(|n| row(&format!("K{n}"), &format!("K{n}-2"))).collect();
    insert(h, &next).await;
    let delivered = Relay::new(h, 8).await.drain().await;
    assert_eq!(delivered.len(), 20);
    for n in 0..10 {
        let position = |label: String| delivered.iter().position(|one| *one == label);
        assert!(position(format!("K{n}-1")) < position(format!("K{n}-2")), "{delivered:?}");
    }
}

/// Checks that a delayed event keeps waiting after its due time if an earlier event with the same key awaits
/// a retry.
pub async fn due_row_of_a_held_key_waits(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2").when(When::In(HOUR)), row("A", "A3")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    h.make_due(&seqs[1..2]).await;
    relay.expect_empty().await;
    assert_eq!(find(&h.rows().await, "A2").available, Available::Parked);
    h.make_due(&seqs[..1]).await;
    assert_eq!(relay.drain().await, ["A1", "A2", "A3"]);
}

/// Checks that `Verdict::Snooze` makes later events with the same key wait, as a retry does, but leaves
/// `retry_count` unchanged.
pub async fn hold_charges_nothing(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1", "A2", "B1"]).await;
    let hold = Verdict::Snooze { after: HOUR, error: "no such topic".to_owned() };
    relay.settle(&claim, &[hold, release(), published()]).await;
    relay.expect_empty().await;
    let rows = h.rows().await;
    let head = find(&rows, "A1");
    assert_eq!((head.status.as_str(), head.retry_count, head.lost_count), ("PENDING", 0, 0));
    assert_eq!(head.last_error.as_deref(), Some("no such topic"));
    assert!(matches!(head.available, Available::Later(3000..=3600)), "{:?}", head.available);
    assert_eq!(find(&rows, "A2").available, Available::Parked);
    assert_eq!(h.blocks().await, [block("A", seqs[0], false)]);
    h.make_due(&[]).await;
    assert_eq!(relay.drain().await, ["A1", "A2"]);
}

/// Checks that with `on_failed = "skip"`, a key is unblocked when the event being retried becomes a dead
/// letter.
pub async fn skipped_head_lets_followers_out(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3")]).await;
    let mut relay = Relay::skipping(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, retry()).await;
    relay.expect_empty().await;
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, Verdict::Failed { error: "too large".to_owned() }).await;
    assert_eq!(relay.drain().await, ["A2", "A3"]);
    assert_eq!(find(&h.rows().await, "A1").status, "FAILED");
    assert_eq!(h.blocks().await, []);
}
