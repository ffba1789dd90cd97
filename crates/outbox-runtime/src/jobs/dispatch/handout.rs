//! Passes claimed jobs from a claim loop to the request that they were leased for.

use outbox_store::jobs::{JobStatus, Report};
use tokio::time::Instant;

use super::job::{ClaimedJob, HEARTBEATS_PER_LEASE};
use super::reports::Reporter;
use super::state::DispatchError;

/// Jobs that are being passed to a waiter. They are requeued if the waiter never takes them.
pub(super) struct Handout {
    pub(super) jobs: Vec<ClaimedJob>,
    /// See [`Claim::is_held_back`](super::Claim::is_held_back).
    pub(super) is_held_back: bool,
    pub(super) reporter: Reporter,
}

impl Handout {
    /// Returns the jobs that are still leased.
    ///
    /// If the claim was slow or this process was suspended, other workers may have taken the jobs over. Jobs whose
    /// first heartbeat is already due are therefore returned only if it succeeds.
    pub(super) async fn take(mut self, heartbeats: &Reporter) -> Result<Vec<ClaimedJob>, DispatchError> {
        if !self.jobs.iter().any(|job| job.leased_at.elapsed() >= job.lease / HEARTBEATS_PER_LEASE) {
            return Ok(std::mem::take(&mut self.jobs));
        }
        let sent_at = Instant::now();
        let reports = self.jobs.iter().map(|job| (job.token, Report::Heartbeat)).collect();
        let mut statuses = heartbeats.submit(reports).await.map_err(|_| DispatchError::Stopped)??.into_iter();
        let renewed = self.jobs.extract_if(.., |_| statuses.next() == Some(JobStatus::Ok));
        Ok(renewed.map(|job| ClaimedJob { leased_at: sent_at, ..job }).collect())
    }
}

impl Drop for Handout {
    fn drop(&mut self) {
        if !self.jobs.is_empty() {
            let requeue = |job: &ClaimedJob| (job.token, Report::REQUEUE);
            drop(self.reporter.submit(self.jobs.iter().map(requeue).collect()));
        }
    }
}
