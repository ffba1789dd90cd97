//! An application's own trigger on the outbox's table refuses what the relay writes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};

use crate::fixture::{Engine, Stage};

const ROWS: i64 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_that_forbids_failed_events_repeats_no_others_on_postgres() -> Result<()> {
    let rule = "CREATE FUNCTION never_failed() RETURNS trigger LANGUAGE plpgsql AS
        $$BEGIN RAISE EXCEPTION 'our own rule'; END$$";
    let trigger = "CREATE TRIGGER never_failed BEFORE UPDATE ON outbox_tasks FOR EACH ROW
        WHEN (new.status = 'FAILED') EXECUTE FUNCTION never_failed()";
    forbidden(Engine::Postgres, &[rule, trigger]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_that_forbids_failed_events_repeats_no_others_on_sqlite() -> Result<()> {
    let trigger = "CREATE TRIGGER never_failed BEFORE UPDATE ON outbox_tasks
        WHEN new.status = 'FAILED' BEGIN SELECT RAISE(ABORT, 'our own rule'); END";
    forbidden(Engine::Sqlite, &[trigger]).await
}

async fn forbidden(engine: Engine, rules: &[&str]) -> Result<()> {
    let sink = Controller::bind(|delivery| {
        if delivery.aggregate_id == "k7" { Reply::Reject("no such order".into()) } else { Reply::Ack }
    })
    .await?;
    let play = format!(
        "[queues.default]\nsink = \"scripted\"\n[sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
        sink.address()
    );
    let mut stage = Stage::set(engine, play).await?;
    for rule in rules {
        stage.execute(rule).await?;
    }
    for key in 0..ROWS {
        stage.insert(&format!("k{key}"), 1).await?;
    }
    let relay = stage.relay("relay")?;
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    stage.until(published, ROWS - 1, Duration::from_secs(60)).await.with_context(|| relay.log())?;
    let postponed = "SELECT last_error FROM outbox_tasks WHERE status = 'PENDING'";
    let errors = stage.texts(postponed).await?;
    ensure!(errors.len() == 1 && errors[0].contains("no such order"), "{errors:?}");
    ensure!(errors[0].contains("our own rule"), "{errors:?}");
    let sent = sink.recorded().len();
    ensure!(sent == ROWS as usize, "{sent} events were sent for {ROWS}");
    Ok(())
}
