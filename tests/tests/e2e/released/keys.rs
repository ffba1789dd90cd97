//! Checks the unique jobs, the limit per key and the deferred blocks in the databases of 5e9f2d13 after an upgrade.

use anyhow::{Result, ensure};
use outbox_tests::fixture::Fixture;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::ENGINES;
use super::databases::{LATER_JOB_QUEUES, LEASES_EXPIRED, LEASES_HELD, token_of, upgraded};
use super::routes::Listeners;

const RELEASE: &str = "5e9f2d13";

/// Acks the running job whose type is `name`.
async fn ack(fixture: &mut Fixture, relay: &Listeners, name: &str) -> Result<()> {
    let status = relay.report("ack", &json!({ "token": token_of(fixture, name).await? }))?;
    ensure!(status == "ok", "the ack of {name} returned {status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_unique_jobs_merge_and_wait_for_the_running_one() -> Result<()> {
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(RELEASE, engine, &directory, LEASES_HELD).await?;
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
            "{}",
        ])?;
        let relay = Listeners::start(&mut fixture)?;
        let claim = || -> Result<Vec<Value>> {
            Ok(relay.wait_for_jobs("search")?.iter().map(|job| job["payload"]["name"].clone()).collect())
        };
        assert_eq!(claim()?, ["unique-waiting-1"], "{engine:?}");
        assert_eq!(relay.report("ack", &json!({ "token": running }))?, "ok", "{engine:?}");
        assert_eq!(claim()?, ["unique-parked-1"], "{engine:?}");
        let merged = "SELECT aggregate_id FROM outbox_tasks WHERE receipt LIKE 'merged into %' ORDER BY seq";
        assert_eq!(
            fixture.texts(merged).await?,
            ["reindex/doc:1", "reindex/doc:1", "reindex/doc:2", "reindex/doc:2"],
            "{engine:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_at_its_limit_starts_one_job_for_each_that_ends() -> Result<()> {
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(RELEASE, engine, &directory, LEASES_HELD).await?;
        let relay = Listeners::start(&mut fixture)?;
        assert_eq!(relay.wait_for_types("exports")?, ["per-key-waiting"], "{engine:?}");
        for (ended, next) in
            [("per-key-running", "per-key-parked-1"), ("per-key-parked-1", "per-key-parked-2")]
        {
            ack(&mut fixture, &relay, ended).await?;
            assert_eq!(relay.wait_for_types("exports")?, [next], "{engine:?}");
        }
    }
    Ok(())
}

/// On PostgreSQL, the two running jobs get their rows in `outbox_blocked_keys` from the upgrade. On SQLite, they have ordinary blocks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_with_deferred_blocks_still_block_their_keys() -> Result<()> {
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(RELEASE, engine, &directory, LEASES_HELD).await?;
        let relay = Listeners::start(&mut fixture)?;
        // The first job ends before any claim has seen its key, and the second ends afterwards.
        for n in 1..=2 {
            ack(&mut fixture, &relay, &format!("deferred-{n}")).await?;
            assert_eq!(relay.wait_for_types("bulk")?, [format!("behind-deferred-{n}")], "{engine:?}");
        }
        fixture.check_invariants().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_whose_leases_have_expired_run_again_and_free_their_keys() -> Result<()> {
    for engine in ENGINES {
        let directory = TempDir::new()?;
        let mut fixture = upgraded(RELEASE, engine, &directory, LEASES_EXPIRED).await?;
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
            assert_eq!(of_key, [key, &format!("behind-{key}")], "{engine:?}");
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
        assert_eq!(runs, expected, "{engine:?}");
        fixture.check_invariants().await?;
    }
    Ok(())
}
