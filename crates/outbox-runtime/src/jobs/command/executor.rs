//! Runs the command for one job, and turns its exit status into a report.

use std::collections::BTreeMap;
use std::ffi::{CString, OsString};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use outbox_store::jobs::{DETAILS_SEPARATOR, JobReport, MAX_DETAIL_BYTES};
use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::io::AsyncWriteExt;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::capture::{Capture, LastLine, Tail};
use super::cause::{cause, traced_cause};
use super::outage::{Outage, ProgramFailure};
use super::process_table;
use super::program::{Program, Version};
use super::secrets::Secrets;
use super::session::{Pipes, Session, Sessions};
use crate::jobs::dispatch::ClaimedJob;
use crate::jobs::runner::JobControl;
use crate::process::output::Output;

/// The exit code that makes a job a dead letter (`EX_DATAERR` in `sysexits.h`).
const EXIT_PERMANENT: i32 = 65;

/// The exit code that snoozes a job (`EX_TEMPFAIL`).
const EXIT_SNOOZE: i32 = 75;

/// The exit codes with which shells, Python and Perl report that they cannot read their script.
const EXITS_UNREADABLE_SCRIPT: [i32; 3] = [2, 126, 127];

/// How long other processes may continue after the command has exited. This lets a filter such as `tee` finish.
const LEFTOVER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a job is snoozed if the system lacks the resources to start its command.
const SPAWN_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The longest time that a job stays claimed, without having started, while the worker's output is full.
const MAX_OUTPUT_WAIT: Duration = Duration::from_secs(10);

/// The state that all jobs of a worker share.
pub struct CommandExecutor {
    program: Program,
    secrets: Secrets,
    /// How long a job waits for full output. The wait must end before the job times out.
    output_wait: Duration,
    sessions: Arc<Sessions>,
    _reaper: AbortOnDropHandle<()>,
    stdout: Output,
    stderr: &'static Output,
    outage: Mutex<Outage>,
    /// The reason why the program cannot be started for any job.
    failure: Mutex<Option<ProgramFailure>>,
}

impl CommandExecutor {
    /// Starts the threads that write the output of commands, and the task that reaps orphans. This needs a
    /// multi-threaded runtime. If the program cannot be started for `outage_timeout`, the worker shuts down.
    pub fn new(
        program: Program,
        secrets: Secrets,
        job_timeout: Option<Duration>,
        outage_timeout: Duration,
    ) -> io::Result<Self> {
        if cfg!(target_os = "linux") && !process_table::is_available() {
            warn!(
                "/proc does not list this worker's processes, so stopping a job stops only its process group"
            );
        }
        let (sessions, child_signals) = (Arc::new(Sessions::new()), signal(SignalKind::child())?);
        let reaper = Arc::clone(&sessions);
        let reaper = tokio::spawn(async move { reaper.reap_orphans(child_signals).await });
        Ok(Self {
            program,
            secrets,
            output_wait: job_timeout.map_or(MAX_OUTPUT_WAIT, |limit| MAX_OUTPUT_WAIT.min(limit / 2)),
            sessions,
            _reaper: AbortOnDropHandle::new(reaper),
            stdout: Output::start("stdout", io::stdout())?,
            stderr: Output::start_stderr()?,
            outage: Mutex::new(Outage::new(outage_timeout)),
            failure: Mutex::default(),
        })
    }

    /// Runs a job. Dropping the future kills its processes. Cancels `shutdown` if the program stays unusable.
    pub async fn run(
        &self,
        job: &ClaimedJob,
        control: &JobControl,
        shutdown: &CancellationToken,
    ) -> JobReport {
        if self.stdout.is_full() || self.stderr.is_full() {
            tokio::select! {
                _ = join(self.stdout.wait_for_room(), self.stderr.wait_for_room()) => {}
                () = shutdown.cancelled() => {}
                () = sleep(self.output_wait) => warn!("jobs are waiting because the worker's output is not being read"),
            }
            // The next claim restarts the job's timeout, so a slow reader does not use up its attempts.
            return JobReport::REQUEUE;
        }
        let version = match self.program.check() {
            Ok(version) => version,
            Err(error) => return self.wait_for_program(error, false, control, shutdown).await,
        };
        let error = match environment(job, &self.secrets)
            .and_then(|variables| self.sessions.spawn(&self.program, &variables))
        {
            Ok((session, pipes)) => {
                self.outage.lock().record_start();
                return self.communicate(job, control, session, pipes, version).await;
            }
            Err(error) => error,
        };
        if let Some(report) = spawn_report(job, &error) {
            return report;
        }
        let is_unchanged = error.kind() != io::ErrorKind::ExecutableFileBusy && self.program.is_unchanged();
        self.wait_for_program(self.program.explain(&error), is_unchanged, control, shutdown).await
    }

