//! Writes workers' reports to the database. Reports that arrive during one write share the next one.

use std::sync::Arc;

use outbox_store::StoreError;
use outbox_store::jobs::{FinishedJob, JobOutcome, JobReport, JobStatus, JobToken, Reply, summary};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::claimer::{QueueClaimer, SharedClaimer};
use super::reporter::Submission;
use super::state::{DispatchError, State};
use crate::process::database_errors::SETTLING;

/// No further submissions are added to a write once it has this many reports.
const BATCH_SIZE: usize = 500;

/// The maximum number of acks that share a transaction with a claim. Larger batches are faster if their acks and
/// claims overlap on two connections.
const MAX_ACKS_WITH_CLAIM: usize = 32;

/// The log target of the warning about a job that will be retried.
pub const RETRY_LOG_TARGET: &str = concat!(module_path!(), "::retry");

pub(super) struct ReportLoop {
    pub(super) state: Arc<State>,
    /// What the loop does, for error messages.
    pub(super) doing: &'static str,
    /// Set if all submissions are acks that ask for jobs of this claimer's queue.
    pub(super) claimer: Option<SharedClaimer>,
}

impl ReportLoop {
    /// After `stop`, the loop writes the submitted reports and exits.
    pub(super) async fn run(
        self,
        mut submissions: mpsc::UnboundedReceiver<Submission>,
        stop: CancellationToken,
    ) {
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
            if size <= MAX_ACKS_WITH_CLAIM
                && let Some(Ok(mut claimer)) = self.claimer.as_ref().map(|claimer| claimer.try_lock())
                && let Some(claimer) = claimer.as_mut()
            {
                write_with_claim(&self.state, claimer, &mut batch).await;
            }
            write(&self.state, self.doing, batch).await;
        }
    }
}

/// Answers and removes the submissions, unless their acks have to be written without a claim.
async fn write_with_claim(state: &State, claimer: &mut QueueClaimer, batch: &mut Vec<Submission>) {
    let acks = all_reports(batch);
    let requests: Vec<_> = batch.iter().filter_map(|acks| Some(&acks.claim.as_ref()?.request)).collect();
    // A claim must never fail an ack. If the error is the claim's, the worker's next claim reports it.
    let result = claimer.ack_and_claim(&acks, &requests).await;
    let result = result.inspect_err(|error| debug!(%error, "cannot claim jobs together with acks"));
    let Ok(Some((replies, jobs))) = result else { return };
    let mut jobs = jobs.into_iter();
    for claim in batch.iter_mut().filter_map(|acks| acks.claim.take()) {
        drop(claim.reply.send(claimer.hand_out(&claim.request, &mut jobs)));
    }
    answer(std::mem::take(batch), &Vec::from_iter(observe_all(state, &acks, replies)));
}

fn all_reports(batch: &[Submission]) -> Vec<(JobToken, JobReport)> {
    batch.iter().flat_map(|submission| submission.reports.iter().cloned()).collect()
}

async fn write(state: &State, doing: &'static str, batch: Vec<Submission>) {
    let reports = all_reports(&batch);
    let mut results = Vec::with_capacity(reports.len());
    let mut parts = vec![&reports[..]];
    while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
        match state.store.jobs().report(part).await {
            Ok(replies) => results.extend(observe_all(state, part, replies)),
            // One row can fail the whole write, for example through an application's trigger. Isolate that row.
            Err(StoreError::Failed(_)) if part.len() > 1 => {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
            Err(error) => {
                state.errors.lock().record(SETTLING, "", Some(&error));
                // A locked SQLite file keeps workers from renewing their leases, just as an outage does.
                if matches!((&error, &part[0].1), (StoreError::Conflict(_), JobReport::Heartbeat)) {
                    state.store_is_up.send_replace(false);
                }
                results.extend(std::iter::repeat_n(Err(state.failed(doing, &error)), part.len()));
            }
        }
    }
    answer(batch, &results);
}

fn answer(batch: Vec<Submission>, mut results: &[Result<JobStatus, DispatchError>]) {
    for Submission { reports, reply, .. } in batch {
        let own = results.split_off(..reports.len()).unwrap_or_default();
        let _ = reply.send(own.iter().cloned().collect());
    }
}

/// Takes note of a successful write, and returns the result of each report.
fn observe_all(
    state: &State,
    reports: &[(JobToken, JobReport)],
    replies: Vec<Reply>,
) -> impl Iterator<Item = Result<JobStatus, DispatchError>> {
    state.errors.lock().record(SETTLING, "", None);
    if replies.iter().any(|reply| reply.status == JobStatus::Ok) {
        state.write_succeeded();
    }
    reports.iter().zip(replies).map(|(report, reply)| Ok(observe(state, report, reply)))
}

/// Updates the log and the statistics for a reply, and wakes the claim loops that it may concern.
fn observe(state: &State, (token, report): &(JobToken, JobReport), reply: Reply) -> JobStatus {
    if let Some(job) = &reply.finished {
        let text = report.text().filter(|_| job.outcome != JobOutcome::Ack);
        let error = text.as_deref().map(summary);
        log(*token, job, error);
        state.activity.finished(job, error);
        let queue = state.queues.get(&job.queue);
        if let (Some(queue), JobReport::Snooze { .. }) = (queue, report) {
            queue.deferrals.record_snooze(*token);
        }
        match queue {
            Some(queue) if job.outcome == JobOutcome::Ack => queue.runs.record_ack(*token),
            Some(queue) => queue.runs.record_end(),
            None => {}
        }
    } else if reply.status != JobStatus::Busy && *report != JobReport::Heartbeat {
        // The job was cancelled or acked with SQL, so its key may be free. The reply does not name the queue.
        state.queues.values().for_each(|queue| queue.runs.record_end());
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
