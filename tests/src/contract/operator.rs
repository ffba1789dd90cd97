//! Contract tests for the maintenance methods of [`Store`](outbox_store::Store): statistics, dead letters, retention
//! and migrations.

use std::time::Duration;

use uuid::Uuid;

use super::{Harness, Relay, StoreExt, When, insert, published, release, retry, row};
use outbox_store::{DISCARDED, FailedEvent, OnFailed, Ordering, QueueStats, SchemaState, Selection, Verdict};

const HOUR: Duration = Duration::from_secs(3600);

fn failed() -> Verdict {
    Verdict::Failed { error: "too large".to_owned() }
}

async fn stats_of(relay: &Relay, queue: &str) -> QueueStats {
    let stats = relay.store.stats().await.expect("stats");
    assert!(stats.is_sorted_by_key(|stats| &stats.queue));
    stats
        .into_iter()
        .find(|stats| stats.queue == queue)
        .unwrap_or_else(|| panic!("{queue} is not in the statistics"))
}

/// Checks the counts per state, the age of the oldest waiting event, and the paused flag.
pub async fn stats_count_each_state(h: &dyn Harness) {
    let mut relay = Relay::skipping(h, 4).await;
    let empty = stats_of(&relay, "default").await;
    assert_eq!(empty, QueueStats { queue: "default".into(), ..QueueStats::default() });
    let keys = ["A", "B", "C", "D"];
    let mut rows: Vec<_> = keys.iter().map(|key| row(key, "1")).collect();
    rows.extend(keys.iter().map(|key| row(key, "2")));
    rows.push(row("E", "delayed").when(When::In(HOUR)));
    let seqs = insert(h, &rows).await;
    let claim = relay.expect(&["1", "1", "1", "1"]).await;
    relay.settle(&claim, &[published(), retry(), failed(), release()]).await;
    // Claim all remaining events at once. With a smaller batch, different stores could claim different
    // events.
    let _in_flight = Relay::new(h, 8).await.rows().await;
    h.age(Duration::from_secs(60)).await;
    let stats = stats_of(&relay, "default").await;
    assert_eq!(stats.pending + stats.processing, 7);
    assert_eq!((stats.failed, stats.blocked_keys, stats.last_seq), (1, 1, seqs[8]));
    assert!(!stats.paused);
    assert_eq!(stats.processing, 4, "A2, C2, D1 and D2 should be in flight");
    assert_aged(&stats, Duration::from_secs(60));
    relay.store.set_paused("default", true).await.expect("pause");
    assert!(stats_of(&relay, "default").await.paused);
}

/// Asserts that the oldest waiting event has the `expected` age, allowing ten minutes for the test to run.
#[track_caller]
fn assert_aged(stats: &QueueStats, expected: Duration) {
    let age = stats.oldest_pending_age.unwrap_or_else(|| panic!("no event is waiting: {stats:?}"));
    assert!(age >= expected && age < expected + Duration::from_secs(600), "{age:?}");
}

/// Checks that `oldest_pending_age` includes every event in the backlog, whether it is deliverable now,
/// postponed after a failure, or waiting behind an earlier event.
///
/// An intentional delay, such as a reminder for next week, is not a backlog. The delay never counts toward
/// the age, even if the event is retried after it becomes due.
pub async fn age_of_what_is_held_up(h: &dyn Harness) {
    let hold = Verdict::Snooze { after: HOUR, error: "no such topic".to_owned() };
    let cases = [
        ("released", Ordering::Key, OnFailed::Skip, release()),
        ("retried", Ordering::Key, OnFailed::Skip, retry()),
        ("held", Ordering::Key, OnFailed::Skip, hold.clone()),
        ("failed", Ordering::Key, OnFailed::Block, failed()),
        ("held-without-order", Ordering::None, OnFailed::Skip, hold),
    ];
    for (queue, ordering, on_failed, verdict) in cases {
        let set = |policy: &mut outbox_store::QueuePolicy| {
            (policy.name, policy.ordering, policy.on_failed) = (queue.to_owned(), ordering, on_failed);
        };
        let mut relay = Relay::with(h, set).await;
        let delayed =
            [row("D", "reminder"), row("E", "later")].map(|row| row.queue(queue).when(When::In(HOUR)));
        let reminder = insert(h, &delayed).await[0];
        h.age(HOUR * 48).await;
        assert_eq!(stats_of(&relay, queue).await.oldest_pending_age, None, "{queue}");
        h.make_due(&[reminder]).await;
        assert_aged(&stats_of(&relay, queue).await, Duration::ZERO);

        let claim = relay.expect(&["reminder"]).await;
        relay.settle_all(&claim, verdict).await;
        insert(h, &[row("D", "follower").queue(queue)]).await;
        if ordering == Ordering::None {
            let claim = relay.expect(&["follower"]).await;
            relay.publish(&claim).await;
        } else if queue != "released" {
            relay.expect_nothing().await;
        }
        assert_aged(&stats_of(&relay, queue).await, Duration::ZERO);
        h.age(HOUR).await;
        assert_aged(&stats_of(&relay, queue).await, HOUR);
    }
}

