//! The types that the runner's parts and its executors share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use outbox_store::StoreError;
use outbox_store::jobs::JobReport;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::blocked_threads::BlockedThreads;
use crate::jobs::dispatch::{ClaimRequest, ClaimedJob, DispatchError, Dispatcher};
use crate::jobs::policy::Declaration;
use crate::schedule::ScheduleError;

/// How long a cancelled job may take to stop before its future is dropped.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs one job and returns its ack, nack or snooze. A panic counts as a nack.
pub type Executor = Arc<dyn Fn(ClaimedJob, Arc<JobControl>) -> BoxFuture<'static, JobReport> + Send + Sync>;

/// Called on the runner's thread after each of the process's heartbeats. It gets the longest time until the next call,
/// and the database's error if the heartbeat has failed, or if claims or reports keep failing.
pub type HealthObserver = Box<dyn Fn(Duration, Option<String>) + Send + Sync>;

/// The nack of a handler that has returned after an ack in its own transaction. If that ack was committed, the nack has
/// no effect.
pub const ACK_NOT_COMMITTED: &str =
    "the handler returned Ok, but its ack was not committed; commit the transaction after acking the job";

/// The signals between the runner and the executor of one job.
#[derive(Debug, Default)]
pub struct JobControl {
    pub(super) cancel: CancellationToken,
    cancellation_seen: AtomicBool,
    acked: AtomicBool,
    finished: AtomicBool,
}

impl JobControl {
    /// Waits until the job must stop, because of a timeout, a shutdown or a lost lease. The executor's future is
    /// dropped 10 seconds later. Once this has returned, the executor's report no longer decides the outcome.
    pub async fn cancelled(&self) {
        self.cancel.cancelled().await;
        self.cancellation_seen.store(true, Ordering::Release);
    }

    /// Returns whether the job must stop. A result of `true` has the same effect as [`Self::cancelled`].
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        let is_cancelled = self.cancel.is_cancelled();
        self.cancellation_seen.fetch_or(is_cancelled, Ordering::Release);
        is_cancelled
    }

    /// Records whether the executor is acking the job in its own transaction. A failed heartbeat then does not
    /// cancel the job, because the commit looks like a lost lease.
    pub fn set_acked(&self, acked: bool) {
        self.acked.store(acked, Ordering::Release);
    }

    /// Records that the job's work is over and the executor is only cleaning up. Its report then counts even if
    /// the timeout or grace period ends first.
    pub fn set_finished(&self) {
        self.finished.store(true, Ordering::Release);
    }

    pub(super) fn has_seen_cancellation(&self) -> bool {
        self.cancellation_seen.load(Ordering::Acquire)
    }

    pub(super) fn is_finished(&self) -> bool {
        self.finished.load(Ordering::Acquire)
    }

    pub(super) fn is_acked(&self) -> bool {
        self.acked.load(Ordering::Acquire)
    }
}

/// How this process runs the jobs of one queue.
#[non_exhaustive]
pub struct QueueRunner {
    /// The queue's name.
    pub name: String,
    /// What this process declares about the queue's policy.
    pub policy: Declaration,
    /// The maximum number of jobs to run at once, at least 1.
    pub concurrency: usize,
    /// Replaces the policy's lease in this process.
    pub lease: Option<Duration>,
    /// The time from a job's start after which it is stopped and nacked.
    pub timeout: Option<Duration>,
    /// Counts the attempts that have failed or timed out.
    pub failed_attempts: Arc<AtomicU64>,
    pub(super) executor: Executor,
}

impl QueueRunner {
    /// Runs one job at a time, with the stored policy and no timeout.
    #[must_use]
    pub fn new(name: String, executor: Executor) -> Self {
        Self {
            name,
            policy: Declaration::Listed,
            concurrency: 1,
            lease: None,
            timeout: None,
            failed_attempts: Arc::default(),
            executor,
        }
    }
}

/// Why a runner has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The database or a queue cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A database call kept failing, and the runner was not meant to wait.
    #[error(transparent)]
    Dispatch(#[from] DispatchError),
    /// A schedule could not be fired, and the runner was not meant to wait.
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    /// The shutdown timed out while waiting for the database.
    #[error(
        "cannot record all job outcomes before exiting; those jobs will run again when their leases expire"
    )]
    OutcomesNotRecorded,
    /// No job can start any more.
    #[error(
        "cannot run jobs, because handlers that ignored their cancellation block every thread of the runtime; \
         restart the process, and move blocking code to `spawn_blocking`"
    )]
    ThreadsBlocked,
    /// The runner's thread could not be started.
    #[error("cannot start the worker's thread: {0}")]
    Thread(#[from] std::io::Error),
    /// The runner has a bug.
    #[error("the worker's thread panicked")]
    Panicked,
}

pub(super) struct Context {
    pub(super) dispatcher: Arc<Dispatcher>,
    pub(super) worker: Arc<str>,
    /// The runtime on which executors run.
    pub(super) executors: Handle,
    pub(super) once: bool,
    pub(super) shutdown: CancellationToken,
    pub(super) grace_ended: CancellationToken,
    /// Held while a job runs that is suspected to be poison. See [`outbox_store::jobs::poison`].
    pub(super) suspect_permit: Arc<Semaphore>,
    pub(super) blocked_threads: BlockedThreads,
}

impl Context {
    /// Returns a request for up to `max` jobs that does not wait.
    pub(super) fn claim_request(&self, queue: &QueueRunner, max: usize) -> ClaimRequest {
        let mut request = ClaimRequest::new(Arc::clone(&self.worker), max);
        (request.lease, request.suspect_permit) = (queue.lease, Some(Arc::clone(&self.suspect_permit)));
        request
    }
}
