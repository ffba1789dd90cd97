//! Tests that neither a key's backlog nor many running jobs starve other keys.

use std::time::Instant;

use outbox_store::jobs::{JobReport, JobsClaimed};
use outbox_store::{Claimed, JobPolicy, OnFailed, Ordering};
use outbox_tests::contract::{When, insert, row};
use outbox_tests::harness::{SqlHarness, SqliteHarness};

use super::worker::{ACK, HOUR, Worker};
use crate::engines::on_each_engine;

pub(super) fn backlog() -> usize {
    if outbox_tests::is_long_run() { 100_000 } else { 5000 }
}

/// Inserts jobs with the label `bulk`. `key` is a SQL expression that may use the job's number `n`.
pub(super) async fn insert_bulk(h: &dyn SqlHarness, count: usize, key: &str) {
    h.sql(&format!(
        "WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count})
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type)
         SELECT 'Order', {key}, 'bulk' FROM numbers"
    ))
    .await;
}

#[allow(clippy::print_stderr, reason = "reports the cost when run with --nocapture")]
fn print_cost(worker: &Worker, started: Instant) {
    eprintln!("passed {} jobs with {} claims in {:.1?}", backlog(), worker.claims, started.elapsed());
}

/// Claims one job at a time and acks it at once, until key `B` gets its turn.
async fn ack_until_key_b_runs(h: &dyn SqlHarness) {
    let (mut worker, started, mut next_seq) = (Worker::new(h).await, Instant::now(), 1);
    while worker.claims < backlog() / 500 {
        for job in worker.claim(1).await {
            if job.event.aggregate_id == "B" {
                return print_cost(&worker, started);
            }
            assert_eq!(job.event.seq, next_seq);
            next_seq += 1;
            worker.report(job.token, ACK).await;
        }
    }
    panic!("key B has not run after {} claims", worker.claims);
}

#[tokio::test]
async fn a_backlog_behind_a_running_job_does_not_starve_other_keys() {
    on_each_engine(async |h| {
        insert_bulk(h, backlog(), "'A'").await;
        insert(h, &[row("B", "B1")]).await;
        let (mut worker, started) = (Worker::new(h).await, Instant::now());
        for key in ["A", "B"] {
            assert_eq!(worker.claim(1).await[0].event.aggregate_id, key);
        }
        print_cost(&worker, started);
        assert!(worker.claims <= backlog() / 500, "{} claims", worker.claims);
    })
    .await;
}

#[tokio::test]
async fn a_backlog_of_short_jobs_does_not_starve_other_keys() {
    on_each_engine(async |h| {
        insert_bulk(h, backlog(), "'A'").await;
        insert(h, &[row("B", "B1")]).await;
        ack_until_key_b_runs(h).await;
    })
    .await;
}

/// Claims find delayed jobs through a different index.
#[tokio::test]
async fn a_backlog_of_short_delayed_jobs_does_not_starve_other_keys() {
    on_each_engine(async |h| {
        insert_bulk(h, backlog(), "'A'").await;
        h.sql("UPDATE outbox_tasks SET available_at = created_at").await;
        h.make_due(&insert(h, &[row("B", "B1").when(When::In(HOUR))]).await).await;
        ack_until_key_b_runs(h).await;
    })
    .await;
}

/// The later delayed jobs became due first, but have to wait for the ready ones.
#[tokio::test]
async fn a_delayed_job_does_not_wait_for_the_jobs_that_were_enqueued_after_it() {
    on_each_engine(async |h| {
        let early = insert(h, &[row("A", "early").when(When::In(HOUR))]).await;
        insert_bulk(h, 140, "CAST(n AS text)").await;
        h.sql(&format!("UPDATE outbox_tasks SET available_at = created_at WHERE seq > {} + 100", early[0]))
            .await;
        h.make_due(&early).await;
        let mut worker = Worker::new(h).await;
        for _ in 0..4 {
            let job = worker.claim(1).await.remove(0);
            if job.event.seq == early[0] {
                return;
            }
            worker.report(job.token, ACK).await;
        }
        panic!("the delayed job has not had a turn");
    })
    .await;
}

