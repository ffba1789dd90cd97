//! Claims jobs for the requests of one queue, and prepares them for their workers.

use std::sync::Arc;

use outbox_store::jobs::{
    JobClaimer, JobReport, JobToken, JobsClaimed, LeaseRequest, LeasedJob, Reply, poison,
};
use outbox_store::{Claimed, JobPolicy, StoreError};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::debug;

use super::job::{ClaimedJob, read_headers, unset_empty};
use super::reporter::{Handout, Reporter};
use super::request::ClaimRequest;
use super::state::{Queue, State};
use super::withheld::WithheldJobs;
use crate::process::database_errors::CLAIMING;

/// The maximum number of jobs in one claim.
const MAX_JOBS_PER_CLAIM: usize = 500;

/// A queue's claimer, or `None` once claiming has stopped. The claim loop holds the lock while requests are waiting, so
/// acks cannot claim ahead of them.
pub(super) type SharedClaimer = Arc<Mutex<Option<QueueClaimer>>>;

pub(super) struct QueueClaimer {
    state: Arc<State>,
    queue: Arc<Queue>,
    reporter: Reporter,
    /// The store's claimer and the policy that it was created with.
    current: Option<(Box<dyn JobClaimer>, JobPolicy)>,
    /// The time just before the last claim was sent.
    sent_at: Instant,
    withheld: WithheldJobs,
}

impl QueueClaimer {
    pub(super) fn shared(state: Arc<State>, queue: Arc<Queue>, reporter: Reporter) -> SharedClaimer {
        let withheld = WithheldJobs::new(reporter.clone());
        Arc::new(Mutex::new(Some(Self {
            state,
            queue,
            reporter,
            current: None,
            sent_at: Instant::now(),
            withheld,
        })))
    }

    pub(super) fn store_claimer(&mut self) -> Option<&mut Box<dyn JobClaimer>> {
        self.current.as_mut().map(|(claimer, _)| claimer)
    }

    /// Never reports an empty queue while a withheld job may be holding up others, because some workers then exit.
    pub(super) async fn claim(&mut self, requests: &[&ClaimRequest]) -> Result<JobsClaimed, StoreError> {
        // A failed write must not stop other jobs, so it is repeated only when there are none.
        let _ = self.withheld.flush().await;
        let defers_suspects = defers_suspects(requests);
        let (claimer, leases) = self.start(requests)?;
        let claimed = claimer.claim_jobs(&leases, defers_suspects).await?;
        match claimed {
            JobsClaimed::PolicyChanged => {
                self.current = None;
                self.state.refresh_policy(&self.queue).await?;
            }
            JobsClaimed::Nothing(Claimed::Empty { .. } | Claimed::Held) | JobsClaimed::Limited(_) => {
                if self.withheld.retry().await.map_err(|error| StoreError::Failed(error.into()))? {
                    return Ok(JobsClaimed::Nothing(Claimed::Busy));
                }
            }
            _ if defers_suspects => self.queue.deferrals.record_deferral(),
            _ => {}
        }
        Ok(claimed)
    }

    /// See [`JobClaimer::ack_and_claim`].
    pub(super) async fn ack_and_claim(
        &mut self,
        acks: &[(JobToken, JobReport)],
        requests: &[&ClaimRequest],
    ) -> Result<Option<(Vec<Reply>, Vec<LeasedJob>)>, StoreError> {
        let defers_suspects = defers_suspects(requests);
        let (claimer, leases) = self.start(requests)?;
        let result = claimer.ack_and_claim(acks, &leases, defers_suspects).await?;
        if defers_suspects && result.is_some() {
            self.queue.deferrals.record_deferral();
        }
        if result.as_ref().is_some_and(|(_, jobs)| !jobs.is_empty()) {
            self.state.errors.lock().record(CLAIMING, &self.queue.name, None);
        }
        Ok(result)
    }

    /// Returns the store's claimer, and one lease request per wanted job, in the order of `requests`.
    fn start(
        &mut self,
        requests: &[&ClaimRequest],
    ) -> Result<(&mut Box<dyn JobClaimer>, Vec<LeaseRequest>), StoreError> {
        let (claimer, policy) = match &mut self.current {
            Some(current) => current,
            none => {
                let (stored, policy) = self.queue.policy.lock().clone();
                none.insert((self.state.store.jobs().job_claimer(&stored)?, policy))
            }
        };
        let leases = requests.iter().flat_map(|request| {
            let lease = LeaseRequest::new(Arc::clone(&request.worker), request.lease.unwrap_or(policy.lease));
            std::iter::repeat_n(lease, request.max)
        });
        self.sent_at = Instant::now();
        Ok((claimer, leases.take(MAX_JOBS_PER_CLAIM).collect()))
    }

    /// Takes a request's share of the jobs of the last claim. Call this in the order of that claim's requests.
    pub(super) fn hand_out(
        &mut self,
        request: &ClaimRequest,
        jobs: impl Iterator<Item = LeasedJob>,
    ) -> Handout {
        let mut leased: Vec<_> = jobs.take(request.max).collect();
        for job in leased.iter().filter(|job| is_suspect(job)) {
            self.queue.deferrals.record_suspect(job.token);
        }
        if request.suspect_permit.is_none() {
            self.defer_surplus_suspects(&mut leased);
        }
        let jobs = leased.into_iter().filter_map(|job| self.prepare(job, request)).collect();
        Handout { jobs, is_held_back: false, reporter: self.reporter.clone() }
    }

    /// Snoozes and removes all suspects but the first, because an HTTP worker may run all its jobs in one process.
    fn defer_surplus_suspects(&mut self, jobs: &mut Vec<LeasedJob>) {
        let mut has_suspect = false;
        let surplus = jobs.extract_if(.., |job| is_suspect(job) && std::mem::replace(&mut has_suspect, true));
        for job in surplus {
            self.withheld.record(job.token, JobReport::Snooze { delay: Some(poison::deferral()) });
        }
    }

    /// Prepares a job for its worker, or makes it a dead letter if its row is malformed.
    fn prepare(&mut self, job: LeasedJob, request: &ClaimRequest) -> Option<ClaimedJob> {
        let LeasedJob { token, mut event, waited, .. } = job;
        unset_empty(&mut event);
        let headers = match read_headers(&event) {
            Ok(headers) => headers,
            Err(error) => {
                self.withheld.record(token, JobReport::nack(error, true));
                return None;
            }
        };
        let (_, policy) = self.current.as_ref().expect("the jobs come from the current claimer");
        let (queue, attempt) = (Arc::clone(&self.queue.name), event.retry_count.saturating_add(1));
        let max_attempts = event.max_retries.unwrap_or(policy.max_retries).saturating_add(1).max(attempt);
        let (job_type, worker) = (event.event_type.as_deref(), &*request.worker);
        debug!(queue = &*queue, id = %event.id, job_type, attempt, worker, "job claimed");
        self.state.activity.claimed(&queue, worker, waited);
        self.queue.runs.record_start(token, &event);
        Some(ClaimedJob {
            token,
            queue,
            event,
            headers,
            attempt,
            max_attempts,
            lease: request.lease.unwrap_or(policy.lease),
            leased_at: self.sent_at,
        })
    }
}

fn is_suspect(job: &LeasedJob) -> bool {
    job.event.lost_count >= poison::SUSPECT_LOST_COUNT
}

fn defers_suspects(requests: &[&ClaimRequest]) -> bool {
    let permit = requests.first().and_then(|request| request.suspect_permit.as_ref());
    permit.is_some_and(|permit| permit.available_permits() == 0)
}
