//! Tests `outbox_take_jobs_v1` beside other transactions.

use std::pin::pin;
use std::slice;
use std::sync::Arc;

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::jobs::poison::SUSPECT_LOST_COUNT;
use outbox_store::jobs::{JobsClaimed, LeaseRequest};
use outbox_store::limits::QueueLimits;
use outbox_store::stored_error::SNOOZED;
use outbox_store::{Claimed, JobPolicy};
use outbox_tests::contract::{Harness, When, insert, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use outbox_tests::pgbouncer::Pgbouncer;
use outbox_tests::postgres::{shared, until_true};
use sqlx::{Connection, PgConnection};

use super::postgres::run;
use super::worker::{ACK, HOUR, Worker, keyless, labels};
use crate::engines::on_each_postgres;

const WAITS_FOR_GATE: &str =
    "EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory')";

/// Returns a worker that has a scan cursor.
async fn worker(h: &PostgresHarness, policy: &JobPolicy) -> Worker {
    let mut worker = Worker::declare(h.store().await, "default", policy).await;
    worker.expect([]).await;
    worker
}

/// Replaces a function with one that waits for a lock if `condition` is true, and then returns `result`. Returns the connection that holds the lock.
async fn close_gate(h: &PostgresHarness, signature: &str, condition: &str, result: &str) -> PgConnection {
    let mut gate = PgConnection::connect(h.url()).await.unwrap();
    let definition = format!(
        "LANGUAGE sql SET lock_timeout = 0 AS $$ SELECT pg_advisory_xact_lock_shared(1) WHERE {condition}; SELECT {result} $$"
    );
    run(
        &mut gate,
        &format!("CREATE OR REPLACE FUNCTION {signature} {definition}; SELECT pg_advisory_lock(1)"),
    )
    .await;
    gate
}

/// Runs `action` while the worker's claim waits at the gate, and returns the claim's result.
async fn during_claim(
    worker: &mut Worker,
    max: usize,
    mut gate: PgConnection,
    action: impl Future<Output = ()>,
) -> JobsClaimed {
    let mut claim = pin!(worker.try_claim(max, false));
    tokio::select! {
        claimed = &mut claim => panic!("the claim has passed the gate: {claimed:?}"),
        waiting = until_true(&mut gate, WAITS_FOR_GATE) => waiting.unwrap(),
    }
    action.await;
    gate.close().await.unwrap();
    claim.await
}

#[tokio::test]
async fn only_jobs_with_keys_need_the_queue_lock() {
    on_each_postgres(async |h| {
        let mut worker = worker(h, &JobPolicy::default()).await;
        let mut transaction = h.begin().await;
        transaction.lock_queue("default").await;
        insert(h, &[keyless("1")]).await;
        assert_eq!(labels(&worker.claim(1).await), ["1"]);

        insert(h, &[row("A", "A1")]).await;
        let claimed = worker.claimer.claim_jobs(&[LeaseRequest::new("worker".into(), HOUR)], false).await;
        assert!(matches!(claimed, Ok(JobsClaimed::Nothing(Claimed::Busy))), "{claimed:?}");
        transaction.rollback().await;
        worker.expect(["A1"]).await;
    })
    .await;
}

#[tokio::test]
async fn an_ack_is_kept_if_its_claim_cannot_lock_the_queue() {
    on_each_postgres(async |h| {
        let mut worker = worker(h, &JobPolicy::default()).await;
        insert(h, &[keyless("1"), row("A", "A1")]).await;
        let acks = [(worker.claim(1).await[0].token, ACK)];
        let mut transaction = h.begin().await;
        transaction.lock_queue("default").await;
        let requests = [LeaseRequest::new("worker".into(), HOUR)];
        let (replies, jobs) = worker.claimer.ack_and_claim(&acks, &requests, false).await.unwrap().unwrap();
        assert!(replies[0].finished.is_some() && jobs.is_empty(), "{replies:?} {jobs:?}");
        transaction.rollback().await;
    })
    .await;
}

#[tokio::test]
async fn a_limit_that_is_set_before_the_claim_has_the_queue_lock_applies() {
    on_each_postgres(async |h| {
        let mut worker = worker(h, &JobPolicy::default()).await;
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        h.sql("ALTER FUNCTION outbox_take_jobs_lock_queue_v1 RENAME TO lock_queue").await;
        let lock = "outbox_take_jobs_lock_queue_v1(text, text, boolean) RETURNS boolean";
        let gate = close_gate(h, lock, "true", "public.lock_queue($1, $2, $3)").await;
        let limit = async {
            h.store().await.set_limits("default", QueueLimits::new(Some(1), None)).await.map(drop).unwrap();
        };
        let JobsClaimed::Jobs(jobs) = during_claim(&mut worker, 2, gate, limit).await else {
            panic!("no jobs")
        };
        assert_eq!(labels(&jobs), ["A1"]);
    })
    .await;
}

#[tokio::test]
async fn a_locked_job_is_skipped_and_taken_later() {
    on_each_postgres(async |h| {
        let mut worker = worker(h, &JobPolicy::default()).await;
        let seqs = insert(h, &["1", "2", "3"].map(keyless)).await;
        let mut transaction = h.begin().await;
        transaction.lock_row(seqs[0]).await;
        for label in ["2", "3"] {
            assert_eq!(labels(&worker.claim(1).await), [label]);
        }
        transaction.rollback().await;
        worker.expect(["1"]).await;
    })
    .await;
}

#[tokio::test]
async fn skipping_locked_jobs_does_not_start_a_second_job_of_a_key() {
    on_each_postgres(async |h| {
        let mut worker = worker(h, &JobPolicy::default()).await;
        insert(h, &[row("A", "A1")]).await;
        worker.expect(["A1"]).await;
        let seqs = insert(h, &[keyless("1"), keyless("2"), row("A", "A2"), keyless("3")]).await;
        let mut transaction = h.begin().await;
        for &seq in &seqs[..2] {
            transaction.lock_row(seq).await;
        }
        assert_eq!(labels(&worker.claim(1).await), ["3"]);
        transaction.rollback().await;
    })
    .await;
}

#[tokio::test]
async fn a_suspect_is_deferred_with_or_without_a_key() {
    for suspect in [keyless("suspect"), row("A", "suspect")] {
        on_each_postgres(async |h| {
            let mut worker = worker(h, &JobPolicy::default()).await;
            insert(h, slice::from_ref(&suspect)).await;
            h.sql(&format!("UPDATE outbox_tasks SET lost_count = {SUSPECT_LOST_COUNT}")).await;
            let claimed = worker.try_claim(1, true).await;
            assert!(matches!(claimed, JobsClaimed::Nothing(_)), "{claimed:?}");
            assert_eq!(h.texts("SELECT last_error FROM outbox_tasks").await, [SNOOZED]);
        })
        .await;
    }
}

#[tokio::test]
async fn a_job_that_commits_during_the_claim_is_not_overtaken() {
    on_each_postgres(async |h| {
        let mut policy = JobPolicy::default();
        policy.max_in_flight = Some(100);
        let mut worker = worker(h, &policy).await;
        let mut transaction = h.begin().await;
        transaction.insert(&row("A", "A1")).await;
        worker.expect([]).await;
        insert(h, &[row("B", "B1")]).await;
        transaction.insert(&row("A", "A2")).await;

        // The limits are checked between the look at the queue and the scan.
        let admit = "outbox_admit_v1(p_queue text, p_wanted int, out admitted int, out wait_us bigint)";
        let gate = close_gate(h, admit, "true", "p_wanted, 0::bigint").await;
        let JobsClaimed::Jobs(jobs) = during_claim(&mut worker, 5, gate, transaction.commit()).await else {
            panic!("no jobs")
        };
        assert_eq!(labels(&jobs), ["A1", "B1"]);
    })
    .await;
}

#[tokio::test]
async fn a_general_claim_replaces_a_job_that_was_taken_after_its_scan() {
    on_each_postgres(async |h| {
        let mut taker = worker(h, &JobPolicy::default()).await;
        insert(h, &["1", "2"].map(keyless)).await;
        // The scan of the general claim weighs the rows after it has read them.
        let gate = close_gate(h, "outbox_row_weight_v1(p_lost_count int) RETURNS float8", "true", "1").await;
        let take = async { assert_eq!(labels(&taker.claim(1).await), ["1"]) };
        let JobsClaimed::Jobs(jobs) = during_claim(&mut Worker::new(h).await, 1, gate, take).await else {
            panic!("no jobs")
        };
        assert_eq!(labels(&jobs), ["2"]);
    })
    .await;
}

#[tokio::test]
async fn a_due_job_goes_before_the_later_jobs_of_its_key_in_every_turn() {
    on_each_postgres(async |h| {
        let mut worker = worker(h, &JobPolicy::default()).await;
        for key in ["A", "B", "C", "D", "E", "F"] {
            insert(h, &[row(key, "delayed").when(When::In(HOUR)), row(key, "later")]).await;
            h.make_due(&[]).await;
            let mut started = Vec::new();
            while let [job] = &worker.claim(1).await[..] {
                started.extend(job.event.event_type.clone());
                worker.report(job.token, ACK).await;
            }
            assert_eq!(started, ["delayed", "later"]);
        }
    })
    .await;
}

/// Behind a pooler, only the epoch shows that a crash has undone claims.
#[tokio::test]
async fn a_new_epoch_resets_the_cursor_behind_a_pooler() {
    let pooler = Pgbouncer::start(shared(), "pool_mode = session").unwrap();
    let h = &PostgresHarness::new(shared()).await;
    let options =
        PostgresOptions { behind_pooler: true, ..PostgresOptions::from_url(&pooler.url(h.url())).unwrap() };
    let store = Arc::new(PostgresStore::connect(options).await.unwrap());
    let mut worker = Worker::declare(store, "default", &JobPolicy::default()).await;
    insert(h, &["1", "2", "3", "4"].map(keyless)).await;
    let mut jobs = worker.claim(1).await;
    for label in ["2", "3", "4"] {
        jobs = worker.ack_and_claim(&[jobs[0].token]).await.1;
        assert_eq!(labels(&jobs), [label]);
    }
    run(
        &mut PgConnection::connect(h.url()).await.unwrap(),
        "ALTER TABLE outbox_tasks DISABLE TRIGGER outbox_put_back;
         UPDATE outbox_tasks SET status = 'PENDING', settled_at = NULL, claim_token = NULL WHERE event_type = '1';
         CREATE OR REPLACE FUNCTION outbox_cursor_epoch_v1() RETURNS text LANGUAGE sql AS $$ SELECT 'after the crash' $$",
    )
    .await;
    worker.expect(["1"]).await;
}
