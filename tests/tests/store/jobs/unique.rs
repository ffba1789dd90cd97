//! Tests the merging of unique jobs. The model test combines it with the other features.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use outbox_schema::UNIQUE_JOB_TYPE;
use outbox_store::{JobPolicy, OnFailed, Ordering, Payload, Published};
use outbox_tests::contract::{Available, NewRow, When, insert, row};
use outbox_tests::harness::SqlHarness;

use super::worker::{ACK, HOUR, Worker, nack};
use crate::engines::on_each_engine;

fn request(key: &str) -> NewRow {
    let mut row = row(key, "reindex").when(When::Ago(Duration::from_secs(1)));
    UNIQUE_JOB_TYPE.clone_into(&mut row.aggregate_type);
    row
}

/// Returns a request whose payload is `text` as a JSON string.
fn request_with(key: &str, text: &str) -> NewRow {
    request(key).payload(Payload::Json(format!("{text:?}").into()))
}

/// Claims once, acks the jobs, and returns the strings in their payloads.
async fn run(worker: &mut Worker) -> Vec<String> {
    let mut jobs = worker.claim(10).await;
    jobs.sort_by_key(|job| job.event.seq);
    let mut texts = Vec::new();
    for job in jobs {
        worker.report(job.token, ACK).await;
        texts.push(serde_json::from_slice(job.event.payload.bytes().unwrap()).unwrap());
    }
    texts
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
        insert(h, &[request("A"), request("A"), request("A"), request("B")]).await;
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
async fn a_job_keeps_its_id_and_attempts_and_takes_the_newest_payload_with_its_headers() {
    on_each_ordering(Published::Delete, async |h, policy| {
        let first = NewRow { headers: Some(r#"{"n": "1"}"#.to_owned()), ..request("A").max_retries(7) };
        let mut newest = request("A").payload(Payload::Binary(vec![0, 255].into()));
        (newest.headers, newest.content_type) =
            (Some(r#"{"n": "3"}"#.to_owned()), Some("image/png".to_owned()));
        insert(h, &[first.clone(), request("A"), newest.clone()]).await;
        let [job] = &Worker::declare(h.store().await, "default", policy).await.claim(1).await[..] else {
            panic!()
        };
        let event = &job.event;
        assert_eq!((event.id, event.max_retries), (first.id, Some(7)));
        assert_eq!((&event.payload, &event.content_type), (&newest.payload, &newest.content_type));
        assert_eq!(h.texts("SELECT CAST(headers AS text) FROM outbox_tasks").await, [r#"{"n": "3"}"#]);
    })
    .await;
}

#[tokio::test]
async fn a_request_with_a_longer_delay_keeps_its_time_and_never_runs_with_an_older_payload() {
    on_each_ordering(Published::Keep, async |h, policy| {
        let later = |text| request_with("A", text).when(When::In(HOUR));
        let seqs = insert(h, &[later("old"), request_with("A", "now"), later("newest")]).await;
        let mut worker = Worker::declare(h.store().await, "default", policy).await;
        assert_eq!(run(&mut worker).await, ["now"]);
        worker.expect([]).await;
        for (seq, text) in [(seqs[0], "now"), (seqs[2], "newest")] {
            h.make_due(&[seq]).await;
            assert_eq!(run(&mut worker).await, [text]);
        }
    })
    .await;
}

#[tokio::test]
async fn a_burst_with_one_delay_runs_once_but_the_age_of_a_replayed_job_is_no_delay() {
    on_each_ordering(Published::Keep, async |h, policy| {
        let delayed = |text, delay| request_with("A", text).when(When::In(delay));
        let first = insert(h, &[delayed("first", HOUR)]).await;
        h.age(HOUR).await;
        insert(h, &[delayed("last", HOUR), delayed("next week", 168 * HOUR)]).await;
        h.make_due(&first).await;
        let mut worker = Worker::declare(h.store().await, "default", policy).await;
        assert_eq!(run(&mut worker).await, ["last"]);

        h.age(200 * HOUR).await;
        insert(h, &[delayed("tomorrow", 24 * HOUR)]).await;
        h.sql(&format!("UPDATE outbox_tasks SET status = 'PENDING' WHERE seq = {}", first[0])).await;
        assert_eq!(run(&mut worker).await, ["last"]);
        assert_eq!(h.rows().await.iter().filter(|row| row.status == "PENDING").count(), 2);
    })
    .await;
}

#[tokio::test]
async fn a_retry_that_a_newer_request_has_passed_takes_its_payload() {
    on_each_engine(async |h| {
        let mut policy = JobPolicy::default();
        policy.ordering = Ordering::None;
        let mut worker = Worker::declare(h.store().await, "default", &policy).await;
        insert(h, &[request_with("A", "old")]).await;
        let [failing] = worker.expect(["reindex"]).await;
        worker.report(failing, nack(false)).await;
        insert(h, &[request_with("A", "new")]).await;
        assert_eq!(run(&mut worker).await, ["new"]);
        h.make_due(&[]).await;
        assert_eq!(run(&mut worker).await, ["new"]);
    })
    .await;
}

#[tokio::test]
async fn a_newer_payload_that_exceeds_the_byte_limit_runs_later_unless_the_job_is_alone() {
    on_each_ordering(Published::Keep, async |h, policy| {
        let mut policy = policy.clone();
        policy.batch_bytes = 1000;
        let [medium, large] = [600, 5000].map(|size| "x".repeat(size));
        let requests = [("A", "a"), ("B", "b"), ("A", &medium), ("B", &medium), ("A", &large)];
        insert(h, &requests.map(|(key, text)| request_with(key, text))).await;
        let mut worker = Worker::declare(h.store().await, "default", &policy).await;
        assert_eq!(run(&mut worker).await, [&medium, "b"]);
        assert_eq!(run(&mut worker).await, [medium]);
        assert_eq!(run(&mut worker).await, [large.as_str()]);

        insert(h, &[request_with("A", "a"), request_with("A", &large)]).await;
        assert_eq!(run(&mut worker).await, [large]);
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
