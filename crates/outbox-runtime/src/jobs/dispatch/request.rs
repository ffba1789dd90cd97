//! A worker's request for jobs, and its result.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::job::ClaimedJob;

/// The default for [`ClaimRequest::busy_timeout`].
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// A worker's request for jobs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClaimRequest {
    /// The worker's name.
    pub worker: Arc<str>,
    /// The maximum number of jobs, at least 1.
    pub max: usize,
    /// How long to wait for a job. The queue is checked at least once.
    pub wait: Duration,
    /// Replaces the queue's lease.
    pub lease: Option<Duration>,
    /// The minimum wait while the queue is busy, because a busy queue may have claimable jobs.
    pub(crate) busy_timeout: Duration,
    /// Whether to wait for as long as the queue's limits, or that of one suspect per worker, hold back jobs.
    pub(crate) waits_for_limits: bool,
    /// While this permit is taken, jobs that are suspected to be poison are deferred.
    pub(crate) suspect_permit: Option<Arc<Semaphore>>,
}

impl ClaimRequest {
    /// Creates a request for up to `max` jobs that does not wait and uses the queue's lease.
    #[must_use]
    pub fn new(worker: Arc<str>, max: usize) -> Self {
        Self {
            worker,
            max,
            wait: Duration::ZERO,
            lease: None,
            busy_timeout: BUSY_TIMEOUT,
            waits_for_limits: false,
            suspect_permit: None,
        }
    }
}

/// The result of a [`ClaimRequest`].
pub struct Claim {
    pub jobs: Vec<ClaimedJob>,
    /// Whether there are no jobs although some may be ready, because the queue has reached a limit or is busy.
    pub is_held_back: bool,
}
