//! The traits that a store implements to support job queues.

use std::time::Duration;

use async_trait::async_trait;

use super::lease::{JobsClaimed, LeaseRequest, LeasedJob};
use super::policy::{JobPolicy, JobQueue, PolicyChange};
use super::report::{FinishedJob, JobReport, Reply};
use super::token::JobToken;
use crate::StoreError;

/// The database operations for job queues.
#[async_trait]
pub trait JobStore: Send + Sync {
    /// Returns the queues that have a stored policy, sorted by name.
    async fn job_queues(&self) -> Result<Vec<JobQueue>, StoreError>;

    /// Replaces a queue's policy if the stored text still equals `expected`, and registers the queue if
    /// necessary. In both arguments, `None` stands for a queue that is not a job queue. The queue's limits are
    /// replaced in the same transaction.
    async fn replace_policy(
        &self,
        queue: &str,
        expected: Option<&str>,
        policy: Option<&JobPolicy>,
    ) -> Result<PolicyChange, StoreError>;

    /// Creates a claimer that works until the queue's policy changes.
    ///
    /// # Errors
    ///
    /// Returns the error of [`JobQueue::policy`].
    fn job_claimer(&self, queue: &JobQueue) -> Result<Box<dyn JobClaimer>, StoreError>;

    /// Records reports on jobs of any queues, and returns one reply per report, in the same order.
    ///
    /// The reports are independent. If several name the same token, only one of them ends the run. After an
    /// error, some reports may have been recorded, and it is safe to send all of them again.
    async fn report(&self, reports: &[(JobToken, JobReport)]) -> Result<Vec<Reply>, StoreError>;

    /// Removes and returns up to `limit` records of jobs that were acked with `outbox_ack`. The records only
    /// feed statistics.
    async fn take_sql_acks(&self, queue: &str, limit: u32) -> Result<Vec<FinishedJob>, StoreError>;

    /// Returns the quoted name of the schema that contains `outbox_ack`, if the engine has schemas.
    fn quoted_schema(&self) -> Option<String>;
}

/// Claims jobs from one queue.
#[async_trait]
pub trait JobClaimer: Send {
    /// Claims up to one job per request. There must be at least one request.
    ///
    /// In an ordered queue, a job is claimed only if no other job with the same key is running.
    ///
    /// With `defer_suspects`, any [suspect](super::poison) is snoozed in the same transaction and not
    /// returned. All requests must then be equal.
    async fn claim_jobs(
        &mut self,
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<JobsClaimed, StoreError>;

    /// Records acks like [`JobStore::report`], and claims jobs like [`Self::claim_jobs`] in the same transaction.
    /// `acks` must contain no other kind of report.
    ///
    /// The result can have no jobs although some are claimable, and has none if an ack is [busy](super::JobStatus::Busy).
    /// After `None`, nothing has changed. After `None` or an error, report the acks on their own.
    async fn ack_and_claim(
        &mut self,
        acks: &[(JobToken, JobReport)],
        requests: &[LeaseRequest],
        defer_suspects: bool,
    ) -> Result<Option<(Vec<Reply>, Vec<LeasedJob>)>, StoreError>;

    /// Returns how long the caller can [wait](Self::wait) instead of claiming, because the last claim took all jobs and the store
    /// would have signalled a new one. The time ends at most `poll_interval` after that claim.
    ///
    /// The store does not know what reports have changed, so claim after any report other than the ack of a job without a key.
    fn skip_claim(&mut self, poll_interval: Duration) -> Option<Duration>;

    /// Waits until new jobs may be available or `at_most` has elapsed. The future may be dropped at any time.
    ///
    /// Reports through this store may not end the wait, so claim again after a report has ended a run.
    async fn wait(&mut self, at_most: Duration);
}