/// Checks that an unregistered queue appears in the statistics as soon as it has an event.
pub async fn unserved_queue_is_seen(h: &dyn Harness) {
    let relay = Relay::new(h, 10).await;
    insert(
        h,
        &[
            row("A", "A1").queue("unserved"),
            row("A", "A2").queue("unserved"),
            row("A", "A3").queue("a-third"),
        ],
    )
    .await;
    assert_eq!(stats_of(&relay, "unserved").await.pending, 2);
    assert_eq!(stats_of(&relay, "a-third").await.pending, 1);
    assert_eq!(stats_of(&relay, "default").await.pending, 0);
}

/// Checks that registering a paused queue again does not resume it, and that a new queue starts unpaused.
pub async fn register_twice(h: &dyn Harness) {
    let relay = Relay::new(h, 10).await;
    relay.store.set_paused("default", true).await.expect("pause");
    relay.store.register_queues(&["default", "new"]).await.expect("register");
    assert!(stats_of(&relay, "default").await.paused, "a restart resumed the queue");
    assert!(!stats_of(&relay, "new").await.paused);
    relay.store.ping().await.expect("ping");
}

async fn create_dead_letters(h: &dyn Harness) -> (Relay, Vec<FailedEvent>) {
    insert(h, &[row("A", "A1"), row("B", "B1"), row("C", "C1")]).await;
    insert(h, &[row("A", "X1").queue("other")]).await;
    let mut relay = Relay::new(h, 1).await;
    for label in ["A1", "B1", "C1"] {
        let claim = relay.expect(&[label]).await;
        relay.settle_all(&claim, failed()).await;
        h.age(Duration::from_secs(1)).await;
    }
    let mut other = Relay::with(h, |policy| policy.name = "other".to_owned()).await;
    let claim = other.expect(&["X1"]).await;
    other.settle_all(&claim, failed()).await;
    let all = relay.store.failed(&Selection::All, 100).await.expect("failed");
    (relay, all)
}

fn types(failed: &[FailedEvent]) -> Vec<&str> {
    failed.iter().map(|failed| failed.event_type.as_deref().unwrap_or("")).collect()
}

/// Checks that dead letters are listed newest first, for each kind of [`Selection`] and up to the limit.
pub async fn failed_rows_are_listed(h: &dyn Harness) {
    let (relay, all) = create_dead_letters(h).await;
    assert_eq!(types(&all), ["X1", "C1", "B1", "A1"]);
    let first = &all[3];
    assert_eq!(
        (first.queue.as_str(), first.aggregate_type.as_str(), first.aggregate_id.as_str()),
        ("default", "Order", "A")
    );
    assert_eq!((first.lost_count, first.last_error.as_deref()), (0, Some("too large")));
    assert_eq!((first.id, first.seq), (h.rows().await[0].id, h.rows().await[0].seq));
    assert!(first.failed_at <= all[0].failed_at);
    let list = async |selection, limit| relay.store.failed(&selection, limit).await.expect("failed");
    assert_eq!(types(&list(Selection::Queue("default".into()), 100).await), ["C1", "B1", "A1"]);
    assert_eq!(types(&list(Selection::All, 2).await), ["X1", "C1"]);
    assert_eq!(types(&list(Selection::Ids(vec![all[2].id, Uuid::now_v7()]), 100).await), ["B1"]);
    assert_eq!(list(Selection::Queue("none".into()), 100).await, []);
}

