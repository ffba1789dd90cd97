//! Checks the events, actions and adopted table in the saved databases after an upgrade.

use anyhow::{Context, Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Fixture;
use outbox_tests::released::{LEASES_EXPIRED, RELEASES};
use tempfile::TempDir;

use super::ENGINES;
use super::databases::{
    JOB_QUEUES, JOB_RELEASES, LATER_JOB_QUEUES, ROUTED_QUEUES, SINK_FILE, SOURCE_QUEUES,
    UNCONFIGURED_JOB_QUEUES, upgraded,
};

/// Retries the dead letters, and checks that the stored events reach the sink. `left` is the number of events
/// that should stay undelivered.
async fn deliver(fixture: &mut Fixture, directory: &TempDir, left: usize) -> Result<()> {
    let undelivered = format!(
        "FROM outbox_tasks WHERE status <> 'PUBLISHED' AND queue NOT IN ('{}')",
        [&JOB_QUEUES[..], &LATER_JOB_QUEUES, &UNCONFIGURED_JOB_QUEUES, &ROUTED_QUEUES, &SOURCE_QUEUES]
            .concat()
            .join("', '")
    );
    let mut ids = fixture.texts(&format!("SELECT CAST(id AS TEXT) {undelivered}")).await?;
    for queue in fixture.texts("SELECT queue FROM outbox_queues WHERE paused").await? {
        fixture.outbox(&["resume", &queue])?;
    }
    fixture.outbox(&["failed", "retry", "--all"])?;
    let relay = fixture.relay("relay")?;
    let count = format!("SELECT count(*) {undelivered}");
    fixture.until(&count, left.try_into()?, HANG_TIMEOUT).await.with_context(|| relay.log())?;
    let delivered = std::fs::read_to_string(directory.path().join(SINK_FILE))?;
    ids.retain(|id| !delivered.contains(id));
    ensure!(ids.len() == left, "the sink did not receive {ids:?}");
    Ok(())
}

/// After an upgrade, every stored event is delivered unless it was discarded, cancelled or delayed for years.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_stored_by_earlier_releases_are_delivered() -> Result<()> {
    let left: [usize; RELEASES.len()] = [2, 6, 2, 2, 2, 2, 2, 2];
    for (release, left) in RELEASES.into_iter().zip(left) {
        for engine in ENGINES {
            let directory = TempDir::new()?;
            let mut fixture = upgraded(release, engine, &directory, LEASES_EXPIRED).await?;
            deliver(&mut fixture, &directory, left)
                .await
                .with_context(|| format!("{release}, {engine:?}"))?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recorded_actions_can_be_undone() -> Result<()> {
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded("43ef3df", engine, &directory, LEASES_EXPIRED).await?;
        for (action, count, restored) in [
            ("2", 2, "event_type LIKE 'discarded-_' AND status = 'FAILED' AND receipt IS NULL"),
            ("3", 2, "aggregate_id = 'cancelled' AND status = 'PENDING'"),
            ("4", 2, "aggregate_id = 'moved' AND queue = 'nobody'"),
            ("5", 1, "event_type = 'discarded-for-good' AND status = 'FAILED' AND receipt IS NULL"),
        ] {
            fixture.outbox(&["actions", "undo", action])?;
            let found =
                fixture.number(&format!("SELECT count(*) FROM outbox_tasks WHERE {restored}")).await?;
            ensure!(found == count, "{engine:?}: undoing action {action} restored {found} of {count} events");
        }
        // Action 8 was already undone before the upgrade.
        fixture.outbox_fails(&["actions", "undo", "8"])?;
        deliver(&mut fixture, &directory, 1).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_replay_resumes_and_a_discard_can_be_undone() -> Result<()> {
    for release in JOB_RELEASES {
        for engine in ENGINES {
            let directory = TempDir::new()?;
            let mut fixture = upgraded(release.name, engine, &directory, LEASES_EXPIRED).await?;
            fixture.outbox(&["actions", "undo", release.discard])?;
            // The saved rate limit would make the replay take seconds.
            fixture.execute("UPDATE outbox_actions SET interval_us = interval_us / 100").await?;
            fixture.outbox(&["actions", "resume", release.replay])?;
            deliver(&mut fixture, &directory, 1)
                .await
                .with_context(|| format!("{}, {engine:?}", release.name))?;
            let delivered = std::fs::read_to_string(directory.path().join(SINK_FILE))?;
            let replayed: Vec<_> = delivered
                .lines()
                .filter_map(|line| (1..=6).find(|n| line.contains(&format!("\"replay-{n}\""))))
                .collect();
            ensure!(replayed == [1, 2, 3, 4, 5, 6], "{}, {engine:?}: {replayed:?}", release.name);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_adopted_table_forwards_rows_until_the_adoption_is_undone() -> Result<()> {
    let insert = "INSERT INTO app_outbox (aggregate_type, aggregate_id, event_type, payload, status)
                  VALUES ('Invoice', '1', 'new', '{}', 'PENDING')";
    for release in JOB_RELEASES {
        for engine in ENGINES {
            let directory = TempDir::new()?;
            let mut fixture = upgraded(release.name, engine, &directory, LEASES_EXPIRED).await?;
            fixture.execute(insert).await?;
            fixture.outbox(&["adopt", "app_outbox", "--undo"])?;
            fixture.execute(insert).await?;
            let forwarded =
                fixture.number("SELECT count(*) FROM outbox_tasks WHERE event_type = 'new'").await?;
            let left = fixture.number("SELECT count(*) FROM app_outbox WHERE status = 'PENDING'").await?;
            ensure!(
                (forwarded, left) == (1, 1),
                "{}, {engine:?}: {forwarded} rows were forwarded, and {left} were not",
                release.name
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_tells_how_to_replace_the_released_trigger_of_an_adopted_table() -> Result<()> {
    let write = "INSERT INTO app_outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('Invoice', '1', 'draft', '{}')";
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded("722e7b8", engine, &directory, LEASES_EXPIRED).await?;
        // The check fails because the saved relays and workers are gone.
        let output = fixture.outbox_fails(&["check"])?;
        ensure!(
            output.contains("An earlier release") && output.contains("app_outbox --preset textbook"),
            "{output}"
        );
        fixture.outbox(&["adopt", "app_outbox", "--preset", "textbook"])?;
        ensure!(!fixture.outbox_fails(&["check"])?.contains("An earlier release"));
        for statement in [
            "BEGIN",
            write,
            "UPDATE app_outbox SET event_type = 'final' WHERE event_type = 'draft'",
            "COMMIT",
        ] {
            fixture.execute(statement).await?;
        }
        let forwarded = fixture
            .texts("SELECT event_type FROM outbox_tasks WHERE event_type IN ('draft', 'final')")
            .await?;
        assert_eq!(forwarded, ["final"], "{engine:?}");
    }
    Ok(())
}
