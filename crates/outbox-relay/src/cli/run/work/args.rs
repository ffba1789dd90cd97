//! The arguments of `outbox work`. The doc comments on them are their `--help` text.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use outbox_schema::MAX_QUEUE_BYTES;
use outbox_store::{JobPolicy, duration};

#[derive(Debug, Args)]
#[command(after_help = "\
COMMAND runs once per job, without a shell, with the payload on standard input.
Its environment has JOB_ID, JOB_TOKEN, JOB_QUEUE, JOB_TYPE, JOB_AGGREGATE_TYPE, JOB_AGGREGATE_ID,
JOB_ATTEMPT, JOB_MAX_ATTEMPTS and JOB_HEADERS (JSON).

Exit code 0 completes the job, 65 makes it a dead letter, and 75 snoozes it without using an
attempt. After any other exit, the job is retried until it has no attempts left.

SIGTERM, SIGINT or SIGHUP shuts the worker down gracefully. A second signal kills its commands.

Examples:
  outbox work mail -- ./send-mail
  outbox work images --concurrency 4 --timeout 5m -- python3 resize.py")]
pub(crate) struct WorkArgs {
    /// The job queue's name
    #[arg(value_parser = queue)]
    pub(super) queue: String,

    /// Maximum number of jobs to run at once
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) concurrency: u16,

    /// How long a job stays claimed after this worker's last heartbeat, from 1s to 12h [default: the queue's
    /// lease]
    #[arg(long, value_name = "TIME", value_parser = lease)]
    pub(super) lease: Option<Duration>,

    /// Stop a command after this time, and count the attempt as failed [default: no timeout]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    pub(super) timeout: Option<Duration>,

    /// How long running jobs may continue during a shutdown before they are stopped and requeued
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration::parse)]
    pub(super) grace: Duration,

    /// Exit when no job is running or ready to run
    #[arg(long)]
    pub(super) once: bool,

    /// With --once, exit with code 1 instead of 0 if a command failed or timed out. The other jobs still run
    #[arg(long, requires = "once")]
    pub(super) fail_on_error: bool,

    /// Remove the worker's database and sink settings, and PGPASSWORD, from the command's environment
    #[arg(long)]
    pub(super) hide_secrets: bool,

    /// Serve /livez, /readyz and Prometheus /metrics on this address, such as 127.0.0.1:9467
    #[arg(long, value_name = "ADDRESS")]
    pub(super) metrics: Option<String>,

    /// The program to run for each job, and its arguments
    #[arg(last = true, required = true)]
    pub(super) command: Vec<OsString>,
}

fn queue(text: &str) -> Result<String, String> {
    if text.is_empty() || text.len() > MAX_QUEUE_BYTES {
        return Err(format!("a queue name must be 1 to {MAX_QUEUE_BYTES} bytes long"));
    }
    Ok(text.to_owned())
}

fn lease(text: &str) -> Result<Duration, &'static str> {
    let lease = duration::parse(text).ok().filter(|lease| JobPolicy::LEASE_RANGE.contains(lease));
    lease.ok_or("expected a duration from 1s to 12h, such as 60s")
}

fn timeout(text: &str) -> Result<Duration, &'static str> {
    let timeout = duration::parse(text).ok().filter(|timeout| !timeout.is_zero());
    timeout.ok_or("expected a duration above zero, such as 5m; omit the option for no timeout")
}
