//! Tests how `outbox_ack` interacts with the application's other transactions on PostgreSQL.

use outbox_store::jobs::JobReport;
use outbox_store::{JobPolicy, Published};
use outbox_tests::contract::{Harness, NewRow, insert, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness};
use sqlx::{Connection, PgConnection};

use super::postgres::{run, texts};
use super::worker::Worker;
use crate::engines::on_each_postgres;

async fn connect(h: &PostgresHarness) -> PgConnection {
    PgConnection::connect(h.url()).await.unwrap()
}

/// Creates a worker whose queue keeps or deletes completed jobs.
async fn worker_with(h: &PostgresHarness, published: Published) -> Worker {
    let mut policy = JobPolicy::default();
    policy.published = published;
    Worker::declare(h.store().await, "default", &policy).await
}

pub(super) async fn until_a_session_waits(h: &PostgresHarness) {
    const WAITING: &str =
        "SELECT query FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    let mut observer = connect(h).await;
    let wait = async { while texts(&mut observer, WAITING).await.is_empty() {} };
    tokio::time::timeout(std::time::Duration::from_secs(60), wait).await.expect("a session waits for a lock");
}

#[tokio::test]
async fn serializable_transactions_that_ack_different_jobs_all_commit() {
    for published in [Published::Keep, Published::Delete] {
        on_each_postgres(async |h| {
            let mut worker = worker_with(h, published).await;
            // Plans can depend on whether the tables have statistics.
            for preparation in ["SELECT", "VACUUM ANALYZE"] {
                h.sql(preparation).await;
                let keyless = NewRow { aggregate_type: "outbox-job".to_owned(), ..row("C", "C") };
                insert(h, &[row("A", "A"), row("B", "B"), keyless]).await;
                let tokens = worker.expect(["A", "B", "C"]).await;
                worker.report(tokens[1], JobReport::Heartbeat).await;
                let mut sessions = Vec::new();
                for token in tokens {
                    let mut session = connect(h).await;
                    let handler = format!(
                        "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT outbox_ack('{token}');
                         SELECT outbox_enqueue_job('other', 'next', idempotency_key => '{token}')"
                    );
                    run(&mut session, &handler).await;
                    sessions.push(session);
                }
                for session in sessions.iter_mut().rev() {
                    run(session, "COMMIT").await;
                }
            }
        })
        .await;
    }
}

/// The heartbeat cannot update the locked row, so the row's `available_at` no longer matches the lease.
#[tokio::test]
async fn outbox_ack_waits_for_a_locked_row_that_missed_a_heartbeat() {
    on_each_postgres(async |h| {
        let seqs = insert(h, &[row("A", "A1"), row("A", "A2")]).await;
        let mut worker = Worker::new(h).await;
        let [token] = worker.expect(["A1"]).await;
        let mut transaction = h.begin().await;
        transaction.lock_row(seqs[0]).await;
        worker.report(token, JobReport::Heartbeat).await;
        let ack = format!("SELECT outbox_ack('{token}')");
        tokio::join!(h.sql(&ack), async {
            until_a_session_waits(h).await;
            transaction.rollback().await;
        });
        worker.expect(["A2"]).await;
    })
    .await;
}

/// If the ack deletes the job, only the end of its transaction decides whether the idempotency key is free.
#[tokio::test]
async fn a_duplicate_enqueue_waits_for_an_open_ack_and_then_finds_the_key_free() {
    const ENQUEUE: &str = "SELECT outbox_enqueue_job('default', 'sync', idempotency_key => 'account:7')";
    on_each_postgres(async |h| {
        let mut worker = worker_with(h, Published::Delete).await;
        h.sql(ENQUEUE).await;
        let [token] = worker.expect(["sync"]).await;
        let transaction = h.begin_ack(&token.to_string()).await.unwrap();
        tokio::join!(h.sql(ENQUEUE), async {
            until_a_session_waits(h).await;
            transaction.commit().await;
        });
        worker.expect(["sync"]).await;
    })
    .await;
}
