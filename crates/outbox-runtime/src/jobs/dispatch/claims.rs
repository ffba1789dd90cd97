//! The claim loop of one queue. It claims only while workers are waiting, and prefetches nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use outbox_store::jobs::{JobClaimer, JobsClaimed, LeaseRequest, LeasedJob, Report, poison};
use outbox_store::{Claimed, JobPolicy, StoreError};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::handout::Handout;
use super::job::{ClaimedJob, read_headers, unset_empty};
use super::reports::Reporter;
use super::state::{DispatchError, Queue, State};
use crate::process::claim_pacing::{ClaimPacing, MIN_DELAY, PAUSED_POLL_INTERVAL};
use crate::process::database_errors::CLAIMING;

/// The maximum number of jobs in one claim.
const MAX_JOBS_PER_CLAIM: usize = 500;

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
    /// Whether to wait for as long as the queue's limits hold back jobs that are due.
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

/// A request that has not been answered yet.
pub(super) struct Waiter {
    request: ClaimRequest,
    since: Instant,
    reply: oneshot::Sender<Result<Handout, DispatchError>>,
}

impl Waiter {
    /// Sends a request to a claim loop and waits for the result.
    pub(super) async fn enqueue(
        waiters: &mpsc::UnboundedSender<Self>,
        request: ClaimRequest,
    ) -> Result<Handout, DispatchError> {
        let (reply, result) = oneshot::channel();
        waiters.send(Self { request, since: Instant::now(), reply }).map_err(|_| DispatchError::Stopped)?;
        result.await.map_err(|_| DispatchError::Stopped)?
    }

    /// Returns how much longer the request can wait, given the result of the last claim.
    fn time_left(&self, pause: &Pause) -> Duration {
        let ClaimRequest { wait, busy_timeout, waits_for_limits, .. } = self.request;
        let timeout = match pause {
            Pause::None | Pause::Busy => wait.max(busy_timeout),
            Pause::Limited(_) if waits_for_limits => Duration::MAX,
            _ => wait,
        };
        timeout.saturating_sub(self.since.elapsed())
    }
}

/// What the loop does before its next claim.
enum Pause {
    None,
    /// Sleeps briefly, because the last claim could not tell whether the queue has claimable jobs.
    Busy,
    /// Waits for new jobs, for at most this long.
    Idle(Duration),
    /// Sleeps, because new jobs would make no difference or are not signalled.
    Poll(Duration),
    /// Sleeps, because jobs are due but the queue has reached a limit.
    Limited(Duration),
}

pub(super) struct ClaimLoop {
    state: Arc<State>,
    queue: Arc<Queue>,
    reporter: Reporter,
    /// The claimer and the policy that it was created with.
    claimer: Option<(Box<dyn JobClaimer>, JobPolicy)>,
    waiters: VecDeque<Waiter>,
    pacing: ClaimPacing,
}

impl ClaimLoop {
    pub(super) fn new(state: Arc<State>, queue: Arc<Queue>, reporter: Reporter) -> Self {
        Self {
            state,
            queue,
            reporter,
            claimer: None,
            waiters: VecDeque::new(),
            pacing: ClaimPacing::default(),
        }
    }