    /// Holds a job's slot for a moment, so that the worker does not claim and requeue jobs at full speed.
    async fn wait_for_program(
        &self,
        error: String,
        is_unchanged: bool,
        control: &JobControl,
        shutdown: &CancellationToken,
    ) -> JobReport {
        // The job has not started, so its timeout must not fail the attempt.
        control.set_finished();
        let pause = self.outage.lock().record_failure(error, is_unchanged);
        match pause {
            Ok(pause) => drop(shutdown.run_until_cancelled(sleep(pause)).await),
            Err(failure) => {
                *self.failure.lock() = Some(failure);
                shutdown.cancel();
            }
        }
        JobReport::REQUEUE
    }

    /// Kills all running commands. Call this only just before the process exits.
    pub fn kill_before_exit(&self) {
        self.sessions.kill_before_exit();
    }

    /// Returns the reason why the program could not be started, if that has stopped the worker.
    pub fn take_failure(&self) -> Option<ProgramFailure> {
        self.failure.lock().take()
    }

    /// Waits until all queued output has been written.
    pub async fn flush(&self) {
        // Standard error comes last, because a failure to write standard output is logged there.
        self.stdout.flush().await;
        self.stderr.flush().await;
    }

    /// Writes the payload and forwards the output until the command has exited.
    async fn communicate(
        &self,
        job: &ClaimedJob,
        control: &JobControl,
        session: Session<'_>,
        Pipes { mut stdin, stdout, stderr }: Pipes,
        version: Version,
    ) -> JobReport {
        let (mut stdout, mut stderr) =
            (Capture::new(stdout, &self.stdout), Capture::new(stderr, self.stderr));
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
            status = wait(job, control, session) => status,
            never = streams => never,
        };
        let (result, errors): (LastLine, Tail) = (stdout.finish().await, stderr.finish().await);
        match status {
            Ok(status) if self.was_interrupted(job, status, version) => {
                let (queue, id) = (&*job.queue, job.event.id);
                warn!(queue, %id, "a command failed while being replaced; requeuing the job");
                JobReport::REQUEUE
            }
            Ok(status) => exit_report(status, result.text(), &errors.text(&self.secrets)),
            Err(error) => JobReport::nack(format!("cannot read the command's exit status: {error}"), false),
        }
    }

    /// An interpreter opens its script after it has started, and a deployment can remove the script in between.
    fn was_interrupted(&self, job: &ClaimedJob, status: ExitStatus, version: Version) -> bool {
        status.code().is_some_and(|code| EXITS_UNREADABLE_SCRIPT.contains(&code))
            && self.program.check() != Ok(version)
            && self.outage.lock().record_interruption(job.event.id.as_u128())
    }
}

