//! Upgrades from the previous release under load, rolls back, and upgrades again. See
//! `tests/released/README.md`.

mod deployment;
mod keys;
#[path = "../e2e/limit_overrides/deployment.rs"]
mod limit_overrides;
mod moves;
mod source;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::process::{child_command, outbox_bin};

use crate::deployment::Deployment;
use crate::limit_overrides::{Consumer, check_override_survives};

fn previous_bin() -> Result<PathBuf> {
    const FIX: &str = "set it to the absolute path of a released `outbox`, or run \
        `scripts/test --previous-release` without it";
    let path = std::env::var_os("OUTBOX_TEST_PREVIOUS_BIN")
        .with_context(|| format!("OUTBOX_TEST_PREVIOUS_BIN is not set: {FIX}"))?;
    let output = child_command(&path).arg("--version").output()?;
    ensure!(
        output.status.success() && output.stdout.starts_with(b"outbox "),
        "OUTBOX_TEST_PREVIOUS_BIN is {path:?}, which does not print a version of `outbox`: {FIX}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(path.into())
}

async fn upgrade_and_roll_back(engine: Engine) -> Result<()> {
    let (previous, current) = (previous_bin()?, outbox_bin()?);
    let mut deployment = Deployment::create(engine, &previous).await?;
    deployment.start("previous", &previous)?;
    deployment.wait_for_work_by(&["previous"]).await?;
    let postponed = deployment.postpone_rows().await?;

    deployment.migrate().await?;
    deployment.wait_for_work_by(&["previous"]).await.context("after the migration")?;

    deployment.start("current", &current)?;
    deployment.wait_for_work_by(&["previous", "current"]).await?;
    deployment.stop("previous")?;
    deployment.make_due(&postponed).await?;
    deployment.wait_for_rows("current", &postponed).await.context("postponed rows")?;

    for (killed, successor, binary) in [("current", "rollback", &previous), ("rollback", "upgrade", &current)]
    {
        let postponed = deployment.postpone_rows().await?;
        let claimed = deployment.kill_with_claims().await?;
        deployment.start(successor, binary)?;
        // To reach these rows, the successor must pass over the keys that the other version still holds.
        let unblocked = deployment.enqueue_new_key().await?;
        deployment.wait_for_rows(successor, &unblocked).await.context("rows of a new key")?;

        deployment.expire_leases_of(killed).await?;
        deployment.wait_for_rows(successor, &claimed).await.context("rows of expired claims")?;
        deployment.make_due(&postponed).await?;
        deployment.wait_for_rows(successor, &postponed).await.context("postponed rows")?;
        deployment.wait_for_work_by(&[successor]).await?;
    }
    deployment.drain_and_check().await
}

#[tokio::test]
async fn an_upgrade_and_a_rollback_cause_no_loss_or_reordering_on_postgres() -> Result<()> {
    upgrade_and_roll_back(Engine::Postgres).await
}

#[tokio::test]
async fn an_upgrade_and_a_rollback_cause_no_loss_or_reordering_on_sqlite() -> Result<()> {
    upgrade_and_roll_back(Engine::Sqlite).await
}

#[tokio::test]
async fn the_previous_release_obeys_an_override_and_keeps_it_when_it_starts() -> Result<()> {
    let previous = previous_bin()?;
    for consumer in Consumer::ALL {
        on_both_engines(async |engine| check_override_survives(engine, consumer, &previous).await)
            .await
            .with_context(|| format!("{consumer:?}"))?;
    }
    Ok(())
}
