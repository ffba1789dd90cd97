//! Runs the executor of one job on the application's runtime, stops it if necessary, and decides its outcome.

use std::any::Any;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use outbox_store::jobs::{DETAILS_SEPARATOR, JobReport};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinError;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use super::context::{Context, JobControl, QueueRunner, STOP_TIMEOUT};
use crate::jobs::dispatch::ClaimedJob;

/// A claimed job may wait for a thread for its lease divided by this number, and at least for [`MIN_START_TIMEOUT`].
/// It is then requeued for other workers.
const START_TIMEOUT_DIVISOR: u32 = 3;
const MIN_START_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for an aborted executor. One that blocks its thread cannot be aborted.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// Held until the application's runtime has reached a job's task. The job's queue claims nothing meanwhile.
pub(super) type StartGuard = watch::Receiver<()>;

/// Runs a job, and returns the report to record.
pub(super) async fn execute(
    context: &Context,
    queue: &QueueRunner,
    job: ClaimedJob,
    control: &Arc<JobControl>,
    start_guard: StartGuard,
) -> JobReport {
    let (name, id) = (queue.name.as_str(), job.token.id);
    let start_timeout = MIN_START_TIMEOUT.max(job.lease / START_TIMEOUT_DIVISOR);
    let (mut execution, mut started) = Execution::spawn(context, queue, job, control, start_guard);
    let has_started = tokio::select! {
        biased;
        result = &mut started => result.is_ok(),
        () = control.cancel.cancelled() => started_in_time(&mut started),
        () = context.grace_ended.cancelled() => started_in_time(&mut started),
        () = sleep(start_timeout) => {
            warn!(queue = name, %id, "requeuing a job that cannot start, because the runtime's threads are blocked");
            started_in_time(&mut started)
        }
    };
    if !has_started {
        return JobReport::REQUEUE;
    }
    let time_limit = queue.timeout.unwrap_or(Duration::MAX);
    let has_timed_out = tokio::select! {
        biased;
        joined = &mut execution.task => return outcome(context, control, joined),
        () = control.cancel.cancelled() => false,
        () = sleep(time_limit) => true,
        () = context.grace_ended.cancelled() => {
            info!(queue = name, %id, "stopping a job because the grace period has ended");
            false
        }
    };
    if control.is_finished() {
        return outcome(context, control, execution.task.await);
    }
    control.cancel.cancel();
    let joined = execution.stop().await;
    if joined.is_none() && execution.is_on_thread.load(Ordering::Acquire) {
        warn!(queue = name, %id, "cannot stop a job, because its handler is blocking its thread");
        context.blocked_threads.add(execution.task.abort_handle());
    }
    if has_timed_out {
        return timed_out(time_limit, joined.and_then(Result::ok));
    }
    joined.map_or_else(|| unfinished(context), |joined| outcome(context, control, joined))
}

struct Execution {
    task: AbortOnDropHandle<JobReport>,
    /// Tells an executor that blocks a thread from one that is waiting for a thread.
    is_on_thread: Arc<AtomicBool>,
}

impl Execution {
    /// Also returns a receiver for the start. After that receiver is closed, the executor is never called.
    fn spawn(
        context: &Context,
        queue: &QueueRunner,
        job: ClaimedJob,
        control: &Arc<JobControl>,
        start_guard: StartGuard,
    ) -> (Self, oneshot::Receiver<()>) {
        let (executor, control) = (Arc::clone(&queue.executor), Arc::clone(control));
        let (start, started) = oneshot::channel();
        let mut run = Box::pin(async move {
            drop(start_guard);
            if start.send(()).is_ok() { executor(job, control).await } else { JobReport::REQUEUE }
        });
        let is_on_thread = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_on_thread);
        let task = context.executors.spawn(poll_fn(move |task_context| {
            flag.store(true, Ordering::Release);
            let poll = run.as_mut().poll(task_context);
            flag.store(false, Ordering::Release);
            poll
        }));
        (Self { task: AbortOnDropHandle::new(task), is_on_thread }, started)
    }

    /// Waits for a cancelled executor, and then aborts it. Returns `None` if it still has not ended.
    async fn stop(&mut self) -> Option<Result<JobReport, JoinError>> {
        if let Ok(joined) = timeout(STOP_TIMEOUT, &mut self.task).await {
            return Some(joined);
        }
        self.task.abort();
        timeout(ABORT_TIMEOUT, &mut self.task).await.ok()
    }
}

/// Ends the wait for a start. Unless the job has just started, it never will.
fn started_in_time(started: &mut oneshot::Receiver<()>) -> bool {
    started.close();
    started.try_recv().is_ok()
}

/// An executor that has seen its cancellation may have skipped work, so only the reports of others count. The database
/// rejects such a report if the job is no longer leased.
fn outcome(context: &Context, control: &JobControl, joined: Result<JobReport, JoinError>) -> JobReport {
    if control.has_seen_cancellation() {
        return unfinished(context);
    }
    // Without a panic, the executor has been aborted or its runtime has shut down.
    joined.unwrap_or_else(|error| {
        error.try_into_panic().map_or_else(|_| unfinished(context), |panic| panicked(&*panic))
    })
}

/// Returns the report for a job that was stopped after it had started.
fn unfinished(context: &Context) -> JobReport {
    if context.shutdown.is_cancelled() { JobReport::interrupted() } else { JobReport::REQUEUE }
}

fn timed_out(time_limit: Duration, own_report: Option<JobReport>) -> JobReport {
    let error = format!("timed out after {}", humantime::format_duration(time_limit));
    match own_report {
        // The output of a job that has timed out often shows where it was stuck.
        Some(JobReport::Nack { error: own, .. }) => {
            JobReport::nack(format!("{error}{DETAILS_SEPARATOR}{own}"), false)
        }
        _ => JobReport::nack(error, false),
    }
}

fn panicked(panic: &(dyn Any + Send)) -> JobReport {
    let message =
        panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
    JobReport::nack(format!("the handler panicked: {}", message.unwrap_or("no message")), false)
}
