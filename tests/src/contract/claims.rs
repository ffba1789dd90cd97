//! Contract tests for claiming: which events are selected, and what is returned when none are available.

use std::time::Duration;

use super::{Available, Harness, Relay, StoreExt, When, insert, labels, row};
use outbox_store::Claimed;

/// Checks that claiming from an empty queue returns `Empty` with no due time.
pub async fn empty_queue(h: &dyn Harness) {
    let mut relay = Relay::new(h, 10).await;
    assert_eq!(relay.expect_empty().await, None);
    insert(h, &[row("A", "A1").queue("another")]).await;
    assert_eq!(relay.expect_empty().await, None);
}

/// Checks that events from one transaction are ordered by `seq`, even though their timestamps are equal.
pub async fn equal_timestamps(h: &dyn Harness) {
    let expected: Vec<_> = (0..40).map(|n| format!("A{n:02}")).collect();
    let rows: Vec<_> = expected.iter().map(|label| row("A", label)).collect();
    insert(h, &rows).await;
    let mut relay = Relay::new(h, 7).await;
    let mut seqs = Vec::new();
    let mut delivered = Vec::new();
    while let Claimed::Rows(claim) = relay.claim().await {
        seqs.extend(claim.events.iter().map(|event| event.seq));
        delivered.extend(labels(&claim.events).into_iter().map(str::to_owned));
        relay.publish(&claim).await;
    }
    assert_eq!(delivered, expected);
    assert!(seqs.is_sorted());
}

/// Checks that a claim returns at most `batch` events, oldest first, and is timestamped by the database
/// clock.
pub async fn batch_is_the_limit(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("B", "B1"), row("A", "A2"), row("C", "C1")]).await;
    let mut relay = Relay::new(h, 3).await;
    let before = std::time::Instant::now();
    let first = relay.expect(&["A1", "B1", "A2"]).await;
    assert!(first.sent_at >= before && first.sent_at <= std::time::Instant::now());
    assert!(first.claimed_at >= first.events[0].created_at);
    let second = relay.expect(&["C1"]).await;
    assert_ne!(first.token, second.token);
    relay.expect_held().await;
    relay.publish(&second).await;
    relay.publish(&first).await;
    assert_eq!(relay.expect_empty().await, None);
}

/// Checks that while an event is in flight, no relay can claim another event with the same key.
pub async fn key_in_flight_is_taken(h: &dyn Harness) {
    insert(h, &[row("A", "A1")]).await;
    let (mut first, mut second) = (Relay::new(h, 10).await, Relay::new(h, 10).await);
    let claim = first.expect(&["A1"]).await;
    insert(h, &[row("A", "A2"), row("B", "B1")]).await;
    let other = second.expect(&["B1"]).await;
    second.expect_held().await;
    first.expect_held().await;
    first.publish(&claim).await;
    second.publish(&other).await;
    assert_eq!(second.drain().await, ["A2"]);
}

/// Checks that events with the same aggregate id do not wait for each other if their aggregate types or
/// queues differ.
pub async fn key_is_type_and_id_within_a_queue(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "elsewhere").queue("other")]).await;
    let mut relay = Relay::new(h, 10).await;
    let _in_flight = relay.expect(&["A1"]).await;
    let mut invoice = row("A", "invoice");
    invoice.aggregate_type = "Invoice".to_owned();
    insert(h, &[row("A", "A2"), invoice]).await;
    relay.expect(&["invoice"]).await;
    let mut other = Relay::with(h, |policy| policy.name = "other".to_owned()).await;
    other.expect(&["elsewhere"]).await;
}

/// Checks that one busy key with a large backlog does not starve other keys. A claim must scan past that
/// backlog until it finds events with other keys.
pub async fn hot_key_in_flight_with_free_keys_behind(h: &dyn Harness) {
    let mut rows: Vec<_> = (0..150).map(|n| row("A", &format!("A{n:03}"))).collect();
    rows.extend((0..4).map(|n| row(&format!("B{n}"), &format!("B{n}"))));
    insert(h, &rows).await;
    let (mut first, mut second) = (Relay::new(h, 4).await, Relay::new(h, 4).await);
    let hot = first.expect(&["A000", "A001", "A002", "A003"]).await;
    let free = second.expect(&["B0", "B1", "B2", "B3"]).await;
    second.expect_held().await;
    first.expect_held().await;
    second.publish(&free).await;
    first.publish(&hot).await;
    let rest: Vec<_> = (4..150).map(|n| format!("A{n:03}")).collect();
    assert_eq!(second.drain().await, rest);
}

