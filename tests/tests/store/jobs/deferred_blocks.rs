//! Tests that the keys of a large claim stay in order on PostgreSQL, which creates their blocks only on demand.

use outbox_store::Change;
use outbox_store::contract::{insert, row};
use outbox_store::jobs::{JobStatus, JobToken};
use outbox_tests::harness::{PostgresHarness, SqlHarness};

use super::worker::{ACK, REQUEUE, Worker, nack};
use crate::engines::on_each_postgres;

const KEYS: usize = 40;

async fn blocks(h: &PostgresHarness) -> usize {
    h.texts("SELECT aggregate_id FROM outbox_blocked_keys").await.len()
}

/// Starts the job `first` of the keys 0 to 39 in one claim.
async fn start_without_blocks(h: &PostgresHarness) -> (Worker, Vec<JobToken>) {
    h.clear().await;
    let mut worker = Worker::new(h).await;
    // The first claim has no cursor yet.
    worker.expect([]).await;
    insert(h, &(0..KEYS).map(|key| row(&key.to_string(), "first")).collect::<Vec<_>>()).await;
    let tokens: Vec<_> = worker.claim(KEYS).await.iter().map(|job| job.token).collect();
    assert_eq!((tokens.len(), blocks(h).await), (KEYS, 0));
    (worker, tokens)
}

#[tokio::test]
async fn a_key_waits_for_its_running_job_and_continues_after_the_ack() {
    on_each_postgres(async |h| {
        let (mut worker, tokens) = start_without_blocks(h).await;
        insert(h, &[row("0", "second"), row("X", "X1"), row("Y", "Y1")]).await;
        worker.expect(["X1", "Y1"]).await;
        assert_eq!(blocks(h).await, KEYS + 2, "a job had to wait");
        worker.report(tokens[0], ACK).await;
        worker.expect(["second"]).await;
    })
    .await;
}

#[tokio::test]
async fn acks_leave_no_blocks_behind() {
    on_each_postgres(async |h| {
        let (mut worker, tokens) = start_without_blocks(h).await;
        for token in tokens {
            worker.report(token, ACK).await;
        }
        worker.expect([]).await;
        assert_eq!(blocks(h).await, 0);
        assert_eq!(
            h.texts("SELECT queue FROM outbox_queues WHERE deferred_blocks IS NOT NULL").await,
            [""; 0]
        );
    })
    .await;
}

#[tokio::test]
async fn every_other_way_to_end_a_run_creates_the_blocks() {
    on_each_postgres(async |h| {
        for way in ["requeue", "retry", "sweep", "cancel"] {
            let (worker, tokens) = start_without_blocks(h).await;
            match way {
                "requeue" => worker.report(tokens[0], REQUEUE).await,
                "retry" => worker.report(tokens[0], nack(false)).await,
                "sweep" => {
                    let token = tokens[0].claim;
                    h.sql(&format!(
                        "UPDATE outbox_claims SET lease_until = claimed_at WHERE token = {token}"
                    ))
                    .await;
                    assert!(worker.sweep().await);
                }
                _ => {
                    let admin = worker.store.operate().unwrap();
                    assert_eq!(admin.change(&Change::CancelRunning, &[tokens[0].id], None).await.unwrap(), 1);
                }
            }
            assert_eq!((blocks(h).await, h.violations().await), (KEYS, vec![]), "{way}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_block_that_is_created_during_an_open_ack_ends_with_that_ack() {
    on_each_postgres(async |h| {
        let (mut worker, tokens) = start_without_blocks(h).await;
        let ack = h.begin_ack(&tokens[0].to_string()).await.unwrap();
        insert(h, &[row("0", "second")]).await;
        worker.expect([]).await;
        ack.commit().await;
        worker.expect(["second"]).await;
        assert_eq!(worker.try_report(tokens[0], ACK).await, JobStatus::Ok);
    })
    .await;
}
