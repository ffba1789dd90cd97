//! Tests that jobs start by priority, and keep it while they wait. The table of claims has the cases with small backlogs.

use std::collections::BTreeSet;

use outbox_store::jobs::JobsClaimed;
use outbox_store::{Claimed, JobPolicy};
use outbox_tests::contract::{NewRow, When, insert, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use outbox_tests::postgres::shared;

use super::backlog::insert_bulk;
use super::per_key::policy;
use super::worker::{ACK, HOUR, REQUEUE, SNOOZE, Worker, keyless, labels, nack};
use crate::engines::on_each_engine;

async fn worker(h: &dyn SqlHarness, max_per_key: Option<u32>) -> Worker {
    Worker::declare(h.store().await, "default", &policy(max_per_key)).await
}

/// Runs `count` jobs, one at a time, and returns their labels.
async fn run(worker: &mut Worker, count: usize) -> Vec<String> {
    let mut labels = Vec::new();
    for _ in 0..count {
        let job = worker.claim(1).await.remove(0);
        worker.report(job.token, ACK).await;
        labels.extend(job.event.event_type);
    }
    labels
}

fn urgent(count: usize, key: &str, priority: i16) -> Vec<NewRow> {
    (0..count).map(|_| row(key, key).priority(priority)).collect()
}

#[tokio::test]
async fn in_an_ordered_queue_only_jobs_without_a_key_start_by_priority() {
    on_each_engine(async |h| {
        let mut worker = Worker::new(h).await;
        // The second round starts with a cursor, so PostgreSQL uses its shortcuts.
        for _ in 0..2 {
            insert(h, &[keyless("negative").priority(-1), keyless("plain")]).await;
            insert(h, &[row("A", "A1"), row("A", "A2").priority(99)]).await;
            insert(h, &[keyless("5a").priority(5), keyless("9").priority(9), keyless("5b").priority(5)])
                .await;
            let stats = worker.store.admin().job_stats().await.expect("statistics");
            assert_eq!(stats[0].priority_ignored, 1);
            assert_eq!(run(&mut worker, 7).await, ["9", "5a", "5b", "negative", "plain", "A1", "A2"]);
        }
    })
    .await;
}

#[tokio::test]
async fn a_job_without_a_key_keeps_its_priority_in_an_ordered_queue_after_a_delay_retry_or_snooze() {
    on_each_engine(async |h| {
        let mut worker = Worker::new(h).await;
        insert_bulk(h, 50, "'A'").await;
        let delayed = (0..50).map(|n| keyless(&n.to_string()).when(When::In(HOUR)));
        h.make_due(&insert(h, &Vec::from_iter(delayed)).await).await;
        insert(h, &[keyless("urgent").priority(1).when(When::In(HOUR))]).await;
        for report in [nack(false), SNOOZE, ACK] {
            h.make_due(&[]).await;
            let mut urgent = None;
            for _ in 0..6 {
                let jobs = worker.claim(1).await;
                match labels(&jobs)[..] {
                    ["urgent"] => urgent = Some(jobs[0].token),
                    _ => worker.report(jobs[0].token, ACK).await,
                }
            }
            worker.report(urgent.expect("the urgent job has not started"), report).await;
        }
    })
    .await;
}

#[tokio::test]
async fn urgent_jobs_obey_limits_and_a_job_that_has_crashed_workers_starts_alone() {
    on_each_engine(async |h| {
        let mut policy = JobPolicy::default();
        policy.max_in_flight = Some(3);
        let mut worker = Worker::declare(h.store().await, "default", &policy).await;
        let jobs = [("1", 1), ("2", 2), ("3", 3), ("suspect", 4)];
        let seqs = insert(h, &jobs.map(|(label, priority)| keyless(label).priority(priority))).await;
        h.set_counts(seqs[3], 0, 2).await;
        assert_eq!(labels(&worker.claim(8).await), ["suspect"]);
        assert_eq!(BTreeSet::from_iter(labels(&worker.claim(8).await)), ["2", "3"].into());
        assert!(matches!(worker.try_claim(8, false).await, JobsClaimed::Limited(_)));
    })
    .await;
}

#[tokio::test]
async fn due_urgent_jobs_that_share_an_aggregate_id_run_one_at_a_time() {
    on_each_engine(async |h| {
        let mut worker = Worker::new(h).await;
        let jobs = Vec::from_iter((0..12).map(|_| keyless("same").priority(1).when(When::In(HOUR))));
        for batch in jobs.chunks(2) {
            h.make_due(&insert(h, batch).await).await;
            for _ in batch {
                let [job] = worker.expect(["same"]).await;
                worker.expect([]).await;
                worker.report(job, ACK).await;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_running_worker_uses_priorities_as_soon_as_their_index_is_built() {
    let h = &PostgresHarness::new(shared()).await;
    let mut worker = Worker::new(h).await;
    for has_index in [false, true, false] {
        match has_index {
            true => drop(worker.store.migrate().await.expect("migrate")),
            false => h.sql("DROP INDEX outbox_urgent_jobs").await,
        }
        for _ in 0..3 {
            insert(h, &[keyless("plain"), keyless("urgent").priority(1)]).await;
            assert_eq!(run(&mut worker, 2).await[0], if has_index { "urgent" } else { "plain" });
        }
    }
}

#[tokio::test]
async fn an_urgent_job_is_found_behind_several_pages_of_jobs_with_the_same_due_time() {
    on_each_engine(async |h| {
        insert_bulk(h, 2500, "'A'").await;
        insert(h, &urgent(2, "urgent", 9)).await;
        h.age(HOUR).await;
        h.sql(
            "UPDATE outbox_tasks SET available_at = (SELECT min(created_at) FROM outbox_tasks),
                priority = CASE event_type WHEN 'bulk' THEN seq % 3 ELSE priority END",
        )
        .await;
        insert(h, &urgent(10, "ready", 5)).await;
        // Half of the claims search. Up to two searches pass the backlog, and two more find the jobs.
        let labels = run(&mut worker(h, None).await, 8).await;
        assert_eq!(labels.iter().filter(|label| *label == "urgent").count(), 2, "{labels:?}");
    })
    .await;
}

#[tokio::test]
async fn urgent_jobs_wait_for_a_slot_without_hiding_other_keys_and_then_start_first() {
    on_each_engine(async |h| {
        insert_bulk(h, 50, "'A'").await;
        let mut worker = worker(h, Some(1)).await;
        let [running] = worker.expect(["bulk"]).await;
        insert(h, &urgent(30, "A", 9)).await;
        insert(h, &urgent(30, "A", 9).into_iter().map(|row| row.when(When::In(HOUR))).collect::<Vec<_>>()).await;
        insert(h, &[row("B", "plain"), row("C", "delayed").priority(1).when(When::In(HOUR))]).await;
        h.sql("UPDATE outbox_tasks SET available_at = created_at WHERE priority > 0 AND available_at IS NOT NULL").await;
        assert_eq!(run(&mut worker, 2).await, ["delayed", "plain"]);
        worker.expect([]).await;
        worker.report(running, ACK).await;
        // The due ones get half of the claims.
        let labels = run(&mut worker, 30 + 60).await;
        assert_eq!(labels.iter().filter(|label| *label == "A").count(), 60, "{labels:?}");
    })
    .await;
}

#[tokio::test]
async fn urgent_jobs_that_keep_snoozing_starve_neither_new_nor_delayed_jobs() {
    for max_per_key in [None, Some(1)] {
        on_each_engine(async |h| {
            insert(h, &urgent(3, "A", 9)).await;
            insert_bulk(h, 50, "'A'").await;
            h.make_due(&insert(h, &[keyless("delayed").when(When::In(HOUR))]).await).await;
            let (mut worker, mut completed) = (worker(h, max_per_key).await, BTreeSet::new());
            for _ in 0..18 {
                let job = worker.claim(1).await.remove(0);
                let label = job.event.event_type.filter(|label| label != "A");
                worker.report(job.token, if label.is_some() { ACK } else { REQUEUE }).await;
                completed.extend(label);
            }
            assert_eq!(Vec::from_iter(completed), ["bulk", "delayed"]);
        })
        .await;
    }
}

#[tokio::test]
async fn one_key_does_not_take_all_places_for_urgent_jobs() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "running"), row("B", "running")]).await;
        let mut worker = worker(h, Some(1)).await;
        let [_, running] = worker.expect(["running"; 2]).await;
        insert_bulk(h, 10, "'B'").await;
        insert(h, &urgent(150, "A", 9)).await;
        insert(h, &urgent(1, "B", 1)).await;
        worker.expect([]).await;
        worker.report(running, ACK).await;
        worker.expect(["B"]).await;
    })
    .await;
}

