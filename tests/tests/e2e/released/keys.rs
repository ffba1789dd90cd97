//! Checks the unique jobs, the limit per key and the deferred blocks in the saved databases after an upgrade.

use anyhow::Result;
use outbox_tests::released::{LEASES_EXPIRED, LEASES_HELD};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::databases::{LATER_JOB_QUEUES, token_of, upgraded, upgraded_with};
use super::databases_since;
use super::routes::Listeners;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_unique_jobs_merge_and_wait_for_the_running_one() -> Result<()> {
    for (release, engine) in databases_since("5e9f2d13") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
        let running = token_of(&mut fixture, "reindex").await?;
        // A new request merges with the stored ones.
        fixture.outbox(&[
            "enqueue",
            "--queue",
            "search",
            "--type",
            "reindex",
            "--unique",
            "doc:2",
            "--payload",
            r#"{"name": "new"}"#,
        ])?;
        let relay = Listeners::start(&mut fixture)?;
        let claim = || -> Result<Vec<Value>> {
            Ok(relay.wait_for_jobs("search")?.iter().map(|job| job["payload"]["name"].clone()).collect())
        };
        assert_eq!(claim()?, ["new"], "{release}, {engine:?}");
        assert_eq!(relay.report("ack", &json!({ "token": running }))?, "ok", "{release}, {engine:?}");
        assert_eq!(claim()?, ["unique-parked-2"], "{release}, {engine:?}");
        let merged = "SELECT aggregate_id FROM outbox_tasks WHERE receipt LIKE 'merged into %' ORDER BY seq";
        assert_eq!(
            fixture.texts(merged).await?,
            ["reindex/doc:1", "reindex/doc:1", "reindex/doc:2", "reindex/doc:2"],
            "{release}, {engine:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_at_its_limit_starts_one_job_for_each_that_ends() -> Result<()> {
    for (release, engine) in databases_since("5e9f2d13") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
        let relay = Listeners::start(&mut fixture)?;
        assert_eq!(relay.wait_for_types("exports")?, ["per-key-waiting"], "{release}, {engine:?}");
        for (ended, next) in
            [("per-key-running", "per-key-parked-1"), ("per-key-parked-1", "per-key-parked-2")]
        {
            relay.ack(&mut fixture, ended).await?;
            assert_eq!(relay.wait_for_types("exports")?, [next], "{release}, {engine:?}");
        }
    }
    Ok(())
}

/// In the PostgreSQL database of 5e9f2d13, the two running jobs get their rows in `outbox_blocked_keys` from the upgrade.
/// In the others, they have ordinary blocks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_with_deferred_blocks_still_block_their_keys() -> Result<()> {
    for (release, engine) in databases_since("5e9f2d13") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(release, engine, &directory, LEASES_HELD).await?;
        let relay = Listeners::start(&mut fixture)?;
        // The first job ends before any claim has seen its key, and the second ends afterwards.
        for n in 1..=2 {
            relay.ack(&mut fixture, &format!("deferred-{n}")).await?;
            assert_eq!(
                relay.wait_for_types("bulk")?,
                [format!("behind-deferred-{n}")],
                "{release}, {engine:?}"
            );
        }
        fixture.check_invariants().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_whose_leases_have_expired_run_again_and_free_their_keys() -> Result<()> {
    for (release, engine) in databases_since("5e9f2d13") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(release, engine, &directory, LEASES_EXPIRED).await?;
        fixture.outbox(&["sweep"])?;
        let file = directory.path().join("runs");
        let record = format!("echo $JOB_TYPE >>'{}'", file.display());
        for queue in LATER_JOB_QUEUES {
            fixture.outbox(&["work", queue, "--once", "--lease", "1h", "--", "sh", "-c", &record])?;
        }
        let runs = std::fs::read_to_string(file)?;
        let mut runs: Vec<&str> = runs.lines().collect();
        for key in ["deferred-1", "deferred-2"] {
            let of_key: Vec<&str> = runs.iter().copied().filter(|run| run.ends_with(key)).collect();
            assert_eq!(of_key, [key, &format!("behind-{key}")], "{release}, {engine:?}");
        }
        runs.retain(|run| !run.contains("deferred"));
        runs.sort_unstable();
        // The job that lost its lease does not absorb the two requests behind it.
        let expected = [
            "copied-delivered",
            "per-key-parked-1",
            "per-key-parked-2",
            "per-key-running",
            "per-key-waiting",
            "reindex",
            "reindex",
            "reindex",
        ];
        assert_eq!(runs, expected, "{release}, {engine:?}");
        fixture.check_invariants().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_job_keeps_its_slot_and_its_key_then_continues_the_round() -> Result<()> {
    let queue = "[queues.rounds]\nworkers = true\nordering = \"none\"\nmax_in_flight_per_key = 1\n";
    for (release, engine) in databases_since("d180041f") {
        let directory = TempDir::new()?;
        let mut fixture = upgraded_with(release, engine, &directory, LEASES_HELD, queue).await?;
        let relay = Listeners::start(&mut fixture)?;
        assert!(relay.claim("rounds", 0)?.is_empty(), "{release}, {engine:?}: the key's only slot is taken");
        let token =
            fixture.texts("SELECT job_id || '.' || token FROM outbox_claims WHERE queue = 'rounds'").await?;
        relay.report("ack", &json!({ "token": token.concat() }))?;
        // The retry is the older job, but it has had its turn in this round.
        for next in ["round-next", "round-retrying"] {
            assert_eq!(relay.wait_for_types("rounds")?, [next], "{release}, {engine:?}");
            relay.ack(&mut fixture, next).await?;
        }
        fixture.check_invariants().await?;
    }
    Ok(())
}
