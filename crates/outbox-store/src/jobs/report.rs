//! The reports that workers send about running jobs, and the store's replies.

use std::time::Duration;

use super::error_text::{DETAILS_SEPARATOR, MAX_LINE_BYTES, bounded, summary};
use super::policy::JobPolicy;
use crate::stored_error::{INTERRUPTED, SNOOZED, StoredError};
use crate::{RetryPolicy, Verdict, storable};

/// The size of the largest result that is stored. `outbox_ack` and the clients have the same limit.
const MAX_RESULT_BYTES: usize = 64 << 10;

/// A worker's report on a running job. Every report except a heartbeat ends the lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobReport {
    /// The job is still running. Its lease restarts.
    Heartbeat,
    /// The job has succeeded.
    Ack {
        /// The text to store in `receipt`. A note replaces it if it is larger than 64 KiB.
        result: Option<String>,
    },
    /// The attempt has failed. The job is retried if it has attempts left.
    Nack {
        /// The text to store in `last_error`, optionally followed by [`DETAILS_SEPARATOR`] and details.
        error: String,
        /// Makes the job a dead letter even if it has attempts left.
        permanent: bool,
        /// Replaces the queue's backoff.
        delay: Option<Duration>,
    },
    /// The worker has not run the job to its end, and it should run again later. This does not count as an attempt.
    Snooze {
        /// The default is the queue's `retry.initial`. Zero requeues the job immediately.
        delay: Option<Duration>,
    },
    /// A snooze that the job itself has requested. It also resets `lost_count`, because the job has run without crashing
    /// its worker.
    RequestedSnooze {
        /// The same as for [`JobReport::Snooze`].
        delay: Option<Duration>,
    },
    /// A snooze with a reason. Create it with [`JobReport::snooze`].
    SnoozeWithReason {
        /// The same as for [`JobReport::Snooze`].
        delay: Option<Duration>,
        /// One line of text to store in the job's history.
        reason: String,
        /// Whether this is a [`JobReport::RequestedSnooze`] in other respects.
        is_requested: bool,
    },
}

impl JobReport {
    /// Returns the job to its queue without a delay.
    pub const REQUEUE: Self = Self::Snooze { delay: Some(Duration::ZERO) };

    /// Returns the job to its queue without a delay, and records that a shutdown has interrupted its run.
    #[must_use]
    pub fn interrupted() -> Self {
        Self::snooze(Some(Duration::ZERO), INTERRUPTED, false)
    }

    /// Creates a nack that uses the queue's backoff.
    #[must_use]
    pub fn nack(error: String, permanent: bool) -> Self {
        Self::Nack { error, permanent, delay: None }
    }

    /// Creates a snooze. Only the first line of `reason` is kept, and a blank reason counts as none.
    #[must_use]
    pub fn snooze(delay: Option<Duration>, reason: &str, is_requested: bool) -> Self {
        match storable(summary(reason), MAX_LINE_BYTES).into_owned() {
            reason if !reason.is_empty() => Self::SnoozeWithReason { delay, reason, is_requested },
            _ if is_requested => Self::RequestedSnooze { delay },
            _ => Self::Snooze { delay },
        }
    }

    /// Returns whether recording this report sets the job's `lost_count` to 0.
    #[must_use]
    pub fn resets_lost_count(&self) -> bool {
        matches!(self, Self::RequestedSnooze { .. } | Self::SnoozeWithReason { is_requested: true, .. })
    }