/// The order of such keys is random. The chance that one gets none of 40 starts is below one in a billion.
#[tokio::test]
async fn keys_whose_jobs_have_the_same_priority_share_the_starts() {
    on_each_engine(async |h| {
        insert(h, &urgent(45, "A", 1)).await;
        insert(h, &urgent(40, "B", 1)).await;
        let keys = BTreeSet::from_iter(run(&mut worker(h, Some(2)).await, 40).await);
        assert_eq!(keys.len(), 2, "{keys:?}");
    })
    .await;
}

#[tokio::test]
async fn the_statistics_name_the_keys_whose_urgent_jobs_wait_for_the_limit() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "running"), row("B", "running")]).await;
        let mut worker = worker(h, Some(1)).await;
        worker.expect(["running"; 2]).await;
        let seqs =
            insert(h, &[row("A", "new").priority(1), row("B", "delayed").priority(1).when(When::In(HOUR))])
                .await;
        h.make_due(&seqs).await;
        let claimed = worker.try_claim(1, false).await;
        assert!(matches!(claimed, JobsClaimed::Nothing(Claimed::Held)), "{claimed:?}");
        let stats = worker.store.admin().job_stats().await.expect("statistics").remove(0);
        assert_eq!((stats.limited_keys.len(), stats.due_for), (2, None));
    })
    .await;
}
