//! Tests `max_in_flight_per_key`. The model test combines it with the other features.

use outbox_store::{Change, JobPolicy, OnFailed, Ordering};
use outbox_tests::contract::{insert, row};
use outbox_tests::harness::SqlHarness;

use super::backlog::{backlog, insert_bulk};
use super::worker::{ACK, REQUEUE, Worker, nack};
use crate::engines::on_each_engine;

pub(super) fn policy(max_per_key: Option<u32>) -> JobPolicy {
    let mut policy = JobPolicy::default();
    (policy.ordering, policy.max_in_flight_per_key) = (Ordering::None, max_per_key);
    policy
}

async fn worker(h: &dyn SqlHarness, max_per_key: u32) -> Worker {
    Worker::declare(h.store().await, "default", &policy(Some(max_per_key))).await
}

/// Runs one job, and returns its key.
async fn run_next(worker: &mut Worker) -> String {
    let job = worker.claim(1).await.remove(0);
    worker.report(job.token, ACK).await;
    job.event.aggregate_id
}

#[tokio::test]
async fn a_small_key_gets_past_a_backlog_and_then_alternates_with_it() {
    on_each_engine(async |h| {
        insert_bulk(h, backlog(), "'big'").await;
        insert_bulk(h, 10, "'small'").await;
        let (mut worker, mut starts) = (worker(h, 4).await, 0);
        while run_next(&mut worker).await == "big" {
            starts += 1;
            assert!(starts <= backlog() / 2000 + 3, "the small key has not run after {starts} jobs");
        }
        let mut keys = Vec::new();
        for _ in 0..16 {
            keys.push(run_next(&mut worker).await);
        }
        assert!(keys.windows(2).all(|pair| pair[0] != pair[1]), "{keys:?}");
    })
    .await;
}

#[tokio::test]
async fn jobs_that_keep_failing_do_not_starve_a_later_job_of_their_key() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "failing"), row("A", "failing"), row("A", "healthy")]).await;
        let (mut worker, mut labels) = (worker(h, 1).await, Vec::new());
        for _ in 0..4 {
            let job = worker.claim(1).await.remove(0);
            worker.report(job.token, nack(false)).await;
            h.make_due(&[job.event.seq]).await;
            labels.extend(job.event.event_type);
        }
        assert_eq!(labels, ["failing", "failing", "healthy", "failing"]);
    })
    .await;
}

#[tokio::test]
async fn a_retry_starts_although_its_key_never_runs_out_of_new_jobs() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "retry"), row("A", "new"), row("A", "new")]).await;
        let (mut worker, mut attempts) = (worker(h, 1).await, 0);
        for _ in 0..20 {
            let job = worker.claim(1).await.remove(0);
            let is_retry = job.event.event_type.as_deref() == Some("retry");
            attempts += u32::from(is_retry);
            worker.report(job.token, if is_retry { REQUEUE } else { ACK }).await;
            if !is_retry {
                insert(h, &[row("A", "new")]).await;
            }
        }
        assert!((4..=10).contains(&attempts), "{attempts} of 20 starts");
    })
    .await;
}

#[tokio::test]
async fn a_cancelled_job_keeps_its_slot_after_its_row_is_deleted() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("A", "A2")]).await;
        let mut worker = worker(h, 1).await;
        let [running] = worker.expect(["A1"]).await;
        assert_eq!(
            worker.store.admin().change(&Change::CancelRunning, &[running.id], None).await.expect("cancel"),
            1
        );
        h.sql("DELETE FROM outbox_tasks WHERE event_type = 'A1'").await;
        worker.expect([]).await;
        worker.try_report(running, ACK).await;
        worker.expect(["A2"]).await;
    })
    .await;
}

#[tokio::test]
async fn the_jobs_behind_a_dead_letter_start_once_the_limit_replaces_the_ordering() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("A", "A2")]).await;
        let mut ordered = JobPolicy::default();
        ordered.on_failed = OnFailed::Block;
        let mut worker = Worker::declare(h.store().await, "default", &ordered).await;
        let [first] = worker.expect(["A1"]).await;
        worker.report(first, nack(true)).await;
        worker.expect([]).await;
        worker.replace_policy(&policy(Some(1))).await;
        worker.expect(["A2"]).await;
    })
    .await;
}

#[tokio::test]
async fn an_urgent_job_with_expired_leases_does_not_hide_the_next_urgent_job() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "first"), row("A", "parked")]).await;
        let mut worker = worker(h, 1).await;
        let [first] = worker.expect(["first"]).await;
        worker.report(first, ACK).await;
        insert(h, &[row("B", "suspect"), row("C", "urgent")]).await;
        h.sql("UPDATE outbox_tasks SET priority = 2, lost_count = 2 WHERE event_type = 'suspect'").await;
        h.sql("UPDATE outbox_tasks SET priority = 1 WHERE event_type = 'urgent'").await;
        let labels: Vec<_> =
            worker.claim(2).await.into_iter().filter_map(|job| job.event.event_type).collect();
        assert_eq!(labels, ["suspect", "urgent"]);
    })
    .await;
}

#[tokio::test]
async fn concurrent_workers_fill_the_limit_of_each_key_exactly() {
    on_each_engine(async |h| {
        insert_bulk(h, 500, "CAST(n % 5 AS text)").await;
        let (mut first, mut second, mut running) = (worker(h, 3).await, worker(h, 3).await, Vec::new());
        for _ in 0..10 {
            let jobs = tokio::join!(first.claim(2), second.claim(4));
            running.extend(jobs.0.into_iter().chain(jobs.1).map(|job| job.event.aggregate_id));
        }
        running.sort();
        assert_eq!(running.concat(), "000111222333444");
    })
    .await;
}

#[tokio::test]
async fn a_changed_limit_applies_to_the_parked_jobs() {
    on_each_engine(async |h| {
        insert_bulk(h, 6, "'A'").await;
        let mut worker = worker(h, 2).await;
        let [first, second] = worker.expect(["bulk"; 2]).await;
        worker.replace_policy(&policy(Some(1))).await;
        worker.report(first, ACK).await;
        worker.expect([]).await;
        worker.report(second, ACK).await;
        worker.expect(["bulk"]).await;
        worker.replace_policy(&policy(None)).await;
        worker.expect(["bulk"; 3]).await;
    })
    .await;
}

#[tokio::test]
async fn the_statistics_name_the_keys_whose_jobs_wait_for_the_limit() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
        let mut worker = worker(h, 1).await;
        let [running, _] = worker.expect(["A1", "B1"]).await;
        let stats = worker.store.admin().job_stats().await.expect("statistics").remove(0);
        let keys: Vec<_> = stats.limited_keys.iter().map(|key| (key.key.1.as_str(), key.id)).collect();
        assert_eq!((keys, stats.due_for), (vec![("A", Some(running.id))], None));

        insert(h, &[row("C", "C1")]).await;
        let stats = worker.store.admin().job_stats().await.expect("statistics").remove(0);
        assert!(stats.due_for.is_some(), "a job that waits only for a worker does not count as due");
    })
    .await;
}
