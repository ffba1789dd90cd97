//! Tests background jobs with real worker processes. The worker program is in `tests/src/bin/job-worker`.

mod contention;
mod leases;
mod ledger;
mod limits;
mod operator;
mod overlaps;
mod poison;
mod scenario;
mod soak;
mod system;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_tests::process::Relay;

use crate::fixture::{Engine, Fixture, on_both_engines};

const TIMEOUT: Duration = Duration::from_secs(120);
const COUNT_UNFINISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED'";

/// Returns the configuration of the queue `jobs`. `policy` holds the queue's other settings.
fn config(policy: &str) -> String {
    format!("[sweeper]\ninterval = \"500ms\"\n[queues.jobs]\nworkers = true\n{policy}\n")
}

/// Stores the configured policy, which `job-worker` then uses. The queue must be empty.
fn declare_policy(fixture: &Fixture) -> Result<()> {
    fixture.outbox(&["work", "jobs", "--once", "--", "true"]).map(drop)
}

async fn job_queue(engine: Engine, policy: &str) -> Result<Fixture> {
    let fixture = Fixture::new(engine, config(policy)).await?;
    declare_policy(&fixture)?;
    Ok(fixture)
}

/// Starts an HTTP worker for the addresses in `relays`, or a library worker if there are none.
fn start_worker(fixture: &Fixture, name: &str, concurrency: usize, relays: &[String]) -> Result<Relay> {
    let concurrency = concurrency.to_string();
    let mut arguments = vec![fixture.relays_url.as_str(), name, &concurrency];
    arguments.extend(relays.iter().map(String::as_str));
    let program = std::env::var_os("OUTBOX_JOB_WORKER_BIN")
        .map_or_else(|| env!("CARGO_BIN_EXE_job-worker").into(), PathBuf::from);
    let log = fixture.path(&format!("{name}.log"));
    Relay::start_program_with_env(&program, &arguments, &log, &fixture.environment)
}

/// Stops a process with SIGTERM, checks that it exits successfully, and returns its log.
pub(crate) fn stop(process: &mut Relay) -> Result<String> {
    process.terminate();
    ensure!(process.wait(TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", process.log());
    Ok(process.log())
}
