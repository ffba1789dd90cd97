//! Tests that idle SQLite queues take no write lock, and that their claimers wake up without a poll.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use outbox_sqlite::{SqliteOptions, SqliteStore};
use outbox_store::jobs::JobsClaimed;
use outbox_store::{
    Claim, ClaimLimits, ClaimOutcome, Claimed, JobPolicy, Ordering, QueuePolicy, Remainder, Store,
    StoreError, Verdict,
};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::contract::{BatchClaimer, Harness, StoreExt};
use outbox_tests::harness::SqliteHarness;
use tokio::time::timeout;

use crate::jobs::worker::{HOUR, Worker};

const PUBLISHED: Verdict = Verdict::Published { receipt: None };
const IN_AN_HOUR: &str = "(unixepoch() + 3600) * 1000";

/// How long a test checks that a wait continues. A slow machine can only hide a failure.
const QUIET_DURATION: Duration = Duration::from_millis(150);

struct Relay {
    store: Arc<dyn Store>,
    policy: Arc<QueuePolicy>,
    claimer: BatchClaimer,
}

impl Relay {
    async fn new(h: &SqliteHarness) -> Self {
        Self::with(h.store().await, QueuePolicy { batch: 4, ..QueuePolicy::named("default") })
    }

    fn with(store: Arc<dyn Store>, policy: QueuePolicy) -> Self {
        let policy = Arc::new(QueuePolicy { lease: HOUR, ..policy });
        Self { claimer: store.batch_claimer(Arc::clone(&policy)), store, policy }
    }

    async fn claim(&mut self) -> Claimed {
        self.claimer.claim().await.expect("claim")
    }

    async fn outcome(&mut self) -> ClaimOutcome {
        self.claimer.claim_within(ClaimLimits::of(&self.policy)).await.expect("claim")
    }

    async fn rows(&mut self) -> Claim {
        self.rows_and_remainder().await.0
    }

    async fn rows_and_remainder(&mut self) -> (Claim, Remainder) {
        match self.outcome().await {
            ClaimOutcome { claimed: Claimed::Rows(claim), remainder, .. } => (claim, remainder),
            other => panic!("expected events, got {other:?}"),
        }
    }

    async fn settle(&self, claim: &Claim, verdict: Verdict) {
        self.store.settle(&self.policy, claim, &vec![verdict; claim.events.len()], 0).await.expect("settle");
    }

    /// Leaves a retry of key A, and a parked event behind it.
    async fn block_a_key(&mut self, h: &SqliteHarness) {
        insert(h, &self.policy.name, "A", "NULL").await;
        let claim = self.rows().await;
        self.settle(&claim, Verdict::Retry { after: HOUR, error: "failed".to_owned() }).await;
        insert(h, &self.policy.name, "A", "NULL").await;
        assert!(matches!(self.claim().await, Claimed::Busy));
        assert!(matches!(self.claim().await, Claimed::Empty { .. }));
    }
}

async fn insert(h: &SqliteHarness, queue: &str, key: &str, available_at: &str) {
    let columns = "queue, aggregate_type, aggregate_id, available_at";
    h.edit(&format!("INSERT INTO outbox_tasks ({columns}) VALUES ('{queue}', 'T', '{key}', {available_at})"))
        .await;
}

/// Checks that `wait` continues until `change` has run, and then ends.
async fn assert_ended_by<T>(wait: impl Future<Output = ()>, change: impl Future<Output = T>) -> T {
    let mut wait = pin!(wait);
    assert!(timeout(QUIET_DURATION, &mut wait).await.is_err(), "the wait ended without a reason");
    let (woken, output) = tokio::join!(timeout(HANG_TIMEOUT, wait), change);
    woken.expect("the change did not end the wait");
    output
}

