//! The claim loop of one queue. It claims only while workers are waiting, and prefetches nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use outbox_store::jobs::{JobsClaimed, LeasedJob};
use outbox_store::{Claimed, StoreError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::claimer::{QueueClaimer, SharedClaimer};
use super::reporter::Handout;
use super::request::ClaimRequest;
use super::state::{DispatchError, Queue, State};
use crate::process::claim_pacing::{ClaimPacing, IDLE_POLL_INTERVAL, MIN_DELAY, PAUSED_POLL_INTERVAL};
use crate::process::database_errors::CLAIMING;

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
    /// Sleeps, because jobs wait for a limit of the queue, or for that of one suspect per worker.
    Limited(Duration),
}

impl Pause {
    async fn wait(&self, claimer: &mut QueueClaimer, pacing: &mut ClaimPacing, time_left: Duration) {
        match (self, claimer.store_claimer()) {
            (Self::None, _) => {}
            (Self::Busy, _) => sleep(pacing.after_busy()).await,
            (&Self::Idle(delay), Some(claimer)) => claimer.wait(delay.min(time_left).max(MIN_DELAY)).await,
            (&(Self::Idle(delay) | Self::Poll(delay) | Self::Limited(delay)), _) => {
                sleep(delay.min(time_left)).await;
            }
        }
    }
}

pub(super) struct ClaimLoop {
    state: Arc<State>,
    queue: Arc<Queue>,
    arrivals: mpsc::UnboundedReceiver<Waiter>,
    waiters: VecDeque<Waiter>,
    pacing: ClaimPacing,
}

impl ClaimLoop {
    pub(super) fn new(
        state: Arc<State>,
        queue: Arc<Queue>,
        arrivals: mpsc::UnboundedReceiver<Waiter>,
    ) -> Self {
        Self { state, queue, arrivals, waiters: VecDeque::new(), pacing: ClaimPacing::default() }
    }

    /// Serves requests until `stop`. A claim in progress is never interrupted, because its jobs would stay
    /// leased.
    pub(super) async fn run(mut self, claimer: SharedClaimer, stop: CancellationToken) {
        while let Some(Some(waiter)) = stop.run_until_cancelled(self.arrivals.recv()).await {
            self.waiters.push_back(waiter);
            if let Some(claimer) = claimer.lock().await.as_mut() {
                self.serve_all(claimer, &stop).await;
            }
        }
        claimer.lock().await.take();
    }

    /// Claims until no request is waiting.
    async fn serve_all(&mut self, claimer: &mut QueueClaimer, stop: &CancellationToken) {
        while !stop.is_cancelled() {
            self.waiters.extend(std::iter::from_fn(|| self.arrivals.try_recv().ok()));
            self.waiters.retain(|waiter| !waiter.reply.is_closed());
            if self.waiters.is_empty() {
                return;
            }
            let pause = match self.skip_claim(claimer) {
                Some(delay) => Pause::Idle(delay),
                None => self.serve(claimer).await,
            };
            let Some(time_left) = self.waiters.iter().map(|waiter| waiter.time_left(&pause)).min() else {
                return;
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                Some(waiter) = self.arrivals.recv() => self.waiters.push_back(waiter),
                () = self.queue.runs.ended() => {}
                () = pause.wait(claimer, &mut self.pacing, time_left) => {}
            }
        }
    }

    /// Returns how long to wait instead of claiming, if the queue is known to be empty. Only a claim can end a request, so
    /// each request still has the queue checked at least once.
    fn skip_claim(&self, claimer: &mut QueueClaimer) -> Option<Duration> {
        let can_wait = self.waiters.iter().all(|waiter| waiter.since.elapsed() < waiter.request.wait);
        if !can_wait || self.queue.runs.may_have_freed_job() {
            return None;
        }
        claimer.store_claimer()?.skip_claim(IDLE_POLL_INTERVAL)
    }

    /// Claims once, and answers the waiters that got jobs or cannot wait any longer.
    async fn serve(&mut self, claimer: &mut QueueClaimer) -> Pause {
        let (pause, error) = match self.claim(claimer).await {
            Ok(pause) => (pause, None),
            Err(error) => (Pause::Busy, Some(error)),
        };
        self.state.errors.lock().record(CLAIMING, &self.queue.name, error.as_ref());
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
                let mut nothing = claimer.hand_out(&waiter.request, std::iter::empty());
                nothing.is_held_back = matches!(pause, Pause::None | Pause::Busy | Pause::Limited(_));
                let _ = waiter.reply.send(Ok(nothing));
            }
        }
        pause
    }

    async fn claim(&mut self, claimer: &mut QueueClaimer) -> Result<Pause, StoreError> {
        self.queue.runs.start_claim();
        let requests: Vec<_> = self.waiters.iter().map(|waiter| &waiter.request).collect();
        let started_at = Instant::now();
        Ok(match claimer.claim(&requests).await? {
            JobsClaimed::Jobs(jobs) => {
                self.distribute(claimer, jobs);
                self.pacing = ClaimPacing::default();
                Pause::None
            }
            JobsClaimed::Nothing(Claimed::Empty { .. } | Claimed::Held)
                if self.queue.deferrals.were_pending_at(started_at) =>
            {
                Pause::Limited(self.pacing.after_in_flight())
            }
            JobsClaimed::Nothing(Claimed::Empty { next_due }) => {
                Pause::Idle(self.pacing.after_empty(next_due))
            }
            JobsClaimed::Nothing(Claimed::Held) => Pause::Poll(self.pacing.after_in_flight()),
            JobsClaimed::Nothing(Claimed::Paused) => Pause::Poll(PAUSED_POLL_INTERVAL),
            JobsClaimed::Limited(wait) => Pause::Limited(self.pacing.after_limit(wait)),
            _ => Pause::Busy,
        })
    }

    /// Gives each job to the waiter that it was leased for.
    fn distribute(&mut self, claimer: &mut QueueClaimer, jobs: Vec<LeasedJob>) {
        let mut jobs = jobs.into_iter();
        for waiter in std::mem::take(&mut self.waiters) {
            let handout = claimer.hand_out(&waiter.request, &mut jobs);
            if handout.jobs.is_empty() {
                self.waiters.push_back(waiter);
            } else {
                let _ = waiter.reply.send(Ok(handout));
            }
        }
    }
}
