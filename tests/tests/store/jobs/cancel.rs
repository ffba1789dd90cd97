//! Tests cancelling a running job.

use outbox_store::jobs::{JobReport, JobStatus, JobToken};
use outbox_store::{Change, JobPolicy};
use outbox_tests::contract::{Harness, insert, row};
use outbox_tests::harness::SqlHarness;

use super::worker::{ACK, Worker};
use crate::engines::{on_each_engine, on_each_postgres};

async fn change(worker: &Worker, change: Change, tokens: &[JobToken]) -> u64 {
    let ids: Vec<_> = tokens.iter().map(|token| token.id).collect();
    worker.store.admin().change(&change, &ids, None).await.unwrap()
}

#[tokio::test]
async fn a_cancelled_job_holds_its_key_and_slot_until_its_worker_reports() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1"), row("C", "C1")]).await;
        let mut policy = JobPolicy::default();
        policy.max_in_flight = Some(2);
        let mut worker = Worker::declare(h.store().await, "default", &policy).await;
        let [a, b] = worker.expect(["A1", "B1"]).await;
        assert_eq!(change(&worker, Change::Cancel, &[a]).await, 0);
        assert_eq!(change(&worker, Change::CancelRunning, &[a]).await, 1);
        assert_eq!(worker.try_report(a, JobReport::Heartbeat).await, JobStatus::Cancelled);
        assert!(h.begin_ack(&a.to_string()).await.is_err());
        worker.expect([]).await;
        let stats = &worker.store.stats().await.unwrap()[0];
        assert_eq!((stats.pending, stats.processing), (2, 2));

        worker.report(b, ACK).await;
        let [c] = worker.expect(["C1"]).await;
        worker.report(c, ACK).await;
        worker.expect([]).await;
        assert_eq!(worker.try_report(a, ACK).await, JobStatus::Cancelled);
        worker.expect(["A2"]).await;
        assert_eq!(h.texts("SELECT receipt FROM outbox_tasks WHERE status = 'FAILED'").await, ["cancelled"]);
    })
    .await;
}

#[tokio::test]
async fn a_job_with_an_open_ack_is_skipped() {
    on_each_postgres(async |h| {
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let mut worker = Worker::new(h).await;
        let [a, b] = worker.expect(["A1", "B1"]).await;
        let transaction = h.begin_ack(&a.to_string()).await.unwrap();
        assert_eq!(change(&worker, Change::CancelRunning, &[a, b]).await, 1);
        transaction.commit().await;
        let statuses: Vec<_> = h.rows().await.into_iter().map(|row| row.status).collect();
        assert_eq!(statuses, ["PUBLISHED", "FAILED"]);
    })
    .await;
}