/// Checks that a delayed event is not claimed until the queue scan reaches its `seq`, even if the event is
/// due. If claimed sooner, it could overtake earlier events with the same key.
pub async fn due_row_beyond_a_cut_off_window_waits(h: &dyn Harness) {
    insert(h, &[row("H", "H1"), row("H", "H2")]).await;
    let (mut first, mut second) = (Relay::new(h, 4).await, Relay::new(h, 4).await);
    let hot = first.expect(&["H1", "H2"]).await;
    let late = When::In(Duration::from_secs(3600));
    insert(h, &[row("B", "B1"), row("B", "B2"), row("A", "A1"), row("A", "A2").when(late)]).await;
    h.make_due(&[]).await;
    let claim = second.rows().await;
    assert_eq!(labels(&claim.events)[..2], ["B1", "B2"]);
    assert_ne!(labels(&claim.events).get(2), Some(&"A2"), "the delayed event A2 overtook A1");
    second.publish(&claim).await;
    first.publish(&hot).await;
    let mut rest = second.drain().await;
    rest.retain(|label| label.starts_with('A'));
    let mut all: Vec<_> = labels(&claim.events).into_iter().filter(|label| label.starts_with('A')).collect();
    all.extend(rest.iter().map(String::as_str));
    assert_eq!(all, ["A1", "A2"]);
}

/// Repeats [`due_row_beyond_a_cut_off_window_waits`] with a blocked key. The delayed event A3 must not be
/// added to the key's backlog before A2. Otherwise A3 would overtake A2 when the key is unblocked.
pub async fn due_row_of_a_held_key_beyond_a_cut_off_window_waits(h: &dyn Harness) {
    insert(h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(h, 4).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, super::retry()).await;
    let others = ["B1", "C1", "D1", "E1"].map(|label| row(&label[..1], label));
    let late = When::In(Duration::from_secs(3600));
    insert(h, &[&others[..], &[row("A", "A2"), row("A", "A3").when(late)]].concat()).await;
    h.make_due(&[]).await;
    let mut delivered = relay.drain().await;
    delivered.retain(|label| label.starts_with('A'));
    assert_eq!(delivered, ["A1", "A2", "A3"]);
}

/// Checks that an event inserted with a past `available_at` is ready immediately, even if its transaction
/// began before the last scan for due events.
pub async fn available_at_already_past_at_insert(h: &dyn Harness) {
    insert(h, &[row("D", "D1").when(When::In(Duration::from_secs(3600)))]).await;
    let mut relay = Relay::new(h, 10).await;
    h.make_due(&[]).await;
    assert_eq!(relay.drain().await, ["D1"]);
    let past = When::Ago(Duration::from_secs(60));
    if h.concurrent_writers() {
        let mut early = h.begin().await;
        insert(h, &[row("D", "D2").when(When::In(Duration::from_secs(3600)))]).await;
        h.make_due(&[]).await;
        assert_eq!(relay.drain().await, ["D2"]);
        early.insert(&row("A", "A1").when(When::Ago(Duration::ZERO))).await;
        early.commit().await;
    } else {
        insert(h, &[row("A", "A1").when(When::Ago(Duration::ZERO))]).await;
    }
    insert(h, &[row("A", "A2").when(past), row("A", "A3")]).await;
    let claim = relay.expect(&["A1", "A2", "A3"]).await;
    relay.publish(&claim).await;
    let rows = h.rows().await;
    assert!(rows.iter().all(|row| row.status == "PUBLISHED"));
}

/// Checks that a paused queue yields no events until it is resumed, and that open claims can still be
/// settled.
pub async fn paused_queue(h: &dyn Harness) {
    insert(h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1"]).await;
    insert(h, &[row("A", "A2")]).await;
    relay.store.set_paused("default", true).await.expect("pause");
    assert!(matches!(relay.claim().await, Claimed::Paused));
    relay.publish(&claim).await;
    assert!(matches!(relay.claim().await, Claimed::Paused));
    relay.store.set_paused("default", false).await.expect("resume");
    assert_eq!(relay.drain().await, ["A2"]);
}

/// Checks that a claim does not wait for a row that another transaction has locked. The claim skips all
/// events with that row's key until the lock is released.
pub async fn row_locked_by_a_stranger(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let mut lock_holder = h.begin().await;
    lock_holder.lock_row(seqs[0]).await;
    let claim = relay.expect(&["B1"]).await;
    relay.publish(&claim).await;
    for _ in 0..3 {
        let claimed = relay.try_claim().await.expect("claim");
        assert!(matches!(claimed, Claimed::Busy), "expected Busy, got {claimed:?}");
    }
    lock_holder.rollback().await;
    let claim = relay.expect(&["A1", "A2"]).await;
    relay.publish(&claim).await;
    assert_eq!(relay.expect_empty().await, None);
}

/// Checks that neither A2 nor A3 is claimed while another transaction holds a lock on A2. The test locks A2
/// twice: while A1 awaits a retry, and again after A1 is delivered.
pub async fn follower_locked_by_a_stranger(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, super::retry()).await;
    let mut lock_holder = h.begin().await;
    lock_holder.lock_row(seqs[1]).await;
    for _ in 0..3 {
        let claimed = relay.try_claim().await.expect("claim");
        assert!(!matches!(claimed, Claimed::Rows(_)), "got {claimed:?}");
    }
    lock_holder.rollback().await;
    relay.expect_empty().await;
    assert!(h.rows().await[1..].iter().all(|row| row.available == Available::Parked));
    h.make_due(&[]).await;
    let mut relay = Relay::new(h, 50).await;
    let claim = relay.expect(&["A1"]).await;
    relay.publish(&claim).await;
    let mut lock_holder = h.begin().await;
    lock_holder.lock_row(seqs[1]).await;
    let claimed = relay.try_claim().await.expect("claim");
    assert!(!matches!(claimed, Claimed::Rows(_)), "A2 is locked and A3 comes after it, got {claimed:?}");
    lock_holder.rollback().await;
    assert_eq!(relay.drain().await, ["A2", "A3"]);
}

