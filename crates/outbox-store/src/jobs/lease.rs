//! The arguments and results of claiming jobs.

use std::sync::Arc;
use std::time::Duration;

use super::token::JobToken;
use crate::{Claimed, Event};

/// A worker's request for one job.
#[derive(Clone, Debug)]
pub struct LeaseRequest {
    /// The worker's name, which operators see.
    pub worker: Arc<str>,
    /// How long the lease lasts, from the claim and from each heartbeat.
    pub lease: Duration,
}

impl LeaseRequest {
    /// Creates a request.
    #[must_use]
    pub fn new(worker: Arc<str>, lease: Duration) -> Self {
        Self { worker, lease }
    }
}

/// A job that a worker may now run.
#[derive(Clone, Debug)]
pub struct LeasedJob {
    /// The token for reporting on this run.
    pub token: JobToken,
    /// The job's row.
    pub event: Event,
    /// The time from when the job was due until it was claimed, by the database clock.
    pub waited: Duration,
}

impl LeasedJob {
    /// Creates a job from its row and the token of its claim.
    #[must_use]
    pub fn new(event: Event, claim: i64, waited: Duration) -> Self {
        Self { token: JobToken::new(event.id, claim), event, waited }
    }
}

/// The result of trying to claim jobs.
#[derive(Debug)]
pub enum JobsClaimed {
    /// At least one job was claimed. The job at index `i` was leased for the request at index `i`. More jobs
    /// may be claimable even if some requests got no job.
    Jobs(Vec<LeasedJob>),
    /// No job was claimed, for the given reason. The reason is never [`Claimed::Rows`].
    Nothing(Claimed),
    /// Jobs are due, but the queue's limits allow none. See [`ClaimOutcome::limit_wait`](crate::ClaimOutcome::limit_wait) for the
    /// duration.
    Limited(Duration),
    /// The stored policy has been changed or removed. Read it again and create a new claimer.
    PolicyChanged,
}

impl From<Vec<LeasedJob>> for JobsClaimed {
    /// If every selected job was deferred, the caller should claim again.
    fn from(jobs: Vec<LeasedJob>) -> Self {
        if jobs.is_empty() { Self::Nothing(Claimed::Busy) } else { Self::Jobs(jobs) }
    }
}
