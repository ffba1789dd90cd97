//! Checks the jobs, limits and schedules in the databases of release 722e7b8 after an upgrade.

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::Engine;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::databases::{JOB_QUEUES, LEASES_EXPIRED, LEASES_HELD, token_of, upgraded};
use super::routes::Listeners;
use super::{ENGINES, TIMEOUT};

/// The jobs that must run exactly once. The jobs in each list must run in that order.
const EXPECTED_RUNS: [&[&str]; 17] = [
    &["keyed-retrying", "parked-behind-retry"],
    &["keyed-running", "parked-1", "parked-2"],
    &["keyed-cancelled-running", "parked-behind-cancel"],
    &["job-urgent", "job-ordinary"],
    &["job-cancelled-running"],
    &["job-dead"],
    &["job-delayed-due"],
    &["job-lost-once"],
    &["job-retrying"],
    &["job-running-http"],
    &["job-running-killed"],
    &["job-snoozed"],
    &["job-waiting"],
    &["job-without-policy"],
    &["limited-running"],
    &["limited-waiting"],
    &["tick"],
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_jobs_run_once_and_in_order() -> Result<()> {
    for engine in ENGINES {
        run_stored_jobs(engine).await.with_context(|| format!("{engine:?}"))?;
    }
    Ok(())
}

async fn run_stored_jobs(engine: Engine) -> Result<()> {
    let directory = TempDir::new()?;
    let mut fixture = upgraded("722e7b8", engine, &directory, LEASES_EXPIRED).await?;
    // Actions 9 and 10 cancelled running jobs.
    for command in [
        &["sweep"][..],
        &["actions", "undo", "9"],
        &["actions", "undo", "10"],
        &["failed", "retry", "--queue", "mail"],
    ] {
        fixture.outbox(command)?;
    }
    let file = directory.path().join("runs");
    let record = format!("echo $JOB_TYPE >>'{}'", file.display());
    for queue in JOB_QUEUES {
        fixture.outbox(&["work", queue, "--once", "--", "sh", "-c", &record])?;
    }
    let runs = std::fs::read_to_string(file)?;
    for expected in EXPECTED_RUNS {
        let found: Vec<&str> = runs.lines().filter(|run| expected.contains(run)).collect();
        ensure!(found == expected, "expected {expected:?} in these runs:\n{runs}");
    }
    ensure!(runs.lines().count() == EXPECTED_RUNS.concat().len(), "a finished or delayed job ran:\n{runs}");
    let unfinished = format!(
        "SELECT event_type FROM outbox_tasks WHERE status <> 'PUBLISHED' AND queue IN ('{}')",
        JOB_QUEUES.join("', '")
    );
    ensure!(fixture.texts(&unfinished).await? == ["job-delayed-far"]);
    fixture.check_invariants().await
}

/// HTTP workers keep running while their relay is upgraded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_jobs_keep_their_tokens_keys_and_slots() -> Result<()> {
    for engine in ENGINES {
        continue_running_jobs(engine).await.with_context(|| format!("{engine:?}"))?;
    }
    Ok(())
}

async fn continue_running_jobs(engine: Engine) -> Result<()> {
    let directory = TempDir::new()?;
    let mut fixture = upgraded("722e7b8", engine, &directory, LEASES_HELD).await?;
    let relay = Listeners::start(&mut fixture)?;
    let claim = |queue: &str, wait_seconds: u64| -> Result<Vec<Value>> {
        let request = json!({ "max": 10, "wait_seconds": wait_seconds });
        let response = relay.post(&format!("/v1/queues/{queue}/claim"), &request)?;
        let jobs = response["jobs"].as_array().with_context(|| response.to_string())?;
        Ok(jobs.iter().map(|job| job["event_type"].clone()).collect())
    };
    ensure!(claim("mail", 30)? == ["job-waiting"]);
    ensure!(claim("limited", 0)?.is_empty(), "the only slot is taken");
    for (route, name, status) in [
        ("heartbeat", "job-running-http", "ok"),
        ("heartbeat", "keyed-cancelled-running", "cancelled"),
        ("ack", "keyed-running", "ok"),
        ("ack", "limited-running", "ok"),
    ] {
        let request = json!({ "jobs": [{ "token": token_of(&mut fixture, name).await? }] });
        let response = relay.post(&format!("/v1/jobs/{route}"), &request)?;
        ensure!(response["results"][0]["status"] == status, "{route} of {name}: {response}");
    }
    ensure!(claim("mail", 30)? == ["parked-1"]);
    ensure!(claim("limited", 30)? == ["limited-waiting"]);
    // The relay counts the job that was acked in SQL.
    fixture.until("SELECT count(*) FROM outbox_acked", 0, TIMEOUT).await?;
    let changes = fixture.texts("SELECT filter FROM outbox_actions WHERE no > 12").await?;
    ensure!(
        changes.is_empty(),
        "the stored policies or limits differ from the same configuration: {changes:?}"
    );
    Ok(())
}

/// A schedule without a stored last tick would start now, and miss nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_catches_up_from_its_stored_tick() -> Result<()> {
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded("722e7b8", engine, &directory, LEASES_EXPIRED).await?;
        fixture.environment.extend([
            ("OUTBOX_SCHEDULES__TICKER__CRON", "*/10 * * * *".to_owned()),
            ("OUTBOX_SCHEDULES__TICKER__QUEUE", "cron".to_owned()),
            ("OUTBOX_SCHEDULES__TICKER__MISSED", "all".to_owned()),
        ]);
        let relay = fixture.relay("relay")?;
        // The last hour has six ticks. They follow the stored one, and a seventh can become due.
        let caught_up = "SELECT CASE WHEN count(*) IN (7, 8) THEN -1 ELSE count(*) END
                         FROM outbox_tasks WHERE queue = 'cron'";
        fixture
            .until(caught_up, -1, TIMEOUT)
            .await
            .with_context(|| format!("{engine:?}: {}", relay.log()))?;
    }
    Ok(())
}
