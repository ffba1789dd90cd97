//! What a handler receives, and how its result changes the job's row.

use std::time::Duration;

use anyhow::Context;
use outbox_schema::NewEvent;
use outbox_worker::{Job, JobArgs, JobError};
use serde::Deserialize;

use crate::fixture::{Db, HOUR, Step, on_each_engine, queue, step};

on_each_engine!(each_result_is_recorded, a_handler_receives_the_row);

async fn obey<S>(job: Job<Step>, _: S) -> Result<(), JobError> {
    match job.args.0.as_str() {
        "error" => Ok("x".parse::<u8>().map(drop)?),
        "anyhow" => Ok("x".parse::<u8>().map(drop).context("reading the size")?),
        "permanent" => Err(JobError::permanent("no such user")),
        "retry now" => Err(JobError::retry_after(Duration::ZERO, format!("attempt {}", job.attempt))),
        "retry later" => Err(JobError::retry_after(Duration::MAX, "rate limited")),
        "snooze" => Err(JobError::snooze(HOUR)),
        "reason" => Err(JobError::snooze_with_reason(HOUR, "the server is down")),
        "lines" => Err(anyhow::anyhow!("inner").context("outer\ndetail").into()),
        "panic" => panic!("on purpose"),
        _ => Ok(()),
    }
}