/// Checks that retrying dead letters resets `retry_count` and `lost_count`. A relay must find the retried
/// events even though its scan has already passed their `seq`. Covers each kind of [`Selection`].
pub async fn failed_rows_are_retried(h: &dyn Harness) {
    let (mut relay, all) = create_dead_letters(h).await;
    for row in h.rows().await {
        h.set_counts(row.seq, 5, 3).await;
    }
    assert_eq!(relay.expect_empty().await, None);
    let retry = async |relay: &Relay, selection| relay.store.retry_failed(&selection).await.expect("retry");
    assert_eq!(retry(&relay, Selection::Ids(vec![all[2].id, Uuid::now_v7()])).await, 1);
    assert_eq!(retry(&relay, Selection::Ids(vec![all[2].id])).await, 0, "the event was already retried");
    let claim = relay.expect(&["B1"]).await;
    assert_eq!((claim.events[0].retry_count, claim.events[0].lost_count), (0, 0));
    relay.publish(&claim).await;
    assert_eq!(retry(&relay, Selection::Queue("default".into())).await, 2);
    let mut delivered = relay.drain().await;
    delivered.extend(relay.drain().await);
    delivered.sort();
    assert_eq!(delivered, ["A1", "C1"]);
    assert_eq!(retry(&relay, Selection::All).await, 1);
    let mut other = Relay::with(h, |policy| policy.name = "other".to_owned()).await;
    assert_eq!(other.drain().await, ["X1"]);
}

/// Checks that with `on_failed = "skip"`, a retried dead letter is delivered before the later events of its
/// key that are still waiting.
pub async fn retried_row_under_skip(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1", "A2"]).await;
    relay.settle(&claim, &[failed(), published()]).await;
    assert_eq!(relay.expect_empty().await, None);
    assert_eq!(relay.store.retry_failed(&Selection::All).await.expect("retry"), 1);
    insert(h, &[row("A", "A3")]).await;
    assert_eq!(relay.drain().await, ["A1", "A3"]);
    assert_eq!(h.blocks().await, []);
}

/// Checks that a discarded event keeps the status FAILED, is no longer listed as a dead letter, and is
/// deleted by retention.
pub async fn failed_rows_are_discarded(h: &dyn Harness) {
    let (mut relay, all) = create_dead_letters(h).await;
    let discard =
        async |relay: &Relay, selection| relay.store.discard_failed(&selection).await.expect("discard");
    assert_eq!(discard(&relay, Selection::Ids(vec![all[3].id])).await, 1);
    assert_eq!(discard(&relay, Selection::Ids(vec![all[3].id])).await, 0);
    let row = h.rows().await[0].clone();
    assert_eq!(
        (row.status.as_str(), row.receipt.as_deref(), row.failed, row.settled),
        ("FAILED", Some(DISCARDED), false, true)
    );
    assert_eq!(types(&relay.store.failed(&Selection::All, 100).await.expect("failed")), ["X1", "C1", "B1"]);
    assert_eq!(stats_of(&relay, "default").await.failed, 2);
    assert_eq!(relay.store.retry_failed(&Selection::Ids(vec![all[3].id])).await.expect("retry"), 0);
    assert_eq!(discard(&relay, Selection::Queue("default".into())).await, 2);
    assert_eq!(discard(&relay, Selection::All).await, 1);
    assert_eq!(relay.expect_empty().await, None);
    h.age(relay.policy.keep_for * 2).await;
    assert_eq!(relay.store.purge(&relay.policy, 100).await.expect("purge"), 3);
}

/// Checks that the retention period starts when an event is discarded, not when it failed. This gives
/// operators time to inspect the event.
pub async fn retention_of_a_discarded_row_begins_anew(h: &dyn Harness) {
    insert(h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, failed()).await;
    h.age(relay.policy.keep_for * 2).await;
    assert_eq!(relay.store.discard_failed(&Selection::All).await.expect("discard"), 1);
    assert_eq!(relay.store.purge(&relay.policy, 100).await.expect("purge"), 0);
    h.age(relay.policy.keep_for * 2).await;
    assert_eq!(relay.store.purge(&relay.policy, 100).await.expect("purge"), 1);
}

