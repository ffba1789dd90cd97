//! The checks that every driver must pass on both databases.

use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use outbox_schema::{EnqueueError, EnqueueOutcome, JobArgs, NewEvent};
use processed_events::{Engine, Outcome};
use sea_orm::ConnectionTrait;

use crate::database::{Database, variable};

/// How a transaction ends.
#[derive(Clone, Copy)]
pub enum End {
    Commit,
    Rollback,
}

/// Each method runs one transaction.
pub trait Driver {
    async fn enqueue(&mut self, event: NewEvent, end: End) -> Result<EnqueueOutcome>;
    async fn once(&mut self, consumer: &str, event_id: &str, end: End) -> Result<Outcome>;
}

#[derive(serde::Serialize)]
struct Book {
    cents: i64,
}

impl JobArgs for Book {
    const TYPE: &str = "book";
    const QUEUE: &str = "ledger";
}

pub async fn check(database: &Database, mut driver: impl Driver) -> Result<()> {
    enqueues_once(database, &mut driver).await?;
    stores_every_field(database, &mut driver).await?;
    deduplicates(database, &mut driver).await
}

async fn enqueues_once(database: &Database, driver: &mut impl Driver) -> Result<()> {
    let event = || NewEvent::new("Order", "101").idempotency_key("created");
    assert_eq!(driver.enqueue(event(), End::Rollback).await?, EnqueueOutcome::Inserted);
    assert_eq!(database.count("outbox_tasks").await?, 0);
    assert_eq!(driver.enqueue(event(), End::Commit).await?, EnqueueOutcome::Inserted);
    assert_eq!(driver.enqueue(event(), End::Commit).await?, EnqueueOutcome::Duplicate);
    let invalid = driver.enqueue(event().json_text("{"), End::Commit).await.unwrap_err();
    assert!(matches!(invalid.downcast_ref(), Some(EnqueueError::NotJson(_))), "{invalid}");
    // This is a duplicate only if it gets the same id.
    let url = format!("store.url={}", database.url);
    let flags = ["--aggregate-type=Order", "--aggregate-id=101", "--payload=1", "--idempotency-key=created"];
    let output = Command::new(variable("OUTBOX_BIN")?)
        .env_clear()
        .args(["enqueue", "--set", &url])
        .args(flags)
        .output()?;
    assert!(output.status.success(), "{output:?}");
    assert_eq!(database.count("outbox_tasks").await?, 1);
    Ok(())
}

async fn stores_every_field(database: &Database, driver: &mut impl Driver) -> Result<()> {
    let (binary, empty, no_bytes, due_in_an_hour) = match database.engine {
        Engine::Postgres => (
            r"payload IS NULL AND payload_bytes = '\x00ff27'",
            "payload IS NULL AND payload_bytes = ''",
            "payload_bytes IS NULL",
            "available_at - created_at BETWEEN interval '59 minutes' AND interval '61 minutes'",
        ),
        Engine::Sqlite => (
            "payload = x'00ff27'",
            "payload = x''",
            "typeof(payload) <> 'blob'",
            "available_at - created_at BETWEEN 59 * 60000 AND 61 * 60000",
        ),
    };
    let json = r#"{ "b": 1.50,  "a": "é $1 ?1 \u0000", "b": 2 }"#;
    let event = || NewEvent::new("Order", "007");
    let full = event().queue("q").event_type("Paid").json_text(json).content_type("a/b").destination("d");
    let full = full.header("z", "1").header("a", "2").max_retries(3).priority(-4);
    for (event, expected) in [
        (
            full.delay(Duration::from_secs(3600)),
            format!(
                r#"queue = 'q' AND aggregate_type = 'Order' AND aggregate_id = '007' AND event_type = 'Paid'
                AND CAST(payload AS text) = '{json}' AND {no_bytes} AND content_type = 'a/b'
                AND destination = 'd' AND CAST(headers AS text) = '{{"z":"1","a":"2"}}' AND max_retries = 3
                AND priority = -4 AND {due_in_an_hour}"#
            ),
        ),
        (event().bytes([0, 0xff, 0x27]), binary.to_owned()),
        (event().bytes([]), empty.to_owned()),
        (
            event(),
            format!(
                "payload IS NULL AND {no_bytes} AND event_type IS NULL AND headers IS NULL
                AND max_retries IS NULL AND priority = 0 AND available_at IS NULL"
            ),
        ),
        (
            NewEvent::job(&Book { cents: 5 })?,
            r#"queue = 'ledger' AND event_type = 'book' AND CAST(payload AS text) = '{"cents":5}'"#
                .to_owned(),
        ),
    ] {
        let id = event.event_id()?;
        driver.enqueue(event, End::Commit).await?;
        let rows = format!("outbox_tasks WHERE id = '{id}' AND {expected}");
        assert_eq!(database.count(&rows).await?, 1, "{rows}");
    }
    Ok(())
}

async fn deduplicates(database: &Database, driver: &mut impl Driver) -> Result<()> {
    assert_eq!(driver.once("billing", "a", End::Rollback).await?, Outcome::First);
    assert_eq!(database.count("processed_events").await?, 0);
    assert_eq!(driver.once("billing", "a", End::Commit).await?, Outcome::First);
    assert_eq!(driver.once("billing", "a", End::Commit).await?, Outcome::Duplicate);
    assert_eq!(driver.once("billing", "b", End::Commit).await?, Outcome::First);
    assert_eq!(driver.once("search", "a", End::Commit).await?, Outcome::First);
    let stored = "processed_events WHERE event_id IN ('billing/a', 'billing/b', 'search/a')";
    assert_eq!(database.count(stored).await?, 3);
    let without_a_name = "INSERT INTO processed_events (event_id) VALUES ('c')";
    database.connection.execute_unprepared(without_a_name).await?;
    assert_eq!(driver.once("billing", "c", End::Commit).await?, Outcome::Duplicate);
    Ok(())
}
