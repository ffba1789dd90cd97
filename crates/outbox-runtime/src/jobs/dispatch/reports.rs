//! Writes workers' reports to the database. Reports that arrive during one write share the next one.

use std::sync::Arc;

use outbox_store::StoreError;
use outbox_store::jobs::{FinishedJob, JobOutcome, JobStatus, JobToken, Reply, Report, summary};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::state::{DispatchError, State};
use crate::process::database_errors::SETTLING;

/// No further submissions are added to a write once it has this many reports.
const BATCH_SIZE: usize = 500;

/// The log target of the warning about a job that will be retried.
pub const RETRY_LOG_TARGET: &str = concat!(module_path!(), "::retry");

type Statuses = Result<Vec<JobStatus>, DispatchError>;

struct Submission {
    reports: Vec<(JobToken, Report)>,
    reply: oneshot::Sender<Statuses>,
}

/// The sending end of a report loop.
#[derive(Clone)]
pub(super) struct Reporter(mpsc::UnboundedSender<Submission>);

impl Reporter {
    /// Returns a reporter and its loop. After `stop`, the loop writes the submitted reports and exits.
    pub(super) fn new(
        state: Arc<State>,
        doing: &'static str,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()>) {
        let (sender, mut submissions) = mpsc::unbounded_channel::<Submission>();
        let task = async move {
            loop {
                let first = tokio::select! {
                    biased;
                    Some(first) = submissions.recv() => first,
                    () = stop.cancelled() => return,
                };
                let (mut size, mut batch) = (first.reports.len(), vec![first]);
                while size < BATCH_SIZE
                    && let Ok(next) = submissions.try_recv()
                {
                    size += next.reports.len();
                    batch.push(next);
                }
                write(&state, doing, batch).await;
            }
        };
        (Self(sender), task)
    }

    /// Submits reports. They are written even if you drop the returned receiver.
    pub(super) fn submit(&self, reports: Vec<(JobToken, Report)>) -> oneshot::Receiver<Statuses> {
        let (reply, statuses) = oneshot::channel();
        let _ = self.0.send(Submission { reports, reply });
        statuses
    }
}

async fn write(state: &State, doing: &'static str, batch: Vec<Submission>) {
    let reports: Vec<_> = batch.iter().flat_map(|submission| submission.reports.iter().cloned()).collect();
    let mut results = Vec::with_capacity(reports.len());
    let mut parts = vec![&reports[..]];
    while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
        match async { state.jobs()?.report(part).await }.await {
            Ok(replies) => {
                state.record_result(SETTLING, "", None);
                if replies.iter().any(|reply| reply.status == JobStatus::Ok) {
                    state.write_succeeded();
                }
                results.extend(
                    part.iter().zip(replies).map(|(report, reply)| Ok(observe(state, report, reply))),
                );
            }
            // One row can fail the whole write, for example through an application's trigger. Isolate that row.
            Err(StoreError::Failed(_)) if part.len() > 1 => {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
            Err(error) => {
                state.record_result(SETTLING, "", Some(&error));
                // A locked SQLite file keeps workers from renewing their leases, just as an outage does.
                if matches!((&error, &part[0].1), (StoreError::Conflict(_), Report::Heartbeat)) {
                    state.store_is_up.send_replace(false);
                }
                results.extend(std::iter::repeat_n(Err(state.failed(doing, &error)), part.len()));
            }
        }
    }
    let mut rest = &results[..];
    for Submission { reports, reply } in batch {
        let own = rest.split_off(..reports.len()).unwrap_or_default();
        let _ = reply.send(own.iter().cloned().collect());
    }
}

/// Updates the log and the statistics for a reply, and wakes the claim loops that it may concern.
fn observe(state: &State, (token, report): &(JobToken, Report), reply: Reply) -> JobStatus {
    if let Some(job) = &reply.finished {
        let text = report.text().filter(|_| job.outcome != JobOutcome::Ack);
        let error = text.as_deref().map(summary);
        log(*token, job, error);
        state.activity.finished(job, error);
        if let Some(queue) = state.queues.get(&job.queue) {
            queue.run_ended.notify_one();
        }
    } else if reply.status != JobStatus::Busy && *report != Report::Heartbeat {
        // The job was cancelled or acked with SQL, so its key may be free. The reply does not name the queue.
        state.queues.values().for_each(|queue| queue.run_ended.notify_one());
    }
    reply.status
}

fn log(JobToken { id, .. }: JobToken, job: &FinishedJob, error: Option<&str>) {
    let (queue, job_type, attempt, duration) =
        (&*job.queue, job.job_type.as_deref(), job.attempt, job.duration);
    match job.outcome {
        JobOutcome::Ack => debug!(queue, %id, job_type, attempt, ?duration, "job succeeded"),
        JobOutcome::Nack => {
            warn!(target: RETRY_LOG_TARGET, queue, %id, job_type, attempt, ?duration, error, "job failed; it will be retried");
        }
        JobOutcome::Failed => {
            warn!(queue, %id, job_type, attempt, ?duration, error, "job moved to dead letters");
        }
        _ => debug!(queue, %id, job_type, attempt, ?duration, reason = error, "job snoozed"),
    }
}
