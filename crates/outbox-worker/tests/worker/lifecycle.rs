//! Heartbeats, shutdown and `run_once`.

use std::sync::Arc;
use std::time::Duration;

use outbox_schema::NewEvent;
use outbox_store::stored_error::INTERRUPTED;
use outbox_worker::{Job, JobArgs, Queue};
use tokio::sync::Barrier;

use crate::fixture::{Db, HOUR, Step, on_each_engine, queue, step};

on_each_engine!(
    a_handler_that_blocks_the_runtime_keeps_its_lease,
    shutdown_requeues_jobs_after_the_grace_period
);

/// `#[tokio::test]` has a single thread, so the handler blocks everything except the worker's own thread.
async fn a_handler_that_blocks_the_runtime_keeps_its_lease(db: Db) {
    db.enqueue([step("")]).await;
    let queue = queue().lease(Duration::from_secs(12)).handle(async |job: Job<Step>, db: Db| {
        let lease_ends = std::thread::spawn(move || watch_lease(&db)).join().unwrap();
        assert_eq!((lease_ends.len(), job.is_cancelled()), (3, false), "{lease_ends:?}");
        Ok(())
    });
    db.worker().await.sweep_interval(Duration::from_millis(200)).queue(queue).run_once().await.unwrap();
    assert_eq!(db.jobs().await, ["PUBLISHED 0"]);
}

/// Returns the ends of the running job's lease, once it has been renewed twice or lost.
#[tokio::main(flavor = "current_thread")]
async fn watch_lease(db: &Db) -> Vec<String> {
    let (db, mut ends) = (db.with_new_pool(), Vec::new());
    while let [end] = &db.texts("SELECT CAST(lease_until AS TEXT) FROM outbox_claims").await[..] {
        ends.push(end.clone());
        ends.dedup();
        if ends.len() == 3 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    ends
}

async fn shutdown_requeues_jobs_after_the_grace_period(db: Db) {
    db.enqueue([step(""), step("")]).await;
    let started = Arc::new(Barrier::new(3));
    let queue = queue().concurrency(2).handle(async |job: Job<Step>, started: Arc<Barrier>| {
        started.wait().await;
        job.cancelled().await;
        Err("interrupted".into())
    });
    let worker = db.worker().await.state(Arc::clone(&started)).grace(Duration::ZERO).queue(queue);
    tokio::spawn(worker.run(async move { started.wait().await })).await.unwrap().unwrap();
    assert_eq!(db.jobs().await, ["PENDING 0 snoozed by the worker"; 2]);
    assert_eq!(db.texts("SELECT reason FROM outbox_snoozes").await, [INTERRUPTED; 2]);
}

#[tokio::test]
async fn shutdown_finishes_running_jobs_and_claims_no_more() {
    let db = Db::sqlite().await;
    db.enqueue([step(""), step("")]).await;
    let barrier = Arc::new(Barrier::new(2));
    let queue = queue().handle(async |_: Job<Step>, barrier: Arc<Barrier>| {
        barrier.wait().await;
        barrier.wait().await;
        Ok(())
    });
    let worker = db.worker().await.state(Arc::clone(&barrier)).grace(HOUR).queue(queue);
    let shutdown = async move {
        barrier.wait().await;
        // On this single thread, the task cannot run before the shutdown has begun.
        tokio::spawn(async move { barrier.wait().await });
    };
    worker.run(shutdown).await.unwrap();
    assert_eq!(db.jobs().await, ["PUBLISHED 0", "PENDING 0"]);
}

#[tokio::test]
async fn run_once_includes_jobs_that_handlers_enqueue() {
    #[derive(serde::Deserialize)]
    struct Notify {}
    impl JobArgs for Notify {
        const TYPE: &str = "notify";
        const QUEUE: &str = "mail";
    }
    let db = Db::sqlite().await;
    db.enqueue([step("")]).await;
    let mail = Queue::new("mail").handle(async |_: Job<Notify>, _| Ok(()));
    let work = queue().handle(async |_: Job<Step>, db: Db| {
        db.enqueue([NewEvent::keyless().queue("mail").event_type("notify")]).await;
        Ok(())
    });
    db.worker().await.queue(mail).queue(work).run_once().await.unwrap();
    assert_eq!(db.jobs().await, ["PUBLISHED 0"; 2]);
}

#[tokio::test]
async fn workers_in_one_process_have_different_names() {
    let db = Db::sqlite().await;
    db.enqueue([step(""), step("")]).await;
    let barrier = Arc::new(Barrier::new(2));
    let run = async || {
        let queue = queue().handle(async |_: Job<Step>, (db, barrier): (Db, Arc<Barrier>)| {
            barrier.wait().await;
            let names = db.texts("SELECT DISTINCT worker FROM outbox_claims").await;
            barrier.wait().await;
            assert_eq!(names.len(), 2);
            Ok(())
        });
        db.worker().await.state((db.clone(), Arc::clone(&barrier))).queue(queue).run_once().await
    };
    tokio::try_join!(run(), run()).unwrap();
    assert_eq!(db.jobs().await, ["PUBLISHED 0"; 2]);
}

#[tokio::test]
async fn the_transaction_of_an_ack_starts_the_next_job() {
    const ACKS_IN_THE_SAME_TRANSACTION: &str =
        "SELECT acked.payload::text FROM outbox_tasks acked, outbox_tasks running
        WHERE acked.status = 'PUBLISHED' AND running.status = 'PROCESSING' AND acked.xmin = running.xmin";
    let db = Db::postgres().await;
    db.enqueue(["1", "2", "3"].map(step)).await;
    let queue = queue().concurrency(1).handle(async |job: Job<Step>, db: Db| {
        assert_eq!(db.texts(ACKS_IN_THE_SAME_TRANSACTION).await.len(), usize::from(job.args.0 != "1"));
        Ok(())
    });
    db.worker().await.queue(queue).run_once().await.unwrap();
    assert_eq!(db.jobs().await, ["PUBLISHED 0"; 3]);
}
