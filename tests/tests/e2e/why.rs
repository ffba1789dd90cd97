//! Tests that `outbox why` and `outbox check` diagnose each cause of stuck events, and that the suggested
//! fixes work.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use serde_json::Value;
use sqlx::{Connection, PgConnection, Row};

use crate::fixture::{Engine, Fixture};
use crate::zombie::{free_address, get};

const TIMEOUT: Duration = Duration::from_secs(90);
const UNSETTLED: &str = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";

/// Waits until `outbox why` reports `code` as its most severe reason, and `outbox check` reports the same
/// problem. Returns that reason.
async fn wait_for_reason(fixture: &Fixture, code: &str) -> Result<Value> {
    let end = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let output = fixture.outbox(&["why", "--format", "json"])?;
        let reasons: Value = serde_json::from_str(&output).with_context(|| output.clone())?;
        let mut found = String::new();
        if reasons[0]["code"] == code {
            found = fixture.outbox_fails(&["check"])?;
            // Retry if `why` and `check` print different titles. The problem may have spread to more events
            // between the two commands.
            if found.contains(reasons[0]["title"].as_str().context("the reason has no title")?) {
                return Ok(reasons[0].clone());
            }
        }
        ensure!(
            tokio::time::Instant::now() < end,
            "expected `why` and `check` to report {code}, got {reasons} and {found}"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until `outbox why` reports that authentication to a sink failed.
pub(crate) async fn wait_for_authentication_failure(fixture: &Fixture) -> Result<()> {
    let end = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let output = fixture.outbox(&["why", "--format", "json"])?;
        if output.contains("authentication to sink") {
            return Ok(());
        }
        ensure!(tokio::time::Instant::now() < end, "expected an authentication failure, got {output}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Runs the command that `outbox why` suggests as the fix for `reason`.
fn apply_fix(fixture: &Fixture, reason: &Value) -> Result<()> {
    let command = reason["command"].as_str().context("the reason suggests no command")?;
    let arguments: Vec<&str> = command.split(' ').skip(1).collect();
    fixture.outbox(&arguments).map(|_| ())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_fault_is_diagnosed_on_postgres() -> Result<()> {
    faults(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_fault_is_diagnosed_on_sqlite() -> Result<()> {
    faults(Engine::Sqlite).await
}

async fn faults(engine: Engine) -> Result<()> {
    let sink = Controller::bind(|_| Reply::Refuse("HTTP 401 Unauthorized".to_owned())).await?;
    let console = free_address()?;
    let config = format!(
        "[console]\nlisten = \"{console}\"\n[queues.default]\nsink = \"scripted\"\non_failed = \"block\"\nretry = {{ initial = \"200ms\", max = \"200ms\" }}\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
        sink.address()
    );
    let mut fixture = Fixture::new(engine, config).await?;
    let mut relay = fixture.relay("relay")?;
    fixture.insert("a", 2).await?;
    let down = wait_for_reason(&fixture, "sink-down").await?;
    // The error text suggests an authentication failure, but only the error kind counts.
    ensure!(down["title"].as_str().is_some_and(|title| title.contains("is unavailable")), "{down}");
    sink.set_script(|_| Reply::Ack);
    fixture.until(UNSETTLED, 0, TIMEOUT).await.with_context(|| relay.log())?;

    sink.set_script(|_| Reply::Miss("no such topic".to_owned()));
    fixture.insert("b", 2).await?;
    wait_for_reason(&fixture, "destination").await?;
    sink.set_script(|_| Reply::Ack);
    fixture.until(UNSETTLED, 0, TIMEOUT).await.with_context(|| relay.log())?;

    sink.set_script(|_| Reply::Reject("too large".to_owned()));
    fixture.insert("c", 3).await?;
    let blocked = wait_for_reason(&fixture, "blocked-key").await?;
    sink.set_script(|_| Reply::Ack);
    apply_fix(&fixture, &blocked)?;
    fixture.until(UNSETTLED, 0, TIMEOUT).await.with_context(|| relay.log())?;

    fixture
        .execute(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('defualt', 'Order', 'd')",
        )
        .await?;
    let misspelt = wait_for_reason(&fixture, "unknown-queue").await?;
    apply_fix(&fixture, &misspelt)?;
    fixture.until(UNSETTLED, 0, TIMEOUT).await.with_context(|| relay.log())?;

    fixture.outbox(&["pause", "default"])?;
    fixture.insert("e", 1).await?;
    let paused = wait_for_reason(&fixture, "paused").await?;
    apply_fix(&fixture, &paused)?;
    fixture.until(UNSETTLED, 0, TIMEOUT).await.with_context(|| relay.log())?;
    fixture.outbox(&["check"])?;
    match engine {
        Engine::Postgres => locks(&mut fixture, &console).await?,
        Engine::Sqlite => {
            fixture.execute("BEGIN IMMEDIATE").await?;
            wait_for_reason(&fixture, "table-lock").await?;
            fixture.execute("COMMIT").await?;
        }
    }

    relay.kill();
    fixture.insert("f", 1).await?;
    let (long_ago, seen) = match engine {
        Engine::Postgres => ("created_at - interval '10 minutes'", "seen_at - interval '10 minutes'"),
        Engine::Sqlite => ("created_at - 600000", "seen_at - 600000"),
    };
    fixture
        .execute(&format!("UPDATE outbox_tasks SET created_at = {long_ago} WHERE settled_at IS NULL"))
        .await?;
    fixture.execute(&format!("UPDATE outbox_relays SET seen_at = {seen}")).await?;
    let gone = wait_for_reason(&fixture, "no-relay").await?;
    ensure!(gone["text"].as_str().is_some_and(|text| text.contains("no heartbeat for 10 min")), "{gone}");
    Ok(())
}

/// Checks the diagnosis when another session holds a row lock or a table lock.
async fn locks(fixture: &mut Fixture, console: &str) -> Result<()> {
    fixture.outbox(&["pause", "default"])?;
    fixture.insert("locked", 1).await?;
    let mut other_session = PgConnection::connect(&fixture.url).await?;
    let mut transaction = other_session.begin().await?;
    let row = sqlx::query("SELECT id::text FROM outbox_tasks WHERE aggregate_id = 'locked' FOR UPDATE");
    let id: String = row.fetch_one(&mut *transaction).await?.try_get(0)?;
    fixture.outbox(&["resume", "default"])?;
    let locked = fixture.outbox(&["why", &id])?;
    ensure!(locked.contains("is locked by pid") && locked.contains("pg_terminate_backend"), "{locked}");
    fixture.insert("locked", 1).await?;
    let next = sqlx::query(
        "SELECT id::text FROM outbox_tasks WHERE aggregate_id = 'locked' ORDER BY seq DESC LIMIT 1",
    );
    let next: String = next.fetch_one(&mut *transaction).await?.try_get(0)?;
    let behind = fixture.outbox(&["why", &next])?;
    ensure!(behind.contains(&format!("outbox why {id}")), "{behind}");
    wait_for_reason(fixture, "open-transaction").await?;
    transaction.rollback().await?;
    fixture.until(UNSETTLED, 0, TIMEOUT).await?;

    let mut transaction = other_session.begin().await?;
    sqlx::query("LOCK TABLE outbox_tasks IN ACCESS EXCLUSIVE MODE").execute(&mut *transaction).await?;
    wait_for_reason(fixture, "table-lock").await?;
    let status = fixture.outbox_fails(&["status"])?;
    ensure!(status.contains("LOCK TABLE"), "{status}");
    let first = get(console, "/")?;
    ensure!(first.contains("an outbox table is locked"), "{first}");
    for other in ["/events", "/failures", &format!("/event/{id}"), "/ask?what=retry&queue=default"] {
        let response = get(console, other)?;
        ensure!(
            response.contains("303 See Other") && response.contains("location: /"),
            "{other}: {response}"
        );
    }
    transaction.rollback().await?;
    fixture.outbox(&["check"]).map(|_| ())
}
