//! Errors for invalid settings and unusable databases.

use std::time::Duration;

use outbox_worker::{Job, JobError, JobPolicy, Queue, RateLimit, Schedule, Worker};

use crate::fixture::{Db, HOUR, Step, queue, step};

async fn succeed(_: Job<Step>, (): ()) -> Result<(), JobError> {
    Ok(())
}

#[tokio::test]
async fn invalid_settings_are_rejected_before_any_job_runs() {
    let db = Db::sqlite().await;
    db.enqueue([step("")]).await;
    let worker = async || Worker::connect(&db.url).await.unwrap();
    let valid = || queue().handle(succeed);
    let with_policy = |change: fn(&mut JobPolicy)| {
        let mut policy = JobPolicy::default();
        change(&mut policy);
        valid().policy(policy)
    };
    let schedule = |cron| Schedule::new("nightly", cron, &Step(String::new()));
    let mut cases = vec![
        (worker().await.schedule(schedule("61 * * * *")), "schedule \"nightly\": cron = "),
        (worker().await.schedule(schedule("@daily").timezone("Mars")), "timezone = \"Mars\""),
        (worker().await.schedule(schedule("@daily")).schedule(schedule("@hourly")), "added twice"),
        (worker().await, "has no queue"),
        (worker().await.queue(valid()).queue(valid()), "added twice"),
        (worker().await.queue(valid()).name(""), "name = \"\""),
        (worker().await.queue(valid()).sweep_interval(Duration::ZERO), "sweep_interval"),
        (worker().await.queue(valid()).sweep_interval(Duration::MAX), "sweep_interval"),
    ];
    for (queue, expected) in [
        (queue(), "has no handler"),
        (Queue::new("a\0"), "without NUL"),
        (Queue::new("other").handle(succeed), "is enqueued in queue \"work\""),
        (valid().handle(succeed), "has two handlers"),
        (valid().concurrency(0), "concurrency = 0"),
        (valid().timeout(Duration::ZERO), "timeout = 0"),
        (valid().lease(Duration::from_millis(999)), "it must be 1s to 12h"),
        (with_policy(|policy| policy.lease = HOUR * 13), "policy.lease"),
        (with_policy(|policy| policy.batch_bytes = 0), "policy.batch_bytes"),
        (with_policy(|policy| policy.max_in_flight = Some(0)), "policy.max_in_flight"),
        (with_policy(|policy| policy.rate_limit = Some(RateLimit::per_hour(0))), "policy.rate_limit"),
        (with_policy(|policy| policy.rate_burst = Some(0)), "policy.rate_burst = 0: it must be 1 to"),
        (with_policy(|policy| policy.rate_burst = Some(1)), "it requires a rate limit"),
        (with_policy(|policy| policy.retry.factor = f64::NAN), "policy.retry.factor"),
        (with_policy(|policy| policy.retry.jitter = 2.0), "policy.retry.jitter"),
        (with_policy(|policy| policy.retry.max = Duration::ZERO), "policy.retry.max"),
    ] {
        cases.push((worker().await.queue(queue), expected));
    }
    for (worker, expected) in cases {
        let error = worker.run_once().await.expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(db.jobs().await, ["PENDING 0"]);
}

#[tokio::test]
async fn an_unusable_database_is_reported_without_its_password() {
    let (directory, db) = (tempfile::tempdir().unwrap(), Db::postgres().await);
    let unknown_user = db.url.replace("postgres@", "stranger:hunter2@");
    for (url, expected) in [
        (unknown_user.replace("postgres:", "mysql:"), "unknown scheme"),
        (unknown_user, "stranger"),
        (format!("sqlite://{}/missing.db", directory.path().display()), "missing.db"),
    ] {
        let error = Worker::connect(url).await.expect_err(expected).to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
    let without_tables = format!("{}/postgres", db.url.rsplit_once('/').unwrap().0);
    let worker = Worker::connect(without_tables).await.unwrap().queue(queue().handle(succeed));
    let error = worker.run(std::future::pending::<()>()).await.unwrap_err().to_string();
    assert!(error.contains("outbox migrate up"), "{error}");
}
