//! Tests the merging of unique jobs. The model test combines it with the other features.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use outbox_schema::UNIQUE_JOB_TYPE;
use outbox_store::contract::{Available, NewRow, When, insert, row};
use outbox_store::{JobPolicy, OnFailed, Ordering, Published};
use outbox_tests::harness::SqlHarness;

use super::worker::{ACK, HOUR, Worker, nack};
use crate::engines::on_each_engine;

fn request(key: &str) -> NewRow {
    let mut row = row(key, "reindex").when(When::Ago(Duration::from_secs(1)));
    UNIQUE_JOB_TYPE.clone_into(&mut row.aggregate_type);
    row
}

async fn on_each_ordering(published: Published, test: impl AsyncFn(&dyn SqlHarness, &JobPolicy)) {
    for ordering in [Ordering::Key, Ordering::None] {
        let mut policy = JobPolicy::default();
        (policy.ordering, policy.published) = (ordering, published);
        on_each_engine(async |h| test(h, &policy).await).await;
    }
}

#[tokio::test]
async fn a_job_absorbs_its_waiting_duplicates_but_no_later_request() {
    on_each_ordering(Published::Keep, async |h, policy| {
        let mut policy = policy.clone();
        policy.on_failed = OnFailed::Skip;
        let mut worker = Worker::declare(h.store().await, "default", &policy).await;
        insert(h, &[request("A"), request("A"), request("A").when(When::In(HOUR)), request("B")]).await;
        let [a, _] = worker.expect(["reindex"; 2]).await;
        let merged = h.texts("SELECT receipt FROM outbox_tasks WHERE status = 'PUBLISHED'").await;
        assert_eq!(merged, vec![format!("merged into {}", a.id); 2]);

        insert(h, &[request("A"), request("A")]).await;
        worker.report(a, nack(true)).await;
        let [a] = worker.expect(["reindex"]).await;
        worker.report(a, ACK).await;
        worker.expect([]).await;
    })
    .await;
}

#[tokio::test]
async fn each_key_runs_once_although_all_duplicates_are_too_many_for_one_claim_on_sqlite() {
    on_each_ordering(Published::Keep, async |h, policy| {
        insert(h, &(0..900).map(|n| request(&(n % 30).to_string())).collect::<Vec<_>>()).await;
        Worker::declare(h.store().await, "default", policy).await.expect(["reindex"; 30]).await;
        assert_eq!(h.texts("SELECT receipt FROM outbox_tasks WHERE status = 'PUBLISHED'").await.len(), 870);
    })
    .await;
}

#[tokio::test]
async fn merged_jobs_are_deleted_if_the_queue_keeps_no_completed_jobs() {
    on_each_ordering(Published::Delete, async |h, policy| {
        insert(h, &[request("A"), request("A"), request("A")]).await;
        Worker::declare(h.store().await, "default", policy).await.expect(["reindex"]).await;
        assert_eq!(h.rows().await.len(), 1);
    })
    .await;
}

#[tokio::test]
async fn parked_duplicates_still_merge_after_the_ordering_or_the_key_limit_is_removed() {
    on_each_ordering(Published::Keep, async |h, policy| {
        let mut policy = policy.clone();
        policy.max_in_flight_per_key = (policy.ordering == Ordering::None).then_some(1);
        let mut worker = Worker::declare(h.store().await, "default", &policy).await;
        insert(h, &[request("A")]).await;
        let [running] = worker.expect(["reindex"]).await;
        insert(h, &[request("A"), request("A"), request("A")]).await;
        worker.expect([]).await;
        worker.report(running, ACK).await;
        assert_eq!(h.rows().await.iter().filter(|row| row.available == Available::Parked).count(), 3);

        (policy.ordering, policy.max_in_flight_per_key) = (Ordering::None, None);
        worker.replace_policy(&policy).await;
        worker.expect(["reindex"]).await;
        assert!(h.rows().await.iter().all(|row| row.status != "PENDING"));
    })
    .await;
}

/// Each request stands for an edit that commits with it, so a run covers the requests that it can read.
#[tokio::test]
async fn a_run_sees_every_request_despite_concurrent_producers_and_lost_workers() {
    on_each_ordering(Published::Keep, async |h, policy| {
        let requests =
            |key| format!("SELECT CAST(seq AS text) FROM outbox_tasks WHERE aggregate_id LIKE '{key}'");
        let (producers, mut covered, mut runs) = (Cell::new(4), BTreeSet::new(), 0);
        let produce = async |producer: u64| {
            for n in 0..25 {
                let mut writer = h.begin().await;
                writer.insert(&request(&format!("doc-{}", (n + producer) % 3))).await;
                tokio::time::sleep(Duration::from_millis(n * producer % 4)).await;
                if n % 5 == 0 { writer.rollback().await } else { writer.commit().await }
            }
            producers.set(producers.get() - 1);
        };
        let mut worker = Worker::declare(h.store().await, "default", policy).await;
        let work = async {
            while producers.get() > 0 || h.rows().await.iter().any(|row| !row.settled) {
                for job in worker.claim(2).await {
                    runs += 1;
                    if runs % 4 == 0 && job.event.lost_count == 0 {
                        let past = "claimed_at - (lease_until - claimed_at)";
                        h.sql(&format!(
                            "UPDATE outbox_claims SET lease_until = {past} WHERE token = {}",
                            job.token.claim
                        ))
                        .await;
                        h.make_due(&[job.event.seq]).await;
                        assert!(worker.sweep().await);
                    } else {
                        covered.extend(h.texts(&requests(job.event.aggregate_id)).await);
                        worker.report(job.token, ACK).await;
                    }
                }
            }
        };
        tokio::join!(join_all((0..4).map(produce)), work);
        assert_eq!(covered, BTreeSet::from_iter(h.texts(&requests("%".to_owned())).await));
        assert_eq!(covered.len(), 80);
    })
    .await;
}
