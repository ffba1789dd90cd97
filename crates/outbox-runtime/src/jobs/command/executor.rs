//! Runs the command for one job, and turns its exit status into a report.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures_util::future::join;
use outbox_store::jobs::Report;
use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::capture::Capture;
use super::group::{ProcessGroup, ProcessGroups};
use super::output::Output;
use super::program::Program;
use crate::jobs::dispatch::ClaimedJob;
use crate::jobs::runner::JobControl;

/// The exit code that makes a job a dead letter (`EX_DATAERR` in `sysexits.h`).
const EXIT_PERMANENT: i32 = 65;

/// The exit code that snoozes a job (`EX_TEMPFAIL`).
const EXIT_SNOOZE: i32 = 75;

/// How long other processes may continue after the command has exited. This lets a filter such as `tee` finish.
const LEFTOVER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a job is snoozed if its command temporarily cannot start.
const SPAWN_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The longest time that a job stays claimed, without having started, while the worker's output is full.
const MAX_OUTPUT_WAIT: Duration = Duration::from_secs(10);

/// The state that all jobs of a worker share.
pub struct CommandExecutor {
    program: Program,
    /// How long a job waits for full output. The wait must end before the job times out.
    output_wait: Duration,
    groups: ProcessGroups,
    stdout: Output,
    stderr: Output,
    /// The reason why the program cannot be started for any job.
    failure: Mutex<Option<String>>,
}

impl CommandExecutor {
    /// Starts the threads that write the output of commands.
    pub fn new(program: Program, job_timeout: Option<Duration>) -> io::Result<Self> {
        Ok(Self {
            program,
            output_wait: job_timeout.map_or(MAX_OUTPUT_WAIT, |limit| MAX_OUTPUT_WAIT.min(limit / 2)),
            groups: ProcessGroups::default(),
            stdout: Output::start("stdout", io::stdout())?,
            stderr: Output::start("stderr", io::stderr())?,
            failure: Mutex::default(),
        })
    }

    /// Runs a job. Dropping the future kills its processes. Cancels `shutdown` if the program is unusable.
    pub async fn run(&self, job: &ClaimedJob, control: &JobControl, shutdown: &CancellationToken) -> Report {
        if self.stdout.is_full() || self.stderr.is_full() {
            tokio::select! {
                _ = join(self.stdout.wait_for_room(), self.stderr.wait_for_room()) => {}
                () = shutdown.cancelled() => {}
                () = sleep(self.output_wait) => warn!("jobs are waiting because the worker's output is not being read"),
            }
            // The next claim restarts the job's timeout, so a slow reader does not use up its attempts.
            return Report::REQUEUE;
        }
        match self.groups.spawn(&mut self.command(job)) {
            Ok((leader, group)) => self.communicate(job, control, leader, group).await,
            Err(error) => spawn_report(job, &error).unwrap_or_else(|| {
                *self.failure.lock() = Some(self.program.explain(&error));
                shutdown.cancel();
                Report::REQUEUE
            }),
        }
    }

    /// Queues one of this process's log lines for standard error, without blocking.
    pub fn push_log(&self, line: &[u8]) {
        self.stderr.push_log(line);
    }

    /// Kills all running commands. Call this only just before the process exits.
    pub fn kill_before_exit(&self) {
        self.groups.kill_before_exit();
    }

    /// Returns the reason why the program could not be started, if that has stopped the worker.
    pub fn take_failure(&self) -> Option<String> {
        self.failure.lock().take()
    }

    /// Waits until all queued output has been written.
    pub async fn flush(&self) {
        // Standard error comes last, because a failure to write standard output is logged there.
        self.stdout.flush().await;
        self.stderr.flush().await;
    }