/// The search for a key's next job has to skip its delayed jobs.
#[tokio::test]
async fn delayed_jobs_do_not_hide_the_next_job_of_their_key() {
    for (on_failed, expected) in [(OnFailed::Skip, &["A2", "A3"][..]), (OnFailed::Block, &["A2"])] {
        let mut policy = JobPolicy::default();
        policy.on_failed = on_failed;
        on_each_engine(async |h| {
            let mut worker = Worker::declare(h.store().await, "default", &policy).await;
            for label in ["A1", "A2", "dead", "A3"] {
                insert(h, &[row("A", label)]).await;
                insert_delayed_jobs(h).await;
            }
            let [mut running] = worker.expect(["A1"]).await;
            h.sql("UPDATE outbox_tasks SET status = 'FAILED' WHERE event_type = 'dead'").await;
            for label in expected {
                worker.report(running, ACK).await;
                [running] = worker.expect([label]).await;
            }
            worker.report(running, ACK).await;
            worker.expect([]).await;
        })
        .await;
    }
}

/// A claim holds SQLite's write lock, so it must not read a whole backlog.
#[tokio::test]
async fn one_claim_on_sqlite_skips_only_some_of_the_delayed_jobs_of_a_key() {
    let h = SqliteHarness::new().await;
    let mut worker = Worker::new(&h).await;
    insert(&h, &[row("A", "A1")]).await;
    insert_delayed_jobs(&h).await;
    let [job] = worker.expect(["A1"]).await;
    worker.report(job, ACK).await;
    let blocked_keys = async || h.texts("SELECT aggregate_id FROM outbox_blocked_keys").await;
    assert!(matches!(worker.try_claim(1, false).await, JobsClaimed::Nothing(Claimed::Busy)));
    assert_eq!(blocked_keys().await, ["A"]);
    worker.expect([]).await;
    assert!(blocked_keys().await.is_empty());
}

/// Inserts a backlog for key `A` that is due in an hour.
async fn insert_delayed_jobs(h: &dyn SqlHarness) {
    insert(h, &[row("A", "delayed").when(When::In(HOUR))]).await;
    h.sql(&format!(
        "WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {})
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, available_at)
         SELECT aggregate_type, aggregate_id, event_type, available_at
         FROM numbers, (SELECT * FROM outbox_tasks ORDER BY seq DESC LIMIT 1) AS last_job",
        backlog()
    ))
    .await;
}

#[tokio::test]
async fn a_thousand_running_jobs_do_not_starve_other_keys() {
    on_each_engine(async |h| {
        insert_bulk(h, 2000, "CAST(n % 1000 AS text)").await;
        let mut worker = Worker::new(h).await;
        let running = worker.expect(["bulk"; 1000]).await;
        insert(h, &[row("B", "B1")]).await;
        assert_eq!(worker.claim(1).await[0].event.aggregate_id, "B");
        worker.report(running[999], ACK).await;
        assert_eq!(worker.claim(1).await[0].event.seq, 2000);
        worker.expect([]).await;
    })
    .await;
}

#[tokio::test]
async fn a_job_that_is_always_due_does_not_starve_a_single_slot() {
    for ordering in [Ordering::Key, Ordering::None] {
        on_each_engine(async |h| {
            let mut policy = JobPolicy::default();
            policy.ordering = ordering;
            let mut worker = Worker::declare(h.store().await, "default", &policy).await;
            insert(h, &[row("A", "snoozes")]).await;
            insert_bulk(h, 16, "'B'").await;
            let mut completed = 0;
            for _ in 0..15 {
                let job = worker.claim(1).await.remove(0);
                let snoozes = job.event.aggregate_id == "A";
                completed += u32::from(!snoozes);
                worker.report(job.token, if snoozes { JobReport::REQUEUE } else { ACK }).await;
            }
            assert!(completed >= 5, "{completed} jobs completed with {ordering:?}");
        })
        .await;
    }
}

#[tokio::test]
async fn keys_with_parked_jobs_take_turns() {
    on_each_engine(async |h| {
        insert_bulk(h, 40, "CASE WHEN n <= 20 THEN 'A' ELSE 'B' END").await;
        let mut worker = Worker::new(h).await;
        let running = worker.expect(["bulk"; 2]).await;
        worker.expect([]).await;
        for token in running {
            worker.report(token, ACK).await;
        }
        for _ in 0..15 {
            let job = worker.claim(1).await.remove(0);
            if job.event.aggregate_id == "B" {
                return;
            }
            worker.report(job.token, ACK).await;
        }
        panic!("key B has not had a turn");
    })
    .await;
}