/// Checks that A3 does not overtake a locked A2. Another transaction holds the row lock at the moment when
/// A1's retry succeeds. In production, a foreign key check can take such a lock.
pub async fn follower_locked_while_its_head_is_delivered(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("A", "A3")]).await;
    let mut relay = Relay::new(h, 50).await;
    let claim = relay.expect(&["A1", "A2", "A3"]).await;
    let mut other = h.begin().await;
    relay.settle(&claim, &[super::retry(), super::release(), super::release()]).await;
    other.lock_row(seqs[1]).await;
    let claimed = relay.try_claim().await.expect("claim");
    assert!(!matches!(claimed, Claimed::Rows(_)), "A1 is not due, got {claimed:?}");
    h.make_due(&[]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.publish(&claim).await;
    for _ in 0..5 {
        let claimed = relay.try_claim().await.expect("claim");
        assert!(!matches!(claimed, Claimed::Rows(_)), "A2 is locked and A3 comes after it, got {claimed:?}");
    }
    other.rollback().await;
    assert_eq!(relay.drain().await, ["A2", "A3"]);
}

/// Checks that a claim reads past the rows that wait behind a locked row, or else returns `Busy`. Returning
/// `Empty` would be wrong, because deliverable events may exist beyond the scanned rows.
pub async fn followers_of_a_locked_row_do_not_pass_for_all_there_is(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    let mut rows = vec![row("A", "A1")];
    rows.extend((2..=200).map(|n| row("A", &format!("A{n}"))));
    rows.push(row("B", "B1"));
    let seqs = insert(h, &rows).await;
    let mut relay = Relay::new(h, 2).await;
    let claim = relay.expect(&["A1", "A2"]).await;
    relay.settle(&claim, &[super::retry(), super::release()]).await;
    let mut other = h.begin().await;
    other.lock_row(seqs[1]).await;
    for _ in 0..3 {
        match relay.try_claim().await.expect("claim") {
            Claimed::Rows(claim) => {
                assert_eq!(super::labels(&claim.events), ["B1"]);
                other.rollback().await;
                return;
            }
            claimed => assert!(matches!(claimed, Claimed::Busy), "expected Busy, got {claimed:?}"),
        }
    }
    other.rollback().await;
    assert_eq!(relay.drain().await, ["B1"]);
}

/// Checks that a claim returns `Busy` instead of waiting when another claimer holds the queue lock.
pub async fn locked_queue_is_busy(h: &dyn Harness) {
    if !h.concurrent_writers() {
        return;
    }
    insert(h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let mut other = h.begin().await;
    other.lock_queue("default").await;
    let claimed = relay.try_claim().await.expect("claim");
    assert!(matches!(claimed, Claimed::Busy), "expected Busy, got {claimed:?}");
    other.rollback().await;
    relay.expect(&["A1"]).await;
}

/// Checks that pausing or sweeping one queue does not affect another queue.
pub async fn queues_do_not_meet(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "other").queue("other")]).await;
    let mut relay = Relay::new(h, 10).await;
    let mut other = Relay::with(h, |policy| policy.name = "other".to_owned()).await;
    relay.store.set_paused("default", true).await.expect("pause");
    let claim = other.expect(&["other"]).await;
    assert!(matches!(relay.claim().await, Claimed::Paused));
    h.expire_claims().await;
    assert!(relay.sweep().await.is_empty(), "the sweep recovered a claim from another queue");
    assert_eq!(other.try_settle(&claim, &[super::published()]).await, outbox_store::Settled::Done);
}

/// Checks that committing an event wakes a waiting claimer long before its timeout.
pub async fn wait_ends_with_a_new_row(h: &dyn Harness) {
    let policy = std::sync::Arc::new(outbox_store::QueuePolicy::named("default"));
    let store = h.store().await;
    store.register_queues(&["default"]).await.expect("register");
    let mut claimer = store.batch_claimer(policy);
    assert!(matches!(claimer.claim().await.expect("claim"), Claimed::Empty { next_due: None }));
    let waiting = tokio::spawn(async move {
        let deadline = std::time::Instant::now() + Duration::from_secs(30);
        // Spurious wakeups are allowed, so keep waiting until a claim returns events.
        loop {
            claimer.wait(Duration::from_secs(600)).await;
            match claimer.claim().await.expect("claim") {
                Claimed::Rows(claim) => break claim.events.len(),
                _ => assert!(std::time::Instant::now() < deadline, "the new event was not claimed in time"),
            }
        }
    });
    insert(h, &[row("A", "A1")]).await;
    let seen = tokio::time::timeout(Duration::from_secs(60), waiting).await;
    assert_eq!(seen.expect("the new event should wake the claimer").expect("claimer"), 1);
}