/// Without a busy timeout, every attempt to take the write lock fails while the application holds it.
#[tokio::test]
async fn idle_queues_take_no_write_lock() {
    let h = SqliteHarness::new().await;
    let options = SqliteOptions { busy_timeout: Duration::ZERO, ..SqliteOptions::new(h.path(), "relay") };
    let store: Arc<dyn Store> = Arc::new(SqliteStore::open(options).await.expect("open"));
    let (mut relays, mut workers) = (Vec::new(), Vec::new());
    for ordering in [Ordering::Key, Ordering::None] {
        for state in ["empty", "future", "paused", "in-flight"] {
            let [events, jobs] = ["events", "jobs"].map(|kind| format!("{kind}-{ordering:?}-{state}"));
            let mut relay =
                Relay::with(Arc::clone(&store), QueuePolicy { ordering, ..QueuePolicy::named(&events) });
            let mut policy = JobPolicy::default();
            policy.ordering = ordering;
            let mut worker = Worker::declare(Arc::clone(&store), &jobs, &policy).await;
            for queue in [&events, &jobs] {
                if state != "empty" {
                    insert(&h, queue, "A", if state == "future" { IN_AN_HOUR } else { "NULL" }).await;
                }
                store.set_paused(queue, state == "paused").await.expect("pause");
            }
            relay.claim().await;
            worker.claim(2).await;
            relays.push(relay);
            workers.push(worker);
        }
    }
    let mut blocked = Relay::with(Arc::clone(&store), QueuePolicy::named("blocked"));
    blocked.block_a_key(&h).await;
    relays.push(blocked);
    insert(&h, "busy", "A", "NULL").await;

    h.edit("BEGIN IMMEDIATE").await;
    for _ in 0..2 {
        for Relay { claimer, policy, .. } in &mut relays {
            claimer.claim().await.expect(&policy.name);
            store.sweep(policy).await.expect("sweep");
            store.recover_orphans(policy).await.expect("recover orphans");
            store.purge(policy, 100).await.expect("purge");
        }
        for worker in &mut workers {
            let claimed = worker.try_claim(1, false).await;
            let is_idle = matches!(claimed, JobsClaimed::Nothing(Claimed::Empty { .. } | Claimed::Paused));
            assert!(is_idle, "{}: {claimed:?}", worker.policy.name);
            worker.jobs().take_sql_acks(&worker.policy.name, 100).await.expect("take acks");
        }
    }
    let busy = store.batch_claimer(Arc::new(QueuePolicy::named("busy"))).claim().await;
    assert!(matches!(busy, Err(StoreError::Conflict(_))), "{busy:?}");
}

#[tokio::test]
async fn every_kind_of_work_wakes_a_claimer_but_other_queues_do_not() {
    for change in [
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('T', 'B')",
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, settled_at) VALUES ('T', 'B', 1)",
        "UPDATE outbox_tasks SET available_at = (unixepoch() + 1) * 1000 WHERE seq = 1",
        "UPDATE outbox_tasks SET status = 'PUBLISHED' WHERE seq = 1",
        "UPDATE outbox_tasks SET queue = 'default' WHERE queue = 'other'",
        "UPDATE outbox_queues SET ordered = 0",
        "DELETE FROM outbox_queues",
    ] {
        let h = SqliteHarness::new().await;
        let mut relay = Relay::new(&h).await;
        relay.block_a_key(&h).await;
        insert(&h, "other", "B", "NULL").await;
        assert_ended_by(relay.claimer.wait(HOUR), h.edit(change)).await;
    }
}

#[tokio::test]
async fn the_stores_own_commits_wake_its_claimers() {
    let h = SqliteHarness::new().await;
    let mut relay = Relay::new(&h).await;
    let admin = Relay::with(Arc::clone(&relay.store), QueuePolicy::named("default"));
    insert(&h, "default", "A", "NULL").await;
    admin.store.set_paused("default", true).await.expect("pause");
    assert!(matches!(relay.claim().await, Claimed::Paused));
    assert_ended_by(relay.claimer.wait(HOUR), admin.store.set_paused("default", false))
        .await
        .expect("resume");

    for verdict in [Verdict::Requeue, Verdict::Retry { after: QUIET_DURATION, error: "failed".to_owned() }] {
        let (claim, remainder) = relay.rows_and_remainder().await;
        assert_eq!(remainder, Remainder::Nothing);
        assert_ended_by(relay.claimer.wait(HOUR), admin.settle(&claim, verdict)).await;
    }
    relay.rows().await;
    h.expire_claims().await;
    assert_ended_by(relay.claimer.wait(HOUR), admin.store.sweep(&admin.policy)).await.expect("sweep");
    relay.rows().await;
}