    /// Serves requests until `stop`. A claim in progress is never interrupted, because its jobs would stay
    /// leased.
    pub(super) async fn run(
        mut self,
        mut arrivals: mpsc::UnboundedReceiver<Waiter>,
        stop: CancellationToken,
    ) {
        let (queue, mut pause) = (Arc::clone(&self.queue), Pause::None);
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(waiter) = arrivals.recv() => self.waiters.push_back(waiter),
                () = queue.run_ended.notified() => {}
                () = self.pause(&pause), if !self.waiters.is_empty() => {}
            }
            self.waiters.extend(std::iter::from_fn(|| arrivals.try_recv().ok()));
            self.waiters.retain(|waiter| !waiter.reply.is_closed());
            if !self.waiters.is_empty() {
                pause = self.serve().await;
            }
        }
    }

    async fn pause(&mut self, pause: &Pause) {
        let time_left = self.waiters.iter().map(|waiter| waiter.time_left(pause)).min().unwrap_or_default();
        match (pause, &mut self.claimer) {
            (Pause::None, _) => {}
            (Pause::Busy, _) => sleep(self.pacing.after_busy()).await,
            (&Pause::Idle(delay), Some((claimer, _))) => {
                claimer.wait(delay.min(time_left).max(MIN_DELAY)).await;
            }
            (&(Pause::Idle(delay) | Pause::Poll(delay) | Pause::Limited(delay)), _) => {
                sleep(delay.min(time_left)).await;
            }
        }
    }

    /// Claims once, and answers the waiters that got jobs or cannot wait any longer.
    async fn serve(&mut self) -> Pause {
        let (pause, error) = match self.claim().await {
            Ok(pause) => (pause, None),
            Err(error) => (Pause::Busy, Some(error)),
        };
        self.state.record_result(CLAIMING, &self.queue.name, error.as_ref());
        let can_retry = matches!(error, None | Some(StoreError::Conflict(_)));
        for mut waiter in std::mem::take(&mut self.waiters) {
            if waiter.request.waits_for_limits && matches!(pause, Pause::Limited(_)) {
                // The wait for a limit must not use up the timeout for a busy queue.
                waiter.since = Instant::now();
            }
            if can_retry && !waiter.time_left(&pause).is_zero() {
                self.waiters.push_back(waiter);
            } else if let Some(error) = &error {
                let _ = waiter.reply.send(Err(self.state.failed("claim jobs", error)));
            } else {
                let is_held_back = matches!(pause, Pause::None | Pause::Busy | Pause::Limited(_));
                self.hand_out(waiter, Vec::new(), is_held_back);
            }
        }
        pause
    }

    async fn claim(&mut self) -> Result<Pause, StoreError> {
        let (claimer, policy) = match &mut self.claimer {
            Some(current) => current,
            none => {
                let (stored, policy) = self.queue.policy.lock().clone();
                none.insert((self.state.jobs()?.job_claimer(&stored)?, policy))
            }
        };
        let requests = lease_requests(&self.waiters, policy.lease);
        let permit = self.waiters.front().and_then(|waiter| waiter.request.suspect_permit.as_ref());
        let defer_suspects = permit.is_some_and(|permit| permit.available_permits() == 0);
        let sent_at = Instant::now();
        Ok(match claimer.claim_jobs(&requests, defer_suspects).await? {
            JobsClaimed::Jobs(jobs) => {
                let policy = policy.clone();
                self.distribute(jobs, &policy, sent_at);
                self.pacing = ClaimPacing::default();
                Pause::None
            }
            JobsClaimed::Nothing(Claimed::Empty { next_due }) => {
                Pause::Idle(self.pacing.after_empty(next_due))
            }
            JobsClaimed::Nothing(Claimed::Held) => Pause::Poll(self.pacing.after_in_flight()),
            JobsClaimed::Nothing(Claimed::Paused) => Pause::Poll(PAUSED_POLL_INTERVAL),
            JobsClaimed::Limited(wait) => Pause::Limited(self.pacing.after_limit(wait)),
            JobsClaimed::PolicyChanged => {
                self.claimer = None;
                self.state.refresh_policy(&self.queue).await?;
                Pause::Busy
            }
            _ => Pause::Busy,
        })
    }

    /// Gives each job to the waiter that it was leased for.
    fn distribute(&mut self, jobs: Vec<LeasedJob>, policy: &JobPolicy, leased_at: Instant) {
        let mut jobs = jobs.into_iter();
        for waiter in std::mem::take(&mut self.waiters) {
            let mut leased: Vec<_> = jobs.by_ref().take(waiter.request.max).collect();
            if waiter.request.suspect_permit.is_none() {
                self.defer_surplus_suspects(&mut leased);
            }
            let readable: Vec<_> = leased
                .into_iter()
                .filter_map(|job| self.prepare(job, &waiter.request, policy, leased_at))
                .collect();
            if readable.is_empty() {
                self.waiters.push_back(waiter);
            } else {
                self.hand_out(waiter, readable, false);
            }
        }
    }

    /// Snoozes and removes all suspects but the first, because an HTTP worker may run all its jobs in one process.
    fn defer_surplus_suspects(&self, jobs: &mut Vec<LeasedJob>) {
        let mut has_suspect = false;
        let surplus = jobs.extract_if(.., |job| {
            job.event.lost_count >= poison::SUSPECT_LOST_COUNT && std::mem::replace(&mut has_suspect, true)
        });
        for job in surplus {
            drop(self.reporter.submit(vec![(job.token, Report::Snooze { delay: Some(poison::deferral()) })]));
        }
    }

    /// Prepares a job for its worker, or makes it a dead letter if its row is malformed.
    fn prepare(
        &self,
        job: LeasedJob,
        request: &ClaimRequest,
        policy: &JobPolicy,
        leased_at: Instant,
    ) -> Option<ClaimedJob> {
        let LeasedJob { token, mut event, waited, .. } = job;
        unset_empty(&mut event);
        let headers = match read_headers(&event) {
            Ok(headers) => headers,
            Err(error) => {
                drop(self.reporter.submit(vec![(token, Report::nack(error, true))]));
                return None;
            }
        };
        let (queue, attempt) = (Arc::clone(&self.queue.name), event.retry_count.saturating_add(1));
        let max_attempts = event.max_retries.unwrap_or(policy.max_retries).saturating_add(1).max(attempt);
        let (job_type, worker) = (event.event_type.as_deref(), &*request.worker);
        debug!(queue = &*queue, id = %event.id, job_type, attempt, worker, "job claimed");
        self.state.activity.claimed(&queue, waited);
        Some(ClaimedJob {
            token,
            queue,
            event,
            headers,
            attempt,
            max_attempts,
            lease: request.lease.unwrap_or(policy.lease),
            leased_at,
        })
    }

    fn hand_out(&self, waiter: Waiter, jobs: Vec<ClaimedJob>, is_held_back: bool) {
        let _ = waiter.reply.send(Ok(Handout { jobs, is_held_back, reporter: self.reporter.clone() }));
    }
}

/// Returns one request per wanted job, in the order of the waiters.
fn lease_requests(waiters: &VecDeque<Waiter>, default_lease: Duration) -> Vec<LeaseRequest> {
    let wanted = waiters.iter().flat_map(|Waiter { request, .. }| {
        let lease = LeaseRequest::new(Arc::clone(&request.worker), request.lease.unwrap_or(default_lease));
        std::iter::repeat_n(lease, request.max)
    });
    wanted.take(MAX_JOBS_PER_CLAIM).collect()
}
