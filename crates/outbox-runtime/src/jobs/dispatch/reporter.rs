//! The channel to a report loop, and the claimed jobs that use it to requeue themselves.

use outbox_store::jobs::{JobReport, JobStatus, JobToken};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::job::{ClaimedJob, HEARTBEATS_PER_LEASE};
use super::request::ClaimRequest;
use super::state::DispatchError;

pub(super) type Statuses = Result<Vec<JobStatus>, DispatchError>;

pub(super) struct Submission {
    pub(super) reports: Vec<(JobToken, JobReport)>,
    pub(super) reply: oneshot::Sender<Statuses>,
    /// Set only if all reports are acks.
    pub(super) claim: Option<AckClaim>,
}

/// A request for the jobs that take over the slots of acked jobs. It is dropped unless it can share the acks' transaction.
pub(super) struct AckClaim {
    pub(super) request: ClaimRequest,
    pub(super) reply: oneshot::Sender<Handout>,
}

/// The sending end of a report loop.
#[derive(Clone)]
pub(super) struct Reporter(mpsc::UnboundedSender<Submission>);

impl Reporter {
    pub(super) fn channel() -> (Self, mpsc::UnboundedReceiver<Submission>) {
        let (sender, submissions) = mpsc::unbounded_channel();
        (Self(sender), submissions)
    }

    /// Submits reports. They are written even if you drop the returned receiver.
    pub(super) fn submit(&self, reports: Vec<(JobToken, JobReport)>) -> oneshot::Receiver<Statuses> {
        self.submit_with(reports, None)
    }

    pub(super) fn submit_with(
        &self,
        reports: Vec<(JobToken, JobReport)>,
        claim: Option<AckClaim>,
    ) -> oneshot::Receiver<Statuses> {
        let (reply, statuses) = oneshot::channel();
        let _ = self.0.send(Submission { reports, reply, claim });
        statuses
    }
}

/// Jobs that are being passed to a request. They are requeued if the request never takes them.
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
        let reports = self.jobs.iter().map(|job| (job.token, JobReport::Heartbeat)).collect();
        let mut statuses = heartbeats.submit(reports).await.map_err(|_| DispatchError::Stopped)??.into_iter();
        let renewed = self.jobs.extract_if(.., |_| statuses.next() == Some(JobStatus::Ok));
        Ok(renewed.map(|job| ClaimedJob { leased_at: sent_at, ..job }).collect())
    }
}

impl Drop for Handout {
    fn drop(&mut self) {
        if !self.jobs.is_empty() {
            let requeue = |job: &ClaimedJob| (job.token, JobReport::REQUEUE);
            drop(self.reporter.submit(self.jobs.iter().map(requeue).collect()));
        }
    }
}
