//! Schedules and limits that a worker declares.

use outbox_worker::{Job, JobError, JobPolicy, Missed, Overlap, RateLimit, Schedule};

use crate::fixture::{Db, Step, on_each_engine, queue, step};

on_each_engine!(
    a_schedule_enqueues_typed_jobs_unless_they_overlap,
    a_worker_without_queues_fires_schedules,
    a_drain_obeys_the_declared_limits
);

async fn expect_tick(job: Job<Step>, _: Db) -> Result<(), JobError> {
    assert_eq!(job.args.0, "tick");
    Ok(())
}

async fn a_schedule_enqueues_typed_jobs_unless_they_overlap(db: Db) {
    let run_once = async |overlap| {
        let schedule = Schedule::new("leap day", "0 0 29 2 *", &Step("tick".to_owned()))
            .timezone("Asia/Tokyo")
            .missed(Missed::All)
            .overlap(overlap);
        db.worker().await.queue(queue().handle(expect_tick)).schedule(schedule).run_once().await.unwrap();
        db.jobs().await
    };
    let go_back_to = async |year: i64| {
        let time = match db.url.starts_with("postgres") {
            true => format!("'{year}-01-01'"),
            false => format!("unixepoch('{year}-01-01') * 1000"),
        };
        db.harness.sql(&format!("UPDATE outbox_schedules SET last_tick = {time}")).await;
    };
    assert_eq!(run_once(Overlap::Skip).await, [""; 0]);
    go_back_to(2016).await;
    assert_eq!(run_once(Overlap::Skip).await, ["PUBLISHED 0"]);
    let headers = db.texts("SELECT CAST(headers AS TEXT) FROM outbox_tasks").await;
    assert_eq!(headers, [r#"{"scheduled-at":"2016-02-28T15:00:00Z"}"#]);
    run_once(Overlap::Allow).await;
    go_back_to(2017).await;
    assert!(run_once(Overlap::Allow).await.len() >= 3);
}

async fn a_worker_without_queues_fires_schedules(db: Db) {
    let schedule = Schedule::new("often", "* * * * * *", &Step("tick".to_owned()));
    let fired_twice = async {
        while db.jobs().await.len() < 2 {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    db.worker().await.schedule(schedule).run(fired_twice).await.unwrap();
    assert!(db.jobs().await.len() >= 2);
}

async fn a_drain_obeys_the_declared_limits(db: Db) {
    async fn runs_alone(_: Job<Step>, db: Db) -> Result<(), JobError> {
        assert_eq!(db.texts("SELECT worker FROM outbox_claims").await.len(), 1);
        Ok(())
    }
    db.enqueue((0..5).map(|_| step(""))).await;
    let mut policy = JobPolicy::default();
    (policy.max_in_flight, policy.rate_limit) = (Some(1), Some(RateLimit::per_second(3)));
    db.worker()
        .await
        .queue(queue().policy(policy).concurrency(5).handle(runs_alone))
        .run_once()
        .await
        .unwrap();
    assert_eq!(db.jobs().await, ["PUBLISHED 0"; 5]);
}