    /// Returns the report's result, error or reason as it is stored.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        match self {
            // A part of a result would look like the whole, or be invalid JSON.
            Self::Ack { result: Some(result) } if result.len() > MAX_RESULT_BYTES => Some(format!(
                "result not stored: it has {} bytes, but at most {MAX_RESULT_BYTES} are allowed",
                result.len()
            )),
            Self::Ack { result: Some(result) } => Some(storable(result, MAX_RESULT_BYTES).into_owned()),
            Self::Nack { error, .. } => Some(bounded(error)),
            Self::SnoozeWithReason { reason, .. } => Some(reason.clone()),
            _ => None,
        }
    }

    /// Decides how a nack or snooze settles a job with the given `retry_count` and `max_retries` columns.
    /// Returns `None` for other reports, whose effect does not depend on the policy.
    #[must_use]
    pub fn verdict(
        &self,
        policy: &JobPolicy,
        retry_count: u32,
        max_retries: Option<u32>,
    ) -> Option<(Verdict, JobOutcome)> {
        Some(match *self {
            Self::Heartbeat | Self::Ack { .. } => return None,
            Self::Nack { permanent, delay, .. } => {
                let error = self.text()?;
                if permanent || retry_count >= max_retries.unwrap_or(policy.max_retries) {
                    return Some((Verdict::Failed { error }, JobOutcome::Failed));
                }
                let after = delay.unwrap_or_else(|| policy.retry.delay(retry_count, rand::random()));
                (Verdict::Retry { after: after.min(RetryPolicy::MAX_DELAY), error }, JobOutcome::Nack)
            }
            Self::Snooze { delay }
            | Self::RequestedSnooze { delay }
            | Self::SnoozeWithReason { delay, .. } => {
                let reason = self.text();
                // A release leaves no record, which would hide a job that every deployment interrupts. A job that has
                // failed keeps its error instead, and its age counts from that failure.
                let needs_record = reason.as_deref().map(StoredError::parse)
                    == Some(StoredError::Interrupted)
                    && retry_count == 0;
                if delay == Some(Duration::ZERO) && !needs_record {
                    return Some((Verdict::Requeue, JobOutcome::Snooze));
                }
                let error = reason.map_or_else(
                    || SNOOZED.to_owned(),
                    |reason| format!("{SNOOZED}{DETAILS_SEPARATOR}{reason}"),
                );
                let after = delay.unwrap_or(policy.retry.initial).min(RetryPolicy::MAX_DELAY);
                (Verdict::Snooze { after, error }, JobOutcome::Snooze)
            }
        })
    }
}

/// Whether a report took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum JobStatus {
    /// The report was recorded. A repeated ack also gets this status, as long as the row is kept.
    Ok,
    /// The claim has been swept or the job has finished. Nothing changed.
    Lost,
    /// An operator has changed or deleted the row. Any report except a heartbeat frees the job's key.
    Cancelled,
    /// Another transaction has locked the job. Nothing changed, so send the report again.
    Busy,
}

/// How a run of a job ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum JobOutcome {
    /// The job succeeded.
    Ack,
    /// The attempt failed, and the job will be retried.
    Nack,
    /// The attempt failed, and the job became a dead letter.
    Failed,
    /// The job was snoozed or requeued.
    Snooze,
}

impl JobOutcome {
    /// Returns the value of the `outcome` label in metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ack => "ack",
            Self::Nack => "nack",
            Self::Failed => "failed",
            Self::Snooze => "snooze",
        }
    }
}

/// A completed run of a job, for metrics and logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishedJob {
    /// The job's queue.
    pub queue: String,
    /// The job's `event_type`.
    pub job_type: Option<String>,
    /// The number of this attempt, starting at 1.
    pub attempt: u32,
    /// The time from the claim to the end of the run, by the database clock.
    pub duration: Duration,
    /// How the run ended.
    pub outcome: JobOutcome,
    /// The worker that claimed the job. Stores need not read it for an ack.
    pub worker: Option<String>,
}

impl FinishedJob {
    /// Describes a run that ended with an ack. `retry_count` is the row's value during the run.
    #[must_use]
    pub fn new(queue: String, job_type: Option<String>, retry_count: u32, duration: Duration) -> Self {
        let attempt = retry_count.saturating_add(1);
        Self { queue, job_type, attempt, duration, outcome: JobOutcome::Ack, worker: None }
    }
}

/// The store's reply to a [`JobReport`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// Whether the report took effect.
    pub status: JobStatus,
    /// The run that this report ended, if it ended one.
    pub finished: Option<FinishedJob>,
}

impl From<JobStatus> for Reply {
    fn from(status: JobStatus) -> Self {
        Self { status, finished: None }
    }
}

impl From<FinishedJob> for Reply {
    fn from(job: FinishedJob) -> Self {
        Self { status: JobStatus::Ok, finished: Some(job) }
    }
}
