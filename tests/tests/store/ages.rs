//! Tests the stored ages of failing work. The model test covers how each operation changes them.
#![allow(clippy::print_stderr)] // A test prints its measurements.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::{JobPolicy, OutstandingWork, Published, QueuePolicy};
use outbox_tests::contract::{Relay, insert, published, row};
use outbox_tests::harness::{PostgresHarness, SqlHarness, each_engine};
use outbox_tests::postgres::shared;

use crate::claim_table::database::{Database, Engine};
use crate::jobs::worker::{ACK, HOUR, SNOOZE, Worker, keyless, nack};

async fn outstanding(worker: &Worker, successes: &[(String, Duration)]) -> OutstandingWork {
    worker.store.admin().outstanding("default", successes).await.unwrap()
}

/// Enqueues and fails `count` jobs of one type, and lets an hour pass.
async fn fail(h: &dyn SqlHarness, worker: &mut Worker, job_type: &str, count: usize) {
    for _ in 0..count {
        insert(h, &[row(&uuid::Uuid::now_v7().to_string(), job_type)]).await;
        let [token] = worker.expect([job_type]).await;
        worker.report(token, nack(false)).await;
    }
    h.age(HOUR).await;
}

async fn insert_many(h: &dyn SqlHarness, count: i64, job_type: &str, available_at: &str) {
    let statement = format!(
        "WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count})
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, available_at)
         SELECT 'User', CAST({count} * 10 + n AS text), '{job_type}', {available_at} FROM numbers"
    );
    h.sql(&statement).await;
}

#[tokio::test]
async fn delayed_rows_change_neither_the_result_nor_its_cost() {
    for engine in [Engine::Sqlite, Engine::Postgres] {
        let db = Database::new(engine).await;
        let mut worker = Worker::declare(Arc::clone(&db.store), "default", &JobPolicy::default()).await;
        insert(&*db.h, &[keyless("done")]).await;
        let [token] = worker.expect(["done"]).await;
        worker.report(token, ACK).await;
        if engine == Engine::Postgres {
            // The planner now takes every row for a settled one.
            db.h.sql("ANALYZE outbox_tasks").await;
        }
        fail(&*db.h, &mut worker, "invoice", 20).await;
        insert(&*db.h, &[keyless("poll")]).await;
        let [token] = worker.expect(["poll"]).await;
        worker.report(token, SNOOZE).await;
        let before_the_retries = match engine {
            Engine::Postgres => "now() + interval '30 minutes'",
            Engine::Sqlite => "(unixepoch() + 1800) * 1000",
        };
        let mut costs = Vec::new();
        for count in [1500, 198_500] {
            insert_many(&*db.h, count, "reminder", before_the_retries).await;
            // The first call also reads the catalogue.
            outstanding(&worker, &[]).await;
            let (work, cost) = db.measure(outstanding(&worker, &[])).await;
            let found = [work.retried, work.several_retried, work.polling]
                .map(|row| row.map(|row| (row.count, row.age >= HOUR)));
            assert_eq!(found, [Some((20, true)), Some((1, true)), Some((1, false))], "{engine:?}");
            let groups = db.store.admin().postponed(1000).await.unwrap();
            assert_eq!(groups.iter().map(|group| group.events).sum::<u64>(), 21, "{groups:?}");
            costs.push(cost);
        }
        eprintln!("{engine:?}: {costs:?} beside 1,500 and 200,000 delayed rows");
        // Each lookup reads one more level of its index.
        assert!(costs[1] * 2 <= costs[0] * 3, "{engine:?}: {costs:?}");
    }
}

