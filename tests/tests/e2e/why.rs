//! Each fault that keeps events from going out is named with its remedy, by `outbox why` and by `outbox check`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use serde_json::Value;
use sqlx::{Connection, PgConnection, Row};

use crate::fixture::{Engine, Stage};
use crate::zombie::{free_address, get};

const SOON: Duration = Duration::from_secs(90);
const UNSETTLED: &str = "SELECT count(*) FROM outbox_tasks WHERE settled_at IS NULL";

/// Waits until the worst reason has this code, and sees that `check` fails by it too.
async fn names(stage: &Stage, code: &str) -> Result<Value> {
    let end = tokio::time::Instant::now() + SOON;
    loop {
        let said = stage.outbox(&["why", "--format", "json"])?;
        let reasons: Value = serde_json::from_str(&said).with_context(|| said.clone())?;
        let mut found = String::new();
        if reasons[0]["code"] == code {
            found = stage.outbox_finds(&["check"])?;
            // More events may have come between the two.
            if found.contains(reasons[0]["title"].as_str().context("a title")?) {
                return Ok(reasons[0].clone());
            }
        }
        ensure!(tokio::time::Instant::now() < end, "{code} is not said by both, but {reasons} and {found}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Runs the command that a reason gives.
fn mends(stage: &Stage, reason: &Value) -> Result<()> {
    let command = reason["command"].as_str().context("a command")?;
    let arguments: Vec<&str> = command.split(' ').skip(1).collect();
    stage.outbox(&arguments).map(|_| ())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_fault_is_named_on_postgres() -> Result<()> {
    faults(Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_fault_is_named_on_sqlite() -> Result<()> {
    faults(Engine::Sqlite).await
}

async fn faults(engine: Engine) -> Result<()> {
    let sink = Controller::bind(|_| Reply::Refuse("HTTP 401 Unauthorized".to_owned())).await?;
    let page = free_address()?;
    let play = format!(
        "[console]\nlisten = \"{page}\"\n[queues.default]\nsink = \"scripted\"\non_failed = \"block\"\nretry = {{ initial = \"200ms\", max = \"200ms\" }}\n\
         [sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
        sink.address()
    );
    let mut stage = Stage::set(engine, play).await?;
    let mut relay = stage.relay("relay")?;
    stage.insert("a", 2).await?;
    let login = names(&stage, "sink-down").await?;
    ensure!(
        login["title"].as_str().is_some_and(|title| title.contains("refuses the relay's login")),
        "{login}"
    );
    sink.set_script(|_| Reply::Ack);
    stage.until(UNSETTLED, 0, SOON).await.with_context(|| relay.log())?;

    sink.set_script(|_| Reply::Miss("no such topic".to_owned()));
    stage.insert("b", 2).await?;
    names(&stage, "destination").await?;
    sink.set_script(|_| Reply::Ack);
    stage.until(UNSETTLED, 0, SOON).await.with_context(|| relay.log())?;

    sink.set_script(|_| Reply::Reject("too large".to_owned()));
    stage.insert("c", 3).await?;
    let blocked = names(&stage, "blocked-key").await?;
    sink.set_script(|_| Reply::Ack);
    mends(&stage, &blocked)?;
    stage.until(UNSETTLED, 0, SOON).await.with_context(|| relay.log())?;

    stage
        .execute(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('defualt', 'Order', 'd')",
        )
        .await?;
    let misspelt = names(&stage, "unknown-queue").await?;
    mends(&stage, &misspelt)?;
    stage.until(UNSETTLED, 0, SOON).await.with_context(|| relay.log())?;

    stage.outbox(&["pause", "default"])?;
    stage.insert("e", 1).await?;
    let paused = names(&stage, "paused").await?;
    mends(&stage, &paused)?;
    stage.until(UNSETTLED, 0, SOON).await.with_context(|| relay.log())?;
    stage.outbox(&["check"])?;
    match engine {
        Engine::Postgres => locks(&mut stage, &page).await?,
        Engine::Sqlite => {
            stage.execute("BEGIN IMMEDIATE").await?;
            names(&stage, "table-lock").await?;
            stage.execute("COMMIT").await?;
        }
    }

    relay.kill();
    stage.insert("f", 1).await?;
    let (long_ago, seen) = match engine {
        Engine::Postgres => ("created_at - interval '10 minutes'", "seen_at - interval '10 minutes'"),
        Engine::Sqlite => ("created_at - 600000", "seen_at - 600000"),
    };
    stage
        .execute(&format!("UPDATE outbox_tasks SET created_at = {long_ago} WHERE settled_at IS NULL"))
        .await?;
    stage.execute(&format!("UPDATE outbox_relays SET seen_at = {seen}")).await?;
    let gone = names(&stage, "no-relay").await?;
    ensure!(gone["text"].as_str().is_some_and(|text| text.contains("silent for 10 min")), "{gone}");
    Ok(())
}

/// Other people's locks: of a row, and of the whole table.
async fn locks(stage: &mut Stage, page: &str) -> Result<()> {
    stage.outbox(&["pause", "default"])?;
    stage.insert("locked", 1).await?;
    let mut stranger = PgConnection::connect(&stage.url).await?;
    let mut transaction = stranger.begin().await?;
    let row = sqlx::query("SELECT id::text FROM outbox_tasks WHERE aggregate_id = 'locked' FOR UPDATE");
    let id: String = row.fetch_one(&mut *transaction).await?.try_get(0)?;
    stage.outbox(&["resume", "default"])?;
    let locked = stage.outbox(&["why", &id])?;
    ensure!(locked.contains("is locked by pid") && locked.contains("pg_terminate_backend"), "{locked}");
    stage.insert("locked", 1).await?;
    let next = sqlx::query(
        "SELECT id::text FROM outbox_tasks WHERE aggregate_id = 'locked' ORDER BY seq DESC LIMIT 1",
    );
    let next: String = next.fetch_one(&mut *transaction).await?.try_get(0)?;
    let behind = stage.outbox(&["why", &next])?;
    ensure!(behind.contains(&format!("outbox why {id}")), "{behind}");
    names(stage, "open-transaction").await?;
    transaction.rollback().await?;
    stage.until(UNSETTLED, 0, SOON).await?;

    let mut transaction = stranger.begin().await?;
    sqlx::query("LOCK TABLE outbox_tasks IN ACCESS EXCLUSIVE MODE").execute(&mut *transaction).await?;
    names(stage, "table-lock").await?;
    let status = stage.outbox_finds(&["status"])?;
    ensure!(status.contains("LOCK TABLE"), "{status}");
    let first = get(page, "/")?;
    ensure!(first.contains("a table of the outbox is locked"), "{first}");
    for other in ["/events", "/failures", &format!("/event/{id}"), "/ask?what=retry&queue=default"] {
        let answer = get(page, other)?;
        ensure!(answer.contains("303 See Other") && answer.contains("location: /"), "{other}: {answer}");
    }
    transaction.rollback().await?;
    stage.outbox(&["check"]).map(|_| ())
}
