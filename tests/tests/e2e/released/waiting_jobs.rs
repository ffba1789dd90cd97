//! Checks the jobs that a dead letter blocks, and those that an application has rescheduled or cancelled, after an upgrade.

use anyhow::{Context, Result};
use outbox_tests::fixture::Fixture;
use outbox_tests::released::{LEASES_EXPIRED, LEASES_HELD};
use tempfile::TempDir;

use super::databases::upgraded;
use super::{check_sequences, databases_since};

/// Runs the due jobs of `queue` under its stored policy. Checks their types and attempts, and the order within each sequence.
fn expect_runs(fixture: &Fixture, queue: &str, sequences: &[&[&str]]) -> Result<()> {
    let file = fixture.path("runs");
    std::fs::write(&file, "")?;
    let record = format!("echo $JOB_TYPE $JOB_ATTEMPT >>'{}'", file.display());
    fixture.outbox(&["sweep"])?;
    fixture.outbox(&["work", queue, "--once", "--lease", "1h", "--", "sh", "-c", &record])?;
    check_sequences(&Vec::from_iter(std::fs::read_to_string(file)?.lines()), sequences)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_blocks_its_key_until_it_is_retried_or_discarded() -> Result<()> {
    let unblocked = ["blocking-dead 1", "blocked-1 1", "blocked-2 1"];
    for (release, engine) in databases_since("df1cebfa") {
        for (repair, expected) in [("retry", &unblocked[..]), ("discard", &unblocked[1..])] {
            let case = || format!("{release}, {engine:?}, {repair}");
            let directory = TempDir::new()?;
            let mut fixture = upgraded(release, engine, &directory, LEASES_EXPIRED).await?;
            expect_runs(&fixture, "blocked", &[&["other-key 1"]]).with_context(case)?;
            fixture.outbox(&["failed", repair, "--queue", "blocked"])?;
            expect_runs(&fixture, "blocked", &[expected]).with_context(case)?;
            fixture.check_invariants().await?;
        }
    }
    Ok(())
}

/// Without their new times, both rescheduled jobs would wait for about a day.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rescheduled_jobs_run_at_their_new_times_and_a_cancelled_job_does_not_run() -> Result<()> {
    let due: [&[&str]; 3] = [&["brought-forward 1"], &["behind-postponed 1"], &["behind-cancelled 1"]];
    let due_later: [&[&str]; 1] = [&["postponed-retry 2"]];
    for (release, engine) in databases_since("df1cebfa") {
        for (age, expected) in
            [(LEASES_HELD, due.to_vec()), (LEASES_EXPIRED, [&due[..], &due_later].concat())]
        {
            let directory = TempDir::new()?;
            let mut fixture = upgraded(release, engine, &directory, age).await?;
            expect_runs(&fixture, "rescheduled", &expected)
                .with_context(|| format!("{release}, {engine:?}, {age:?}"))?;
            fixture.check_invariants().await?;
        }
    }
    Ok(())
}
