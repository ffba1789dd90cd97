//! Checks that an upgrade sends none of the rows that were held back before it.

use std::fs::read_to_string;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Database, Engine, Fixture};
use outbox_tests::released::{LEASES_HELD, RELEASES, position, restore_with_age};
use tempfile::TempDir;
use uuid::Uuid;

use super::databases::{SINK_FILE, upgrade};

/// An ordered and an unordered queue of each kind.
const EVENT_QUEUES: [&str; 2] = ["default", "loose"];
const JOB_QUEUES: [&str; 2] = ["mail", "ranked"];

const LOOSE_QUEUE: &str = r#"
[queues.loose]
sink = "s"
ordering = "none"
lease = "3h"
publish_timeout = "1h"
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_and_restarts_send_no_held_row_on_postgres() -> Result<()> {
    for release in RELEASES {
        upgrade_and_restart(release, Engine::Postgres).await.context(release)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_and_restarts_send_no_held_row_on_sqlite() -> Result<()> {
    for release in RELEASES {
        upgrade_and_restart(release, Engine::Sqlite).await.context(release)?;
    }
    Ok(())
}

async fn upgrade_and_restart(release: &str, engine: Engine) -> Result<()> {
    let directory = TempDir::new()?;
    let job_queues: &[&str] = if position(release) >= position("722e7b8") { &JOB_QUEUES } else { &[] };
    let queues = [&EVENT_QUEUES, job_queues].concat();
    let url = restore_with_age(release, engine, &directory, LEASES_HELD).await?;
    hold_rows(engine, &url, &queues).await?;
    let mut fixture = upgrade(release, engine, &directory, url, LOOSE_QUEUE).await?;
    let held =
        fixture.texts("SELECT id || ' ' || queue || ' ' || coalesce(event_type, '') FROM held").await?;

    for step in ["start", "restart", "sweep"] {
        if step == "sweep" {
            fixture.outbox(&["sweep"])?;
        }
        for queue in &queues {
            fixture.execute(&insert(queue, "Order", step, "NULL")).await?;
            fixture.execute(&insert_orphan(engine, queue, step)).await?;
        }
        let output = deliver(&mut fixture, &directory, job_queues, step).await?;
        let sent: Vec<&String> = held
            .iter()
            .filter(|row| row.split_once(' ').is_some_and(|(id, _)| output.contains(id)))
            .collect();
        ensure!(sent.is_empty(), "these held rows were sent after the {step}: {sent:#?}");
    }

    // The application can still end its holds.
    fixture
        .execute("UPDATE outbox_tasks SET available_at = created_at WHERE event_type LIKE 'held-%'")
        .await?;
    deliver(&mut fixture, &directory, job_queues, "held-").await?;
    fixture.check_invariants().await
}

/// Returns a statement that inserts a row with a key of its own.
fn insert(queue: &str, key_type: &str, event_type: &str, available_at: &str) -> String {
    let id = Uuid::now_v7();
    format!(
        "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, available_at)
         VALUES ('{id}', '{queue}', '{key_type}', '{id}', '{event_type}', '{{}}', {available_at})"
    )
}

/// Returns a statement that inserts a `PROCESSING` row without a claim. It arrives only after the sweep at startup has
/// passed the queue's held rows, so waiting for it keeps the test from stopping a process too early.
fn insert_orphan(engine: Engine, queue: &str, event_type: &str) -> String {
    let id = Uuid::now_v7();
    let long_ago = if engine == Engine::Postgres { "'epoch'" } else { "0" };
    format!(
        "INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, status, claim_token, updated_at)
         VALUES ('{id}', '{queue}', 'Order', '{id}', '{event_type}', 'PROCESSING', 1, {long_ago})"
    )
}

/// Holds rows as an application does. The new table `held` lists them, and the saved rows that must wait too.
async fn hold_rows(engine: Engine, url: &str, queues: &[&str]) -> Result<()> {
    let (infinity, year_3000, after_the_test) = match engine {
        Engine::Postgres => ("'infinity'", "'3000-01-01 UTC'", "now() + interval '30 minutes'"),
        Engine::Sqlite => ("9223372036854775807", "32503680000000", "(unixepoch() + 1800) * 1000"),
    };
    let mut database = Database::connect(engine, url).await?;
    for (name, time) in [("infinite", infinity), ("distant", year_3000)] {
        let (inserted, updated) = (format!("held-{name}-inserted"), format!("held-{name}-updated"));
        for queue in queues {
            let without_key = JOB_QUEUES.contains(queue).then_some("outbox-job");
            for key_type in without_key.into_iter().chain(["Payout"]) {
                database.execute(&insert(queue, key_type, &inserted, time)).await?;
                database.execute(&insert(queue, key_type, &updated, "NULL")).await?;
            }
        }
        let hold = format!("UPDATE outbox_tasks SET available_at = {time} WHERE event_type = '{updated}'");
        database.execute(&hold).await?;
    }
    // Dead letters block their keys in `strict`. Retries and running jobs block theirs in `mail`.
    let held = format!(
        "CREATE TABLE held AS SELECT id, queue, event_type FROM outbox_tasks
         WHERE status <> 'PUBLISHED' AND (
             event_type LIKE 'held-%' OR status = 'FAILED'
             OR queue IN (SELECT queue FROM outbox_queues WHERE paused)
             OR available_at > {after_the_test} AND available_at < {infinity}
             OR queue IN ('strict', 'mail') AND available_at = {infinity})"
    );
    database.execute(&held).await
}

/// Runs a relay and workers until the rows whose types start with `prefix` have arrived. Returns everything that the
/// sink and the workers have recorded so far.
async fn deliver(
    fixture: &mut Fixture,
    directory: &TempDir,
    job_queues: &[&str],
    prefix: &str,
) -> Result<String> {
    let file = directory.path().join(SINK_FILE);
    let record = format!("echo $JOB_ID >>'{}'", file.display());
    for queue in job_queues {
        fixture.outbox(&["work", queue, "--once", "--lease", "1h", "--", "sh", "-c", &record])?;
    }
    let mut relay = fixture.relay("relay")?;
    let expected = format!("FROM outbox_tasks WHERE event_type LIKE '{prefix}%'");
    let waiting = format!("SELECT count(*) {expected} AND status <> 'PUBLISHED'");
    fixture.until(&waiting, 0, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    relay.terminate();
    relay.wait(HANG_TIMEOUT)?;

    let output = read_to_string(file)?;
    let ids = fixture.texts(&format!("SELECT CAST(id AS TEXT) {expected}")).await?;
    ensure!(!ids.is_empty() && ids.iter().all(|id| output.contains(id)), "expected {ids:?} in {output}");
    Ok(output)
}