    /// No setting is exported, so a password from a file or `--set` stays out of the command's environment.
    fn command(&self, job: &ClaimedJob) -> Command {
        let mut command = self.program.command();
        command
            .env("JOB_ID", job.event.id.to_string())
            .env("JOB_TOKEN", job.token.to_string())
            .env("JOB_QUEUE", &*job.queue)
            .env("JOB_TYPE", job.event.event_type.as_deref().unwrap_or_default())
            .env("JOB_AGGREGATE_TYPE", &job.event.aggregate_type)
            .env("JOB_AGGREGATE_ID", &job.event.aggregate_id)
            .env("JOB_ATTEMPT", job.attempt.to_string())
            .env("JOB_MAX_ATTEMPTS", job.max_attempts.to_string())
            .env("JOB_HEADERS", serde_json::json!(job.headers).to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Writes the payload and forwards the output until the command has exited.
    async fn communicate(
        &self,
        job: &ClaimedJob,
        control: &JobControl,
        mut leader: Child,
        group: ProcessGroup<'_>,
    ) -> Report {
        let mut stdin = leader.stdin.take().expect("standard input is piped");
        let mut stdout = Capture::new(leader.stdout.take().expect("standard output is piped"), &self.stdout);
        let mut stderr = Capture::new(leader.stderr.take().expect("standard error is piped"), &self.stderr);
        let input = async move {
            if let Some(payload) = job.event.payload.bytes() {
                // The command need not read its input.
                let _ = stdin.write_all(payload).await;
            }
        };
        let streams = async {
            tokio::join!(input, stdout.forward(), stderr.forward());
            std::future::pending().await
        };
        let status = tokio::select! {
            status = wait(job, control, leader, group) => status,
            never = streams => never,
        };
        let (result, error) = (stdout.finish().await, stderr.finish().await);
        match status {
            Ok(status) => exit_report(status, result, error),
            Err(error) => Report::nack(format!("cannot read the command's exit status: {error}"), false),
        }
    }
}

/// Waits for the command and the rest of its group, and stops them if the job is cancelled.
async fn wait(
    job: &ClaimedJob,
    control: &JobControl,
    mut leader: Child,
    group: ProcessGroup<'_>,
) -> io::Result<ExitStatus> {
    tokio::select! {
        status = leader.wait() => {
            control.set_finished();
            if timeout(LEFTOVER_TIMEOUT, group.wait_until_empty()).await.is_err() {
                warn!(queue = &*job.queue, id = %job.event.id, "killed processes that a command left running");
            }
            status
        }
        () = control.cancelled() => {
            // If this takes too long, the runner drops the future, which kills the group.
            group.terminate();
            let status = leader.wait().await;
            group.wait_until_empty().await;
            status
        }
    }
}

/// Returns the report for a job whose command did not start, or `None` if the program itself is unusable.
fn spawn_report(job: &ClaimedJob, error: &io::Error) -> Option<Report> {
    let cause = match Errno::from_io_error(error) {
        Some(Errno::AGAIN | Errno::TXTBSY | Errno::NOMEM | Errno::MFILE | Errno::NFILE | Errno::INTR) => {
            warn!(queue = &*job.queue, id = %job.event.id, %error, "cannot start the command; snoozing the job");
            return Some(Report::Snooze { delay: Some(SPAWN_RETRY_DELAY) });
        }
        Some(Errno::TOOBIG) => "the job's headers, type or key are too large for environment variables",
        None if error.kind() == io::ErrorKind::InvalidInput => {
            "the job's type or key contains a NUL byte, which an environment variable cannot hold"
        }
        _ => return None,
    };
    Some(Report::nack(format!("cannot start the command: {cause}; move that data to the payload"), true))
}

fn exit_report(status: ExitStatus, result: Option<String>, error: Option<String>) -> Report {
    match status.code() {
        Some(0) => Report::Ack { result },
        Some(EXIT_SNOOZE) => Report::Snooze { delay: None },
        Some(code) => {
            let detail = error.map(|line| format!(": {line}")).unwrap_or_default();
            Report::nack(format!("exit status {code}{detail}"), code == EXIT_PERMANENT)
        }
        None => Report::nack(format!("killed by signal {}", status.signal().unwrap_or_default()), false),
    }
}
