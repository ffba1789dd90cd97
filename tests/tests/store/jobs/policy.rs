//! Tests how a stored policy is replaced, and how claimers notice.

use outbox_store::jobs::{JobQueue, JobsClaimed, PolicyChange};
use outbox_store::{JobPolicy, Ordering};
use outbox_tests::contract::{Harness, insert, row};
use outbox_tests::postgres::until_true;
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};

use super::worker::{ACK, Worker, nack};
use crate::engines::{on_each_engine, on_each_postgres};

async fn replace(worker: &Worker, old: Option<&JobPolicy>, new: Option<&JobPolicy>) -> PolicyChange {
    worker.jobs().replace_policy("default", old.map(JobPolicy::to_json).as_deref(), new).await.unwrap()
}

#[tokio::test]
async fn a_new_policy_stops_old_claimers_and_applies_to_running_jobs() {
    on_each_engine(async |h| {
        let (old, mut new) = (JobPolicy::default(), JobPolicy::default());
        new.max_retries = 0;
        insert(h, &[row("A", "A1")]).await;
        let mut worker = Worker::new(h).await;
        let [a] = worker.expect(["A1"]).await;
        insert(h, &[row("B", "B1")]).await;
        assert_eq!(replace(&worker, None, Some(&new)).await, PolicyChange::Outdated);
        assert_eq!(replace(&worker, Some(&new), None).await, PolicyChange::Outdated);
        assert_eq!(replace(&worker, Some(&old), Some(&new)).await, PolicyChange::Applied);
        let stored = JobQueue::new("default".to_owned(), new.to_json());
        assert_eq!(worker.jobs().job_queues().await.unwrap(), [stored]);
        assert!(matches!(worker.try_claim(1, false).await, JobsClaimed::PolicyChanged));
        worker.report(a, nack(false)).await;
        assert!(h.rows().await[0].failed);

        let mut worker = Worker::declare(worker.store, "default", &new).await;
        let [b] = worker.expect(["B1"]).await;
        assert_eq!(replace(&worker, Some(&new), None).await, PolicyChange::Applied);
        assert_eq!(worker.jobs().job_queues().await.unwrap(), []);
        assert!(matches!(worker.try_claim(1, false).await, JobsClaimed::PolicyChanged));
        worker.report(b, nack(false)).await;
        h.sql("DELETE FROM outbox_queues").await;
        assert!(matches!(worker.try_claim(1, false).await, JobsClaimed::PolicyChanged));
    })
    .await;
}

#[tokio::test]
async fn the_ordering_changes_only_while_no_lease_can_be_renewed() {
    on_each_engine(async |h| {
        let (ordered, mut unordered) = (JobPolicy::default(), JobPolicy::default());
        unordered.ordering = Ordering::None;
        let labels = ["A1", "A2", "A3"];
        insert(h, &labels.map(|label| row("A", label))).await;
        let switch = async |worker: Worker, old, new| {
            assert_eq!(replace(&worker, Some(old), Some(new)).await, PolicyChange::JobsRunning);
            h.expire_claims().await;
            assert_eq!(replace(&worker, Some(old), Some(new)).await, PolicyChange::JobsRunning);
            while worker.sweep().await {}
            assert_eq!(replace(&worker, Some(old), Some(new)).await, PolicyChange::Applied);
            Worker::declare(worker.store, "default", new).await
        };
        let mut worker = Worker::new(h).await;
        worker.expect(["A1"]).await;
        worker = switch(worker, &ordered, &unordered).await;
        worker.expect(labels).await;
        worker = switch(worker, &unordered, &ordered).await;
        for label in labels {
            let [token] = worker.expect([label]).await;
            worker.report(token, ACK).await;
        }
    })
    .await;
}

/// Returns the statement that leases the queue's job, as the last step of a claim does.
fn lease(ordering: Ordering) -> AssertSqlSafe<String> {
    AssertSqlSafe(format!(
        "SELECT FROM outbox_lease_jobs_v3('default', 3, 'relay', array(SELECT ctid FROM outbox_tasks), '{{worker}}', '{{3600000}}',
           {}, true, 0, 0)",
        ordering == Ordering::Key
    ))
}

#[tokio::test]
async fn a_claim_in_progress_and_a_change_of_the_ordering_exclude_each_other() {
    for (from, to) in [(Ordering::Key, Ordering::None), (Ordering::None, Ordering::Key)] {
        on_each_postgres(async |h| {
            let (mut old, mut new) = (JobPolicy::default(), JobPolicy::default());
            (old.ordering, new.ordering) = (from, to);
            let worker = Worker::declare(h.store().await, "default", &old).await;
            insert(h, &[row("A", "A1")]).await;
            let mut claim = PgConnection::connect(h.url()).await.unwrap();
            let mut observer = PgConnection::connect(h.url()).await.unwrap();
            raw_sql("BEGIN").execute(&mut claim).await.unwrap();
            if from == Ordering::Key {
                raw_sql("SELECT FROM outbox_queues FOR UPDATE").execute(&mut claim).await.unwrap();
            }
            raw_sql(lease(from)).execute(&mut claim).await.unwrap();
            let commit = async {
                let waits = "EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')";
                until_true(&mut observer, waits).await.unwrap();
                raw_sql("COMMIT").execute(&mut claim).await.unwrap();
            };
            let (change, ()) = tokio::join!(replace(&worker, Some(&old), Some(&new)), commit);
            assert_eq!(change, PolicyChange::JobsRunning);

            // This claim has compared the policy before the change.
            h.expire_claims().await;
            assert!(worker.sweep().await);
            assert_eq!(replace(&worker, Some(&old), Some(&new)).await, PolicyChange::Applied);
            let error = raw_sql(lease(from)).execute(&mut claim).await.unwrap_err();
            assert!(error.to_string().contains("the ordering of the queue changed"), "{error}");
        })
        .await;
    }
}
