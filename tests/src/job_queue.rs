//! Runs `job-worker` processes on the queue `jobs`.

use anyhow::{Result, ensure};

use crate::HANG_TIMEOUT;
use crate::fixture::{Engine, Fixture};
use crate::process::{Relay, job_worker_bin};

pub const COUNT_UNFINISHED: &str = "SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED'";

/// Returns the configuration of the queue `jobs`. `policy` holds the queue's other settings.
pub fn config(policy: &str) -> String {
    format!("[sweeper]\ninterval = \"500ms\"\n[queues.jobs]\nworkers = true\n{policy}\n")
}

/// Stores the configured policy, which `job-worker` then uses. The queue must be empty.
pub fn declare_policy(fixture: &Fixture) -> Result<()> {
    fixture.outbox(&["work", "jobs", "--once", "--", "true"]).map(drop)
}

pub async fn job_queue(engine: Engine, policy: &str) -> Result<Fixture> {
    let fixture = Fixture::new(engine, config(policy)).await?;
    declare_policy(&fixture)?;
    Ok(fixture)
}

/// Starts an HTTP worker for the addresses in `relays`, or a library worker if there are none.
pub fn start_worker(fixture: &Fixture, name: &str, concurrency: usize, relays: &[String]) -> Result<Relay> {
    let concurrency = concurrency.to_string();
    let mut arguments = vec![fixture.relays_url.as_str(), name, &concurrency];
    arguments.extend(relays.iter().map(String::as_str));
    let program = job_worker_bin()?;
    let log = fixture.path(&format!("{name}.log"));
    Relay::start_program_with_env(&program, &arguments, &log, &fixture.environment)
}

/// Stops a process with SIGTERM, checks that it exits successfully, and returns its log.
pub fn stop(process: &mut Relay) -> Result<String> {
    process.terminate();
    ensure!(process.wait(HANG_TIMEOUT)?.success(), "unclean exit on SIGTERM: {}", process.log());
    Ok(process.log())
}