async fn each_result_is_recorded(db: Db) {
    let cases = [
        (step("error"), "PENDING 1 invalid digit found in string"),
        (step("anyhow"), "PENDING 1 reading the size: invalid digit found in string"),
        (step("permanent"), "FAILED 1 no such user"),
        (step("retry now").max_retries(2), "FAILED 3 attempt 3"),
        (step("retry later"), "PENDING 1 rate limited"),
        (step("snooze"), "PENDING 0 snoozed by the worker"),
        (step("reason"), "PENDING 0 snoozed by the worker"),
        (step("lines"), "PENDING 1 outer\ndetail: inner"),
        (step("panic"), "PENDING 1 the handler panicked: on purpose"),
        (NewEvent::keyless().queue("work"), r#"PENDING 1 the job has no type; this worker handles ["step"]"#),
        (step("ok").delay(HOUR), "PENDING 0"),
        (step("ok"), "PUBLISHED 0"),
    ];
    let (events, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    db.enqueue(events).await;
    db.texts("UPDATE outbox_tasks SET lost_count = 1 RETURNING aggregate_id").await;
    db.worker().await.queue(queue().concurrency(3).handle(obey)).run_once().await.unwrap();
    assert_eq!(db.jobs().await, expected);
    let reset = db.texts("SELECT last_error FROM outbox_tasks WHERE lost_count = 0 ORDER BY seq").await;
    assert_eq!(reset, ["snoozed by the worker"; 2]);
    let reasons = db.texts("SELECT reason FROM outbox_snoozes WHERE reason IS NOT NULL").await;
    assert_eq!(reasons, ["the server is down"]);
}

#[tokio::test]
async fn a_job_of_an_unknown_type_is_snoozed_for_its_first_hour() {
    let db = Db::sqlite().await;
    db.enqueue(["59", "61"].map(|minutes| step("ok").event_type(minutes).max_retries(0))).await;
    db.harness.sql("UPDATE outbox_tasks SET created_at = created_at - event_type * 60000").await;
    db.worker().await.queue(queue().handle(obey)).run_once().await.unwrap();
    let failed = r#"FAILED 1 no handler for job type "61"; this worker handles ["step"]"#;
    assert_eq!(db.jobs().await, ["PENDING 0 snoozed by the worker", failed]);
    assert_eq!(db.texts("SELECT reason FROM outbox_snoozes").await, [r#"no handler for job type "59""#]);
}

async fn a_handler_receives_the_row(db: Db) {
    let event =
        step("secret").aggregate("User", "42").header("tenant", "secret").destination("eu").max_retries(2);
    let id = event.event_id().unwrap();
    db.enqueue([event]).await;
    let check = move |job: Job<Step>, _| async move {
        assert_eq!((job.id, job.attempt, job.max_attempts, job.lost_count, job.lease), (id, 1, 3, 0, HOUR));
        assert_eq!(
            [&job.queue, &job.event_type, &job.aggregate_type, &job.aggregate_id],
            ["work", "step", "User", "42"]
        );
        assert_eq!([&job.args.0, &job.headers["tenant"]], ["secret"; 2]);
        assert_eq!(job.destination.as_deref(), Some("eu"));
        assert!(!format!("{job:?}").contains("secret"));
        Ok(())
    };
    db.worker().await.queue(queue().lease(HOUR).handle(check)).run_once().await.unwrap();
    assert_eq!(db.jobs().await, ["PUBLISHED 0"]);
}

#[tokio::test]
async fn a_timeout_cancels_the_job_and_fails_the_attempt() {
    let db = Db::sqlite().await;
    db.enqueue([step("")]).await;
    let queue = queue().timeout(Duration::from_millis(50)).handle(async |job: Job<Step>, _| {
        job.cancelled().await;
        Ok(())
    });
    db.worker().await.queue(queue).run_once().await.unwrap();
    assert_eq!(db.jobs().await, ["PENDING 1 timed out after 50ms"]);
}

#[tokio::test]
async fn floats_arrive_unchanged() {
    #[derive(serde::Serialize, Deserialize, PartialEq)]
    struct Sevenths(Vec<f64>);
    impl JobArgs for Sevenths {
        const TYPE: &str = "sevenths";
        const QUEUE: &str = "work";
    }
    let sevenths = || Sevenths((0..10_000).map(|n| f64::from(n) / 7.0).collect());
    let db = Db::sqlite().await;
    db.enqueue([NewEvent::job(&sevenths()).unwrap()]).await;
    let queue = queue().handle(move |job: Job<Sevenths>, _| async move {
        assert!(job.args == sevenths(), "a float has changed");
        Ok(())
    });
    db.worker().await.queue(queue).run_once().await.unwrap();
    assert_eq!(db.jobs().await, ["PUBLISHED 0"]);
}

#[tokio::test]
async fn decode_errors_omit_the_payload() {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    #[expect(dead_code, reason = "only decoding is tested")]
    enum Strict {
        Size { bytes: u8 },
        Id(uuid::Uuid),
        Empty {},
    }
    impl JobArgs for Strict {
        const TYPE: &str = "strict";
        const QUEUE: &str = "work";
    }
    let event = || NewEvent::keyless().queue("work").event_type("strict");
    let cases = [
        (
            event().json_text(r#"{"Size": {"bytes": "4242, expected 4242"}}"#),
            "invalid type, expected u8 at line 1",
        ),
        (event().json_text(r#"{"Size": {"bytes": 4242}}"#), "invalid value, expected u8"),
        (event().json_text(r#"{"Size": {}}"#), "missing field `bytes`"),
        (event().json_text(r#"{"Empty": {", expected 4242": 1}}"#), "unknown field at line 1"),
        (event().json_text(r#"{"Id": "4242"}"#), "invalid value at line 1"),
        (event().json_text(r#""4242""#), "unknown variant, expected one of `Size`"),
        (event().bytes(*b"\xff4242"), "invalid JSON"),
        (event(), "the job has no payload"),
    ];
    let (events, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let db = Db::sqlite().await;
    db.enqueue(events).await;
    db.worker().await.queue(queue().handle(async |_: Job<Strict>, _| Ok(()))).run_once().await.unwrap();
    for (job, expected) in db.jobs().await.iter().zip(expected) {
        assert!(
            job.starts_with("PENDING 1 cannot decode") && job.contains(expected) && !job.contains("4242"),
            "{job}"
        );
    }
}

#[tokio::test]
async fn a_handler_can_be_tested_without_a_database() {
    let run = |text: &str| obey(Job::for_test(Step(text.to_owned())), ());
    run("ok").await.unwrap();
    assert!(run("permanent").await.unwrap_err().is_permanent());
    assert!(run("error").await.unwrap_err().source().unwrap().is::<std::num::ParseIntError>());
    let snooze = run("snooze").await.unwrap_err();
    assert_eq!((snooze.is_snooze(), snooze.delay()), (true, Some(HOUR)));
    let mut without_tables = rusqlite::Connection::open_in_memory().unwrap();
    Job::for_test(Step(String::new())).ack_blocking(&without_tables.transaction().unwrap()).unwrap();
}
