//! Tests an application trigger on `outbox_tasks` that rejects the relay's update of one event. The other
//! events in the batch must not be sent twice.

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};

const ROWS: i64 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_update_causes_no_duplicates_on_postgres() -> Result<()> {
    let rule = "CREATE FUNCTION never_failed() RETURNS trigger LANGUAGE plpgsql AS
        $$BEGIN RAISE EXCEPTION 'our own rule'; END$$";
    let trigger = "CREATE TRIGGER never_failed BEFORE UPDATE ON outbox_tasks FOR EACH ROW
        WHEN (new.status = 'FAILED') EXECUTE FUNCTION never_failed()";
    forbidden(Engine::Postgres, &[rule, trigger]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_update_causes_no_duplicates_on_sqlite() -> Result<()> {
    let trigger = "CREATE TRIGGER never_failed BEFORE UPDATE ON outbox_tasks
        WHEN new.status = 'FAILED' BEGIN SELECT RAISE(ABORT, 'our own rule'); END";
    forbidden(Engine::Sqlite, &[trigger]).await
}

async fn forbidden(engine: Engine, rules: &[&str]) -> Result<()> {
    let sink = Controller::bind(|delivery| {
        if delivery.aggregate_id == "k7" { Reply::Reject("no such order".into()) } else { Reply::Ack }
    })
    .await?;
    let config = format!(
        "[queues.default]\nsink = \"scripted\"\n[sinks.scripted]\ntype = \"scripted\"\naddress = \"{}\"\nrelay = \"RELAY\"\n",
        sink.address()
    );
    let mut fixture = Fixture::new(engine, config).await?;
    for rule in rules {
        fixture.execute(rule).await?;
    }
    for key in 0..ROWS {
        fixture.insert(&format!("k{key}"), 1).await?;
    }
    let relay = fixture.relay("relay")?;
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    fixture.until(published, ROWS - 1, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    let postponed = "SELECT last_error FROM outbox_tasks WHERE status = 'PENDING'";
    let errors = fixture.texts(postponed).await?;
    ensure!(errors.len() == 1 && errors[0].contains("no such order"), "{errors:?}");
    ensure!(errors[0].contains("our own rule"), "{errors:?}");
    let sent = sink.recorded().len();
    ensure!(sent == ROWS as usize, "{sent} events were sent for {ROWS}");
    Ok(())
}
