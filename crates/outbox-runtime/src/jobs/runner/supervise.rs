//! Runs one job: renews its lease during the execution, and records its outcome.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use outbox_store::ExponentialBackoff;
use outbox_store::jobs::{JobReport, JobStatus, JobToken, summary};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::warn;

use super::context::{ACK_NOT_COMMITTED, Context, JobControl, QueueRunner, RunError};
use super::execution::{StartGuard, execute};
use crate::jobs::dispatch::{ClaimedJob, HEARTBEATS_PER_LEASE};

/// The delay before a failed heartbeat is repeated.
const HEARTBEAT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The backoff for an outcome that could not be recorded. It stays well below the sweeper's delay after an
/// outage, so that a finished job does not run again.
const REPORT_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(10), longest: Duration::from_secs(1) };

/// If an outcome cannot be recorded for this long, heartbeats stop. With `once`, the runner also fails.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the job that takes over the slot, if `wants_next` is true at the time of the ack and the ack has claimed one.
pub(super) async fn supervise(
    context: &Context,
    queue: &QueueRunner,
    job: ClaimedJob,
    start_guard: StartGuard,
    wants_next: impl FnOnce() -> bool,
) -> Result<Option<ClaimedJob>, RunError> {
    let (token, lease, name, id) = (job.token, job.lease, queue.name.as_str(), job.token.id);
    let mut renewed_at = job.leased_at;
    if renewed_at.elapsed() >= lease {
        // Another worker may already be running the job.
        drop(start_guard);
        return record(context, token, JobReport::REQUEUE).await.map(|_| None);
    }
    let control = Arc::new(JobControl::default());
    // Heartbeats continue while the job is being stopped, so that its key's next job does not start early.
    let heartbeats = async {
        let reason = renew_lease(context, token, lease, &control, &mut renewed_at).await;
        warn!(queue = name, %id, reason, "stopping a job that has lost its lease");
        control.cancel.cancel();
        std::future::pending().await
    };
    let report = tokio::select! {
        report = execute(context, queue, job, &control, start_guard) => report,
        never = heartbeats => never,
    };
    if matches!(report, JobReport::Nack { .. }) {
        queue.failed_attempts.fetch_add(1, Ordering::Relaxed);
    }
    // Keep the lease while the outcome is delayed, but let it expire if the database keeps rejecting the outcome.
    let heartbeats = async {
        let _ = timeout(REPORT_TIMEOUT, renew_lease(context, token, lease, &control, &mut renewed_at)).await;
        std::future::pending().await
    };
    let outcome = async {
        if matches!(report, JobReport::Ack { .. }) && wants_next() {
            let request = context.claim_request(queue, 1);
            if let Ok((statuses, mut jobs)) =
                context.dispatcher.ack_and_claim(vec![(token, report.clone())], name, request).await
                && statuses != [JobStatus::Busy]
            {
                return Ok((statuses[0], jobs.pop()));
            }
        }
        record(context, token, report.clone()).await.map(|status| (status, None))
    };
    let (status, next) = tokio::select! {
        outcome = outcome => outcome?,
        never = heartbeats => never,
    };
    let is_discarded = match status {
        JobStatus::Cancelled => true,
        // Before the lease ends, a claim disappears only if the job was acked in its own transaction.
        JobStatus::Lost => renewed_at.elapsed() >= lease && !control.is_acked(),
        _ => false,
    };
    if is_discarded && !control.cancel.is_cancelled() {
        warn!(queue = name, %id, "job finished after losing its lease; its outcome was not recorded");
    }
    if let (JobStatus::Lost, false, JobReport::Nack { error, .. }) = (status, is_discarded, &report)
        && error != ACK_NOT_COMMITTED
    {
        warn!(queue = name, %id, error = summary(error), "job failed after its ack was committed; it stays completed");
    }
    Ok(next)
}

/// Sends heartbeats until the lease is lost, and returns the reason.
async fn renew_lease(
    context: &Context,
    token: JobToken,
    lease: Duration,
    control: &JobControl,
    renewed_at: &mut Instant,
) -> &'static str {
    let interval = lease / HEARTBEATS_PER_LEASE;
    let mut delay = interval.saturating_sub(renewed_at.elapsed());
    loop {
        sleep(delay).await;
        let (sent_at, expires_at) = (Instant::now(), *renewed_at + lease);
        let heartbeat = context.dispatcher.report(vec![(token, JobReport::Heartbeat)]);
        // After this process was suspended, the lease may have expired without being swept. Try once more.
        let deadline = if sent_at < expires_at { expires_at } else { sent_at + HEARTBEAT_RETRY_INTERVAL };
        let status = timeout_at(deadline, heartbeat).await.ok().and_then(|statuses| statuses.ok()?.pop());
        delay = HEARTBEAT_RETRY_INTERVAL.min(interval);
        match status {
            Some(JobStatus::Ok) => {
                (*renewed_at, delay) = (sent_at, interval.saturating_sub(sent_at.elapsed()));
            }
            Some(JobStatus::Busy) => *renewed_at = sent_at,
            _ if control.is_acked() => {}
            Some(JobStatus::Cancelled) => return "an operator cancelled, changed or deleted the job",
            Some(_) => return "the lease expired, or the job was acked with SQL",
            None if Instant::now() >= expires_at => {
                return "no heartbeat was recorded for the length of the lease";
            }
            None => {}
        }
    }
}

/// Records an outcome, and retries while the database fails or the job is locked.
pub(super) async fn record(
    context: &Context,
    token: JobToken,
    report: JobReport,
) -> Result<JobStatus, RunError> {
    let (started_at, mut failures) = (Instant::now(), 0_u32);
    while !context.once || started_at.elapsed() < REPORT_TIMEOUT {
        match context.dispatcher.report(vec![(token, report.clone())]).await.as_deref() {
            Ok(&[status]) if status != JobStatus::Busy => return Ok(status),
            _ => failures = failures.saturating_add(1),
        }
        sleep(REPORT_BACKOFF.pause(failures, rand::random())).await;
    }
    Err(RunError::OutcomesNotRecorded)
}