#[tokio::test]
async fn an_event_behind_a_key_in_flight_wakes_the_claimer_only_after_the_settle() {
    let h = SqliteHarness::new().await;
    let (mut first, mut second) = (Relay::new(&h).await, Relay::new(&h).await);
    insert(&h, "default", "A", "NULL").await;
    let claim = first.rows().await;
    for key in ["A", "B"] {
        insert(&h, "default", key, "NULL").await;
    }
    assert_eq!(second.rows_and_remainder().await.1, Remainder::Held);
    assert_ended_by(second.claimer.wait(HOUR), first.settle(&claim, PUBLISHED)).await;
    second.rows().await;
}

#[tokio::test]
async fn a_worker_wakes_for_a_job_and_for_a_new_policy() {
    let h = SqliteHarness::new().await;
    let mut worker = Worker::new(&h).await;
    worker.expect([]).await;
    assert_ended_by(worker.claimer.wait(HOUR), insert(&h, "default", "A", "NULL")).await;
    worker.expect([""]).await;
    assert_ended_by(worker.claimer.wait(HOUR), h.edit("UPDATE outbox_queues SET job_policy = NULL")).await;
    assert!(matches!(worker.try_claim(1, false).await, JobsClaimed::PolicyChanged));
}

#[tokio::test]
async fn an_idle_claimer_reports_a_deleted_file() {
    let h = SqliteHarness::new().await;
    let mut relay = Relay::new(&h).await;
    relay.claim().await;
    assert_ended_by(relay.claimer.wait(HOUR), tokio::fs::remove_file(h.path())).await.expect("remove");
    assert!(matches!(relay.claimer.claim().await, Err(StoreError::Unfit(_))));
}

#[tokio::test]
async fn lingering_ends_once_more_than_a_batch_waits() {
    let h = SqliteHarness::new().await;
    let mut relay = Relay::new(&h).await;
    insert(&h, "default", "A", "NULL").await;
    relay.rows().await;
    for _ in 0..relay.policy.batch {
        insert(&h, "default", "B", "NULL").await;
    }
    assert_ended_by(relay.claimer.linger(HOUR), insert(&h, "default", "C", "1")).await;
    assert_eq!(relay.rows_and_remainder().await.1, Remainder::Claimable);
}

#[tokio::test]
async fn a_relay_that_loses_a_race_stands_by_until_the_other_falls_behind() {
    let h = SqliteHarness::new().await;
    let (mut first, mut second) = (Relay::new(&h).await, Relay::new(&h).await);
    second.claim().await;
    second.claimer.linger(HOUR).await;
    assert_ended_by(second.claimer.wait(HOUR), insert(&h, "default", "A", "NULL")).await;
    for key in ["B", "C", "D"] {
        first.rows().await;
        insert(&h, "default", key, "NULL").await;
        assert!(matches!(
            second.outcome().await,
            ClaimOutcome { claimed: Claimed::Busy, is_contended: true, .. }
        ));
    }
    for _ in 0..second.policy.batch {
        insert(&h, "default", "E", "NULL").await;
    }
    second.rows().await;
}

#[tokio::test]
async fn a_relay_stops_standing_by_when_the_other_has_more_events_than_its_sink_sends_at_once() {
    let h = SqliteHarness::new().await;
    let (mut first, mut second) = (Relay::new(&h).await, Relay::new(&h).await);
    let mut limits = ClaimLimits::of(&second.policy);
    limits.concurrency = 2;
    second.claim().await;
    second.claimer.linger(HOUR).await;
    assert_ended_by(second.claimer.wait(HOUR), insert(&h, "default", "A", "NULL")).await;
    for (key, helps) in [("B", false), ("C", false), ("D", true)] {
        first.rows().await;
        insert(&h, "default", key, "NULL").await;
        let claimed = second.claimer.claim_within(limits).await.expect("claim").claimed;
        assert_eq!(matches!(claimed, Claimed::Rows(_)), helps, "{key}: {claimed:?}");
    }
}
