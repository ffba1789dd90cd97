//! Claims jobs for the free slots of one queue and starts them.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::jobs::{JobReport, poison};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::sleep;
use tracing::error;

use super::context::{Context, QueueRunner, RunError};
use super::execution::StartGuard;
use super::supervise::{record, supervise};
use crate::jobs::dispatch::ClaimedJob;
use crate::process::claim_pacing::IDLE_POLL_INTERVAL;
use crate::process::database_errors::RETRY_BACKOFF;

/// How long one request waits for jobs. Each new request tells operators that the worker is alive.
const CLAIM_WAIT: Duration = Duration::from_secs(30);

/// With `once`, how long a queue may stay busy before it counts as having no claimable job.
const ONCE_BUSY_TIMEOUT: Duration = Duration::from_secs(60);

/// With `once`, the number of consecutive failed claims after which the runner fails.
const MAX_ONCE_FAILURES: u32 = 5;

type AdmittedJob = (ClaimedJob, Option<OwnedSemaphorePermit>);
type Running = JoinSet<Result<(), RunError>>;

/// Runs jobs until the shutdown or, with `once`, until the queue is drained. Returns whether it ran any.
pub(super) async fn run(context: Arc<Context>, queue: Arc<QueueRunner>) -> Result<bool, RunError> {
    let mut running = Running::new();
    let mut result = fill_slots(&context, &queue, &mut running).await;
    if result.is_err() {
        context.shutdown.cancel();
    }
    while let Some(joined) = running.join_next().await {
        result = flatten(joined).and(result);
    }
    result
}

async fn fill_slots(
    context: &Arc<Context>,
    queue: &Arc<QueueRunner>,
    running: &mut Running,
) -> Result<bool, RunError> {
    let (mut ran_jobs, mut failures) = (false, 0);
    let start_guards = watch::Sender::new(());
    // While an earlier job is waiting for a thread, more jobs could not start either.
    while context.shutdown.run_until_cancelled(start_guards.closed()).await.is_some() {
        while let Some(joined) = running.try_join_next() {
            flatten(joined)?;
        }
        if running.len() < queue.concurrency {
            let mut request = context.claim_request(queue, queue.concurrency - running.len());
            if context.once {
                (request.busy_timeout, request.waits_for_limits) = (ONCE_BUSY_TIMEOUT, true);
            } else {
                request.wait = CLAIM_WAIT;
            }
            let claim = context.dispatcher.claim(&queue.name, request);
            let jobs = match context.shutdown.run_until_cancelled(claim).await {
                None => break,
                Some(Ok(claim)) => claim.jobs,
                Some(Err(error)) => {
                    failures += 1;
                    if context.once && failures >= MAX_ONCE_FAILURES {
                        return Err(error.into());
                    }
                    let delay = RETRY_BACKOFF.pause(failures, rand::random());
                    context.shutdown.run_until_cancelled(sleep(delay)).await;
                    continue;
                }
            };
            failures = 0;
            if !jobs.is_empty() || !context.once {
                ran_jobs |= !jobs.is_empty();
                start(context, queue, jobs, &start_guards, running).await?;
                continue;
            }
        }
        // All slots are in use or, with `once`, nothing is claimable at the moment.
        match tokio::time::timeout(IDLE_POLL_INTERVAL, running.join_next()).await {
            Ok(Some(joined)) => flatten(joined)?,
            Ok(None) => break,
            Err(_) => context.dispatcher.activity().worker_seen(&queue.name, &context.worker),
        }
    }
    Ok(ran_jobs)
}

async fn start(
    context: &Arc<Context>,
    queue: &Arc<QueueRunner>,
    jobs: Vec<ClaimedJob>,
    start_guards: &watch::Sender<()>,
    running: &mut Running,
) -> Result<(), RunError> {
    // Surplus suspects are snoozed before any job starts, because a poison job may crash the process at once.
    let mut admitted = Vec::with_capacity(jobs.len());
    for job in jobs {
        admitted.extend(admit(context, job).await?);
    }
    for job in admitted {
        let (start_guard, start_guards) = (start_guards.subscribe(), start_guards.clone());
        running.spawn(run_slot(Arc::clone(context), Arc::clone(queue), job, start_guard, start_guards));
    }
    Ok(())
}

/// Returns a job with the permit that it needs if it is a suspect. Snoozes it instead if another suspect is running.
async fn admit(context: &Context, job: ClaimedJob) -> Result<Option<AdmittedJob>, RunError> {
    let is_suspect = job.event.lost_count >= poison::SUSPECT_LOST_COUNT;
    match is_suspect.then(|| Arc::clone(&context.suspect_permit).try_acquire_owned()).transpose() {
        Ok(permit) => Ok(Some((job, permit))),
        Err(_) => record(context, job.token, JobReport::Snooze { delay: Some(poison::deferral()) })
            .await
            .map(|_| None),
    }
}

/// Runs a job, and then each job that was claimed with the ack of the previous one.
async fn run_slot(
    context: Arc<Context>,
    queue: Arc<QueueRunner>,
    (mut job, mut permit): AdmittedJob,
    mut start_guard: StartGuard,
    start_guards: watch::Sender<()>,
) -> Result<(), RunError> {
    loop {
        // A suspect still holds the permit during its ack, so that claim would defer the next suspect.
        let wants_next = || permit.is_none() && start_guards.is_closed() && !context.shutdown.is_cancelled();
        let next = supervise(&context, &queue, job, start_guard, wants_next).await?;
        drop(permit);
        let has_no_threads =
            context.blocked_threads.exhaust(&context.executors) && !context.shutdown.is_cancelled();
        if has_no_threads {
            // The caller may need one of the blocked threads to receive the error.
            error!(error = %RunError::ThreadsBlocked, "stopping the worker");
            context.shutdown.cancel();
        }
        let admitted = match next {
            Some(next) if context.shutdown.is_cancelled() => {
                record(&context, next.token, JobReport::REQUEUE).await.map(|_| None)?
            }
            Some(next) => admit(&context, next).await?,
            None => None,
        };
        let Some(admitted) = admitted else {
            return if has_no_threads { Err(RunError::ThreadsBlocked) } else { Ok(()) };
        };
        ((job, permit), start_guard) = (admitted, start_guards.subscribe());
    }
}

fn flatten(joined: Result<Result<(), RunError>, JoinError>) -> Result<(), RunError> {
    joined.map_err(|_| RunError::Panicked)?
}
