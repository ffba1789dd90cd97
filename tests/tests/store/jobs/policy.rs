//! Tests how a stored policy is replaced, and how claimers notice.

use outbox_store::contract::{insert, row};
use outbox_store::jobs::{JobQueue, JobsClaimed, PolicyChange};
use outbox_store::{JobPolicy, Ordering};

use super::worker::{ACK, Worker, nack};
use crate::engines::on_each_engine;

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
