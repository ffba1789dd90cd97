//! Tests acks that claim the next jobs in the same transaction.

use outbox_store::jobs::{JobOutcome, JobStatus, JobToken};
use outbox_store::{JobPolicy, Ordering, Payload};
use outbox_tests::contract::{Harness, NewRow, insert, row};
use outbox_tests::harness::SqlHarness;

use super::worker::{Worker, keyless, labels};
use crate::engines::{on_each_engine, on_each_postgres};

/// Inserts the rows, and starts the first `N` of them.
async fn start<const N: usize>(
    h: &dyn Harness,
    policy: &JobPolicy,
    rows: &[NewRow],
) -> (Worker, [JobToken; N]) {
    let mut worker = Worker::declare(h.store().await, "default", policy).await;
    worker.expect([]).await;
    insert(h, rows).await;
    let jobs = worker.claim(N).await;
    (worker, std::array::from_fn(|index| jobs[index].token))
}

#[tokio::test]
async fn each_ack_starts_the_next_job() {
    on_each_engine(async |h| {
        let large = |label| keyless(label).payload(Payload::Binary(vec![7; 100_000].into()));
        let keyed = |label| row(label, label);
        let kinds: [(Ordering, &dyn Fn(&'static str) -> NewRow); 4] = [
            (Ordering::Key, &keyless),
            (Ordering::Key, &keyed),
            (Ordering::Key, &large),
            (Ordering::None, &keyed),
        ];
        for (ordering, job) in kinds {
            h.clear().await;
            let (rows, mut policy) = (["1", "2", "3"].map(job), JobPolicy::default());
            policy.ordering = ordering;
            let (mut worker, [mut token]) = start(h, &policy, &rows).await;
            for (acked, next) in rows.iter().zip(&rows[1..]) {
                let (replies, jobs) = worker.ack_and_claim(&[token]).await;
                let run = replies[0].finished.as_ref().unwrap();
                assert_eq!((&*run.queue, &run.job_type), ("default", &acked.event_type));
                assert_eq!((run.attempt, run.outcome), (1, JobOutcome::Ack));
                assert_eq!(
                    (jobs.len(), jobs[0].event.id, &jobs[0].event.payload),
                    (1, next.id, &next.payload)
                );
                token = jobs[0].token;
                h.assert_invariants().await;
            }
            let (replies, jobs) = worker.ack_and_claim(&[token]).await;
            assert_eq!((replies[0].status, jobs.len(), h.blocks().await.len()), (JobStatus::Ok, 0, 0));
        }
    })
    .await;
}

#[tokio::test]
async fn an_ack_frees_its_key_for_its_own_claim_but_no_other_key() {
    on_each_engine(async |h| {
        let rows = [row("A", "A1"), row("B", "B1"), row("B", "B2"), row("A", "A2"), row("C", "C1")];
        let (mut worker, [a, _]) = start(h, &JobPolicy::default(), &rows).await;
        assert_eq!(labels(&worker.ack_and_claim(&[a]).await.1), ["A2"]);
    })
    .await;
}

#[tokio::test]
async fn an_ack_passes_its_place_under_a_limit_on() {
    on_each_engine(async |h| {
        let mut policy = JobPolicy::default();
        policy.max_in_flight = Some(2);
        let (mut worker, tokens) = start::<2>(h, &policy, &["1", "2", "3", "4", "5"].map(keyless)).await;
        h.sql("UPDATE outbox_limits SET max_in_flight = 1").await;
        assert_eq!(labels(&worker.ack_and_claim(&tokens).await.1), ["3"]);
        worker.expect([]).await;
    })
    .await;
}

#[tokio::test]
async fn a_paused_queue_takes_the_ack_and_starts_nothing() {
    on_each_engine(async |h| {
        let (mut worker, tokens) = start::<1>(h, &JobPolicy::default(), &["1", "2"].map(keyless)).await;
        worker.store.set_paused("default", true).await.unwrap();
        let (replies, jobs) = worker.ack_and_claim(&tokens).await;
        assert_eq!((replies[0].status, jobs.len()), (JobStatus::Ok, 0));
    })
    .await;
}

/// The worker must send that ack again, so its slot is not free yet.
#[tokio::test]
async fn nothing_starts_if_an_ack_is_busy() {
    on_each_postgres(async |h| {
        let (mut worker, tokens) = start::<2>(h, &JobPolicy::default(), &["1", "2", "3"].map(keyless)).await;
        let transaction = h.begin_ack(&tokens[0].to_string()).await.unwrap();
        let (replies, jobs) = worker.ack_and_claim(&tokens).await;
        assert_eq!((replies[0].status, replies[1].status, jobs.len()), (JobStatus::Busy, JobStatus::Ok, 0));
        transaction.rollback().await;
    })
    .await;
}