/// No setting is exported, so a password from a file or `--set` stays out of the command's environment.
fn environment(job: &ClaimedJob, secrets: &Secrets) -> io::Result<Vec<CString>> {
    let additions = [
        ("JOB_ID", job.event.id.to_string()),
        ("JOB_TOKEN", job.token.to_string()),
        ("JOB_QUEUE", job.queue.to_string()),
        ("JOB_TYPE", job.event.event_type.as_deref().unwrap_or_default().to_owned()),
        ("JOB_AGGREGATE_TYPE", job.event.aggregate_type.clone()),
        ("JOB_AGGREGATE_ID", job.event.aggregate_id.clone()),
        ("JOB_ATTEMPT", job.attempt.to_string()),
        ("JOB_MAX_ATTEMPTS", job.max_attempts.to_string()),
        ("JOB_HEADERS", serde_json::json!(job.headers).to_string()),
    ];
    let mut variables: BTreeMap<_, _> = std::env::vars_os().collect();
    variables.retain(|name, _| !secrets.hidden_variables.contains(name));
    variables.extend(additions.map(|(name, value)| (name.into(), value.into())));
    // The command belongs to its job's trace, and never to that of the worker.
    let context = job.trace_context();
    let (parent, state) =
        (context.map(|context| context.traceparent()), context.and_then(|context| context.state));
    for (name, value) in [("TRACEPARENT", parent.as_deref()), ("TRACESTATE", state)] {
        variables.remove(&OsString::from(name));
        variables.extend(value.map(|value| (name.into(), value.into())));
    }
    let entry = |(name, value): (OsString, OsString)| {
        Ok(CString::new([name.as_encoded_bytes(), b"=", value.as_encoded_bytes()].concat())?)
    };
    variables.into_iter().map(entry).collect()
}

/// Waits for the command and the rest of its session, and stops them if the job is cancelled.
async fn wait(job: &ClaimedJob, control: &JobControl, mut session: Session<'_>) -> io::Result<ExitStatus> {
    tokio::select! {
        status = session.wait_for_command() => {
            control.set_finished();
            if timeout(LEFTOVER_TIMEOUT, session.wait_until_empty()).await.is_err() {
                warn!(queue = &*job.queue, id = %job.event.id, "killed processes that a command left running");
            }
            status
        }
        () = control.cancelled() => {
            // If this takes too long, the runner drops the future, which kills the session.
            session.terminate();
            let status = session.wait_for_command().await;
            session.wait_until_empty().await;
            status
        }
    }
}

/// Returns the report for a job whose command did not start, or `None` if the program itself is unusable.
fn spawn_report(job: &ClaimedJob, error: &io::Error) -> Option<JobReport> {
    let cause = match Errno::from_io_error(error) {
        Some(Errno::AGAIN | Errno::NOMEM | Errno::MFILE | Errno::NFILE | Errno::INTR) => {
            warn!(queue = &*job.queue, id = %job.event.id, %error, "cannot start the command; snoozing the job");
            // Without a reason, this would count as the deferral of a suspect, for which `--once` keeps waiting.
            return Some(JobReport::snooze(
                Some(SPAWN_RETRY_DELAY),
                &format!("cannot start the command: {error}"),
                false,
            ));
        }
        Some(Errno::TOOBIG) => "the job's headers, type or key are too large for environment variables",
        None if error.kind() == io::ErrorKind::InvalidInput => {
            "the job's type or key contains a NUL byte, which an environment variable cannot hold"
        }
        _ => return None,
    };
    Some(JobReport::nack(format!("cannot start the command: {cause}; move that data to the payload"), true))
}

fn exit_report(status: ExitStatus, result: Option<String>, stderr: &str) -> JobReport {
    let (ending, cause) = match status.code() {
        Some(0) => return JobReport::Ack { result },
        Some(EXIT_SNOOZE) => return JobReport::snooze(None, &cause(stderr).unwrap_or_default(), true),
        Some(code) => (format!("exit status {code}"), cause(stderr)),
        // The last line before a signal is usually unrelated to it.
        None => (format!("killed by signal {}", status.signal().unwrap_or_default()), traced_cause(stderr)),
    };
    let mut error = cause.as_ref().map_or_else(|| ending.clone(), |cause| format!("{ending}: {cause}"));
    if cause.unwrap_or_default() != stderr.trim() {
        error = format!("{error}{DETAILS_SEPARATOR}{}", last_lines(stderr));
    }
    JobReport::nack(error, status.code() == Some(EXIT_PERMANENT))
}

/// Returns as many lines from the end as the store keeps.
fn last_lines(text: &str) -> &str {
    match text.ceil_char_boundary(text.len().saturating_sub(MAX_DETAIL_BYTES)) {
        0 => text,
        start => text[start..].split_once('\n').map_or(&text[start..], |(_, whole_lines)| whole_lines),
    }
}