/// Checks that delivered events are deleted in limited batches after their retention period, and that dead
/// letters are kept.
pub async fn retention_takes_delivered_rows(h: &dyn Harness) {
    let rows: Vec<_> = (0..10).map(|n| row(&format!("K{n}"), "x")).collect();
    insert(h, &rows).await;
    insert(h, &[row("A", "other").queue("other")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.rows().await;
    let mut verdicts = vec![published(); 10];
    verdicts[3] = failed();
    relay.settle(&claim, &verdicts).await;
    let mut other = Relay::with(h, |policy| policy.name = "other".to_owned()).await;
    assert_eq!(other.drain().await, ["other"]);
    let policy = std::sync::Arc::clone(&relay.policy);
    let store = std::sync::Arc::clone(&relay.store);
    let purge = async |limit| store.purge(&policy, limit).await.expect("purge");
    assert_eq!(purge(100).await, 0);
    h.age(relay.policy.keep_for + HOUR).await;
    insert(h, &[row("N", "new"), row("W", "waits")]).await;
    let claim = relay.expect(&["new", "waits"]).await;
    relay.settle(&claim, &[published(), release()]).await;
    assert_eq!(purge(4).await, 4);
    let mut purged = 0;
    for _ in 0..10 {
        purged += purge(4).await;
    }
    assert_eq!(purged, 5);
    let mut left: Vec<_> = h.rows().await.into_iter().map(|row| (row.label, row.status)).collect();
    left.sort();
    let expected = [("new", "PUBLISHED"), ("other", "PUBLISHED"), ("waits", "PENDING"), ("x", "FAILED")];
    assert_eq!(left, expected.map(|(label, status)| (label.to_owned(), status.to_owned())));
}

/// Checks that retention deletes dead letters after `failed_keep_for`, not after `keep_for`.
pub async fn failed_keep_for_takes_failed_rows(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("B", "B1")]).await;
    let mut relay = Relay::with(h, |policy| policy.failed_keep_for = Some(HOUR * 48)).await;
    let claim = relay.rows().await;
    relay.settle(&claim, &[failed(), published()]).await;
    h.age(HOUR * 25).await;
    assert_eq!(relay.store.purge(&relay.policy, 100).await.expect("purge"), 1);
    h.age(HOUR * 25).await;
    assert_eq!(relay.store.purge(&relay.policy, 100).await.expect("purge"), 1);
    assert_eq!(h.rows().await, []);
}

/// Checks that the `outbox_in_flight` view shows a claimed event and its lease until the event is settled.
pub async fn in_flight_view(h: &dyn Harness) {
    let seqs = insert(h, &[row("A", "A1"), row("B", "B1")]).await;
    let mut relay = Relay::with(h, |policy| (policy.batch, policy.lease) = (1, HOUR)).await;
    let claim = relay.expect(&["A1"]).await;
    let in_flight = h.in_flight().await;
    assert_eq!(in_flight.iter().map(|(seq, ..)| *seq).collect::<Vec<_>>(), seqs[..1]);
    assert!(in_flight[0].2 > HOUR / 2 && in_flight[0].2 <= HOUR);
    relay.publish(&claim).await;
    assert_eq!(h.in_flight().await, []);
}

/// Checks that migrating takes the schema from `Missing` to `Current`, and that a second run applies nothing.
pub async fn migrations_run_once(h: &dyn Harness) {
    let store = h.unmigrated().await;
    assert_eq!(store.schema_state().await.expect("state"), SchemaState::Missing);
    let applied = store.migrate().await.expect("migrate");
    assert!(!applied.is_empty() && applied.is_sorted());
    let newest = applied[applied.len() - 1];
    assert_eq!(store.schema_state().await.expect("state"), SchemaState::Current { applied: newest });
    assert_eq!(store.migrate().await.expect("migrate"), [0; 0]);
    store.register_queues(&["default"]).await.expect("the migrated schema should be usable");
    store.close().await;
}

/// Checks that a WAL checkpoint succeeds while a claim is in flight, on engines that support checkpoints.
pub async fn checkpoint_beside_work(h: &dyn Harness) {
    insert(h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(h, 10).await;
    let claim = relay.expect(&["A1"]).await;
    let checkpoint = relay.store.checkpoint().await.expect("checkpoint");
    assert_eq!(checkpoint.is_some(), !h.concurrent_writers());
    if let Some(checkpoint) = checkpoint {
        assert!(checkpoint.checkpointed_frames <= checkpoint.wal_frames);
    }
    relay.publish(&claim).await;
    assert_eq!(h.rows().await[0].status, "PUBLISHED");
}