#[tokio::test]
async fn a_success_vouches_only_for_the_earlier_retries_of_its_type() {
    for h in each_engine().await {
        let mut worker = Worker::new(&*h).await;
        let hours = async |worker: &Worker, successes: &[(String, Duration)]| {
            outstanding(worker, successes).await.several_retried.map(|row| row.age.as_secs() / 3600)
        };
        fail(&*h, &mut worker, "send", 3).await;
        for (job_type, expected) in [("other", Some(1)), ("send", None)] {
            insert(&*h, &[keyless(job_type)]).await;
            let [token] = worker.expect([job_type]).await;
            worker.report(token, ACK).await;
            assert_eq!(hours(&worker, &[]).await, expected, "after a success of {job_type}");
        }
        h.age(HOUR).await;
        fail(&*h, &mut worker, "send", 2).await;
        assert_eq!(hours(&worker, &[]).await, None);
        fail(&*h, &mut worker, "invoice", 1).await;
        assert_eq!(hours(&worker, &[]).await, Some(1));
        assert_eq!(hours(&worker, &[("send".to_owned(), HOUR * 3)]).await, Some(1));
        let reported = [("send".to_owned(), HOUR / 2)];
        assert_eq!(hours(&worker, &reported).await, None);

        insert_many(&*h, 5, "send", "NULL").await;
        h.sql("UPDATE outbox_tasks SET lost_count = 1 WHERE aggregate_type = 'User'").await;
        h.age(HOUR).await;
        assert_eq!(hours(&worker, &reported).await, None, "one crash is no series of failures");
        h.sql("UPDATE outbox_tasks SET lost_count = 2 WHERE aggregate_type = 'User'").await;
        assert_eq!(hours(&worker, &reported).await, Some(5), "one success must not excuse ten failures");
        let reported = vec![reported[0].clone(); 3];
        assert_eq!(hours(&worker, &reported).await, None);

        insert_many(&*h, OutstandingWork::MAX_RETRIED_ROWS, "send", "NULL").await;
        h.sql("UPDATE outbox_tasks SET retry_count = 1 WHERE aggregate_type = 'User'").await;
        h.age(HOUR).await;
        assert_eq!(hours(&worker, &reported).await, Some(1), "too many retries to read must be a stall");
    }
}

#[tokio::test]
async fn a_first_attempt_that_succeeds_does_not_touch_the_ages() {
    for kept in [Published::Keep, Published::Delete] {
        for h in each_engine().await {
            let reject_writes = match h.concurrent_writers() {
                true => "DROP TABLE outbox_ages",
                false => {
                    "CREATE TRIGGER t BEFORE INSERT ON outbox_ages BEGIN SELECT RAISE(ABORT, 'write'); END"
                }
            };
            let store = h.store().await;
            h.sql(reject_writes).await;
            let (mut events, mut jobs) = (QueuePolicy::named("default"), JobPolicy::default());
            (events.published, jobs.published) = (kept, kept);
            store.register_queues(&["default"]).await.unwrap();
            let mut relay = Relay::on(Arc::clone(&store), Arc::new(events));
            insert(&*h, &[row("a", "event")]).await;
            let claim = relay.expect(&["event"]).await;
            store.settle(&relay.policy, &claim, &[published()], 0).await.unwrap();

            let mut worker = Worker::declare(store, "default", &jobs).await;
            insert(&*h, &[row("a", "first"), row("a", "parked"), keyless("plain")]).await;
            let [first, plain] = worker.expect(["first", "plain"]).await;
            worker.report(first, ACK).await;
            h.begin_ack(&plain.to_string()).await.unwrap().commit().await;
            let [parked] = worker.expect(["parked"]).await;
            worker.report(parked, ACK).await;
            assert_eq!(
                h.texts("SELECT event_type FROM outbox_tasks WHERE settled_at IS NULL").await,
                [""; 0]
            );
        }
    }
}

#[tokio::test]
async fn the_ages_of_rows_that_leave_without_a_row_trigger_are_ignored_and_deleted() {
    let h = PostgresHarness::new(shared()).await;
    let entries = async || h.texts("SELECT count(*)::text FROM outbox_ages").await;
    let mut worker = Worker::new(&h).await;
    fail(&h, &mut worker, "old", 2).await;
    h.sql("ALTER TABLE outbox_tasks DISABLE TRIGGER outbox_delete_age").await;
    h.sql("DELETE FROM outbox_tasks").await;
    fail(&h, &mut worker, "new", 1).await;
    let retried = outstanding(&worker, &[]).await.retried.unwrap();
    assert_eq!((retried.count, retried.age.as_secs() / 3600), (1, 1));
    worker.store.admin().tidy().await.unwrap();
    assert_eq!(entries().await, ["1"]);
    h.sql("TRUNCATE outbox_tasks").await;
    assert_eq!(entries().await, ["0"]);
}
