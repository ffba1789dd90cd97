//! Tests that claims, reports and sweeps do not wait for an application's locks on PostgreSQL.

use outbox_store::jobs::{JobReport, JobStatus};
use outbox_tests::contract::{Harness, insert, row};
use outbox_tests::harness::SqlHarness;

use super::backlog::insert_bulk;
use super::worker::{ACK, REQUEUE, SNOOZE, Worker, nack};
use crate::engines::on_each_postgres;

#[tokio::test]
async fn an_open_ack_makes_only_its_own_job_busy() {
    on_each_postgres(async |h| {
        insert(h, &[row("A", "A1"), row("A", "A2")]).await;
        let mut worker = Worker::new(h).await;
        let [a] = worker.expect(["A1"]).await;
        h.expire_claims().await;
        let transaction = h.begin_ack(&a.to_string()).await.unwrap();
        assert!(!worker.sweep().await);
        for report in [JobReport::Heartbeat, ACK, nack(false), SNOOZE, REQUEUE] {
            assert_eq!(worker.try_report(a, report).await, JobStatus::Busy);
        }
        insert(h, &[row("B", "B1")]).await;
        let [b] = worker.expect(["B1"]).await;
        let replies = worker.jobs().report(&[(a, ACK), (b, ACK)]).await.unwrap();
        assert_eq!([replies[0].status, replies[1].status], [JobStatus::Busy, JobStatus::Ok]);
        transaction.commit().await;
        worker.expect(["A2"]).await;
    })
    .await;
}

#[tokio::test]
async fn a_locked_row_accepts_only_heartbeats() {
    on_each_postgres(async |h| {
        let seqs = insert(h, &[row("A", "A1")]).await;
        let mut worker = Worker::new(h).await;
        let [token] = worker.expect(["A1"]).await;
        let mut transaction = h.begin().await;
        transaction.lock_row(seqs[0]).await;
        h.expire_claims().await;
        worker.report(token, JobReport::Heartbeat).await;
        assert!(!worker.sweep().await);
        for report in [ACK, nack(false), nack(true), SNOOZE, REQUEUE] {
            assert_eq!(worker.try_report(token, report).await, JobStatus::Busy);
        }
        transaction.rollback().await;
        worker.report(token, ACK).await;
    })
    .await;
}

#[tokio::test]
async fn a_locked_waiting_job_is_skipped_but_not_overtaken() {
    on_each_postgres(async |h| {
        let seqs = insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
        let mut worker = Worker::new(h).await;
        let mut transaction = h.begin().await;
        transaction.lock_row(seqs[0]).await;
        assert_eq!(worker.claim(1).await[0].event.aggregate_id, "B");
        transaction.rollback().await;
        worker.expect(["A1"]).await;
    })
    .await;
}

#[tokio::test]
async fn a_locked_job_with_a_backlog_beyond_the_largest_window_holds_up_only_its_key() {
    on_each_postgres(async |h| {
        let seqs = insert(h, &[row("A", "A1")]).await;
        insert_bulk(h, 5000, "'A'").await;
        insert(h, &[row("B", "B1")]).await;
        let mut worker = Worker::new(h).await;
        let mut transaction = h.begin().await;
        transaction.lock_row(seqs[0]).await;
        worker.expect(["B1"]).await;
        worker.expect([]).await;
        transaction.rollback().await;
        worker.expect(["A1"]).await;
    })
    .await;
}
