//! Checks the schedules in the saved databases after an upgrade.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Fixture;
use outbox_tests::released::LEASES_EXPIRED;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::databases::upgraded_with;
use super::{ENGINES, databases_since, json_of};

/// Two of the schedules in the databases since 5e9f2d13, as their relays defined them.
const HOURLY_SCHEDULES: &str = r#"
[schedules]
active = { cron = "0 * * * *", queue = "reports", type = "active-tick", missed = "all" }
paused = { cron = "0 * * * *", queue = "reports", type = "manual-run", missed = "all", max_retries = 2 }
"#;

/// Waits until at least `count` events meet an SQL condition.
async fn wait_for_events(fixture: &mut Fixture, condition: &str, count: u64) -> Result<()> {
    let query = format!(
        "SELECT CASE WHEN count(*) >= {count} THEN -1 ELSE count(*) END FROM outbox_tasks WHERE {condition}"
    );
    fixture.until(&query, -1, HANG_TIMEOUT).await
}

/// A schedule without a stored last tick would start now, and miss nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_catches_up_from_its_stored_tick() -> Result<()> {
    let ticker = "[schedules.ticker]\ncron = \"*/10 * * * *\"\nqueue = \"cron\"\nmissed = \"all\"\n";
    for engine in ENGINES {
        let (directory, started) = (TempDir::new()?, Instant::now());
        let mut fixture = upgraded_with("722e7b8", engine, &directory, LEASES_EXPIRED, ticker).await?;
        let relay = fixture.relay("relay")?;
        // The database has one tick, from less than a minute before its last change.
        let min_ticks = 1 + LEASES_EXPIRED.as_secs() / 600;
        wait_for_events(&mut fixture, "queue = 'cron'", min_ticks)
            .await
            .with_context(|| format!("{engine:?}: {}", relay.log()))?;
        let ticks = fixture.number("SELECT count(*) FROM outbox_tasks WHERE queue = 'cron'").await?;
        let max_ticks = min_ticks + (60 + started.elapsed().as_secs()).div_ceil(600);
        ensure!(
            u64::try_from(ticks)? <= max_ticks,
            "{engine:?}: {ticks} ticks include some before the stored one"
        );
    }
    Ok(())
}

fn state_of_paused(fixture: &Fixture) -> Result<Value> {
    let schedules = json_of(&fixture.outbox(&["schedules", "--format", "json"])?)?;
    let paused =
        schedules.as_array().and_then(|all| all.iter().find(|schedule| schedule["name"] == "paused"));
    Ok(paused.with_context(|| schedules.to_string())?["state"].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_schedule_keeps_its_runs_and_stays_paused_until_it_is_resumed() -> Result<()> {
    for (release, engine) in databases_since("5e9f2d13") {
        let directory = TempDir::new()?;
        let mut fixture =
            upgraded_with(release, engine, &directory, LEASES_EXPIRED, HOURLY_SCHEDULES).await?;
        let relay = fixture.relay("relay")?;
        // The other schedule has the same ticks, and has missed two.
        wait_for_events(&mut fixture, "event_type = 'active-tick'", 2)
            .await
            .with_context(|| format!("{release}, {engine:?}: {}", relay.log()))?;
        assert_eq!(state_of_paused(&fixture)?, "paused", "{release}, {engine:?}");
        let runs = json_of(&fixture.outbox(&["schedules", "runs", "paused", "--format", "json"])?)?;
        let runs: Vec<Value> =
            runs.as_array().into_iter().flatten().map(|run| json!([run["manual"], run["result"]])).collect();
        assert_eq!(runs, [json!([true, "completed"])], "{release}, {engine:?}");

        fixture.outbox(&["schedules", "resume", "paused"])?;
        assert_ne!(state_of_paused(&fixture)?, "paused", "{release}, {engine:?}");
        // A run gets its settings from the stored definition.
        fixture.outbox(&["schedules", "run", "paused"])?;
        wait_for_events(&mut fixture, "event_type = 'manual-run' AND max_retries = 2", 2).await?;
    }
    Ok(())
}
