//! The claim loop of one queue. It claims batches and spawns a delivery task for each one. The loop waits
//! when the sink is unavailable or has no free capacity.

mod limits_in_force;
mod wait;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use outbox_runtime::process::claim_pacing::{ClaimPacing, IDLE_POLL_INTERVAL, PAUSED_POLL_INTERVAL};
use outbox_runtime::process::database_errors::CLAIMING;
use outbox_runtime::status::SinkReport;
use outbox_sinks::internal::LineWaker;
use outbox_store::{Claim, ClaimLimits, ClaimOutcome, Claimed, Claimer, Remainder, StoreError};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{trace, warn};

use self::limits_in_force::LimitsInForce;
use self::wait::unless_woken;
use super::batch::Delivery;
use super::capacity::Capacity;
use super::deliver::{deliver, skip};
use super::misconfiguration::{Leftovers, Misconfiguration};
use super::probe_search::ProbeSearch;
use crate::metrics::QueueMetrics;
use crate::pipeline::availability::breaker::Permit;
use crate::pipeline::state::{Queue, Shared};
use crate::pipeline::store_backoff;

/// How often a queue without free capacity checks again. A destination can turn out to be slow without any event.
const CAPACITY_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The delay before returned tokens are used again. Without it, postponing a backlog one event at a time would keep the
/// database busy.
const RETURNED_TOKENS_PAUSE: Duration = Duration::from_millis(10);

/// How often the loop reports liveness while it waits for an unavailable sink to recover.
const PERMIT_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// How often a drain checks whether the events that an earlier run has snoozed are due.
const LEFTOVERS_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a queue's loop runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Runs until shutdown.
    Forever,
    /// Runs until a drain takes over.
    UntilDrain,
    /// Drains the queue: runs until no more events are due.
    Once,
}

/// Why a queue's loop ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QueueEnd {
    /// The relay is shutting down, or a drain takes over.
    Stopped,
    /// No more events are due.
    Drained,
    /// The sink became unavailable in [`Mode::Once`].
    SinkDown,
    /// A mistake in the configuration left events undelivered in [`Mode::Once`]. The text is one event's error.
    Misconfigured(String),
}

pub(crate) struct QueueLoop {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    metrics: Arc<QueueMetrics>,
    misconfiguration: Arc<Misconfiguration>,
    claimer: Box<dyn Claimer>,
    /// Only a queue that delivers to customers' endpoints has this.
    line_waker: Option<Box<dyn LineWaker>>,
    limits: LimitsInForce,
    in_flight: JoinSet<()>,
    capacity: Arc<Capacity>,
    /// Reports that this relay has settled events since the last claim began.
    settled: watch::Receiver<()>,
    /// Reports only the settles that give an emptied queue new work. A claim does not reset this, because
    /// the store may answer it from a poll that preceded the settle.
    requeued: watch::Receiver<()>,
    pacing: ClaimPacing,
    probe_search: ProbeSearch,
    mode: Mode,
    /// Ends the claims. It is cancelled at shutdown, or when a loop in another mode takes over.
    stop: CancellationToken,
}

impl QueueLoop {
    pub(crate) fn new(shared: Arc<Shared>, queue: Arc<Queue>, mode: Mode, stop: CancellationToken) -> Self {
        queue.sink.open_queues.send_modify(|count| *count += 1);
        let claimer = shared.store.claimer(Arc::clone(&queue.settings.policy));
        let metrics = Arc::new(QueueMetrics::new(queue.name(), &queue.sink.name));
        let misconfiguration = Arc::new(Misconfiguration::new(&queue, mode == Mode::Once));
        let line_waker =
            queue.sink.sink.line_waker(&queue.settings.policy, queue.settings.retry.max, mode == Mode::Once);
        let limits = queue.settings.limits.unwrap_or_default();
        if let Some(warning) = limits.fairness_warning().filter(|_| line_waker.is_some()) {
            warn!(queue = queue.name(), %limits, "{warning}");
        }
        let capacity = Capacity::new(Arc::clone(&queue), line_waker.is_some());
        Self {
            shared,
            queue,
            metrics,
            misconfiguration,
            claimer,
            line_waker,
            limits: LimitsInForce::new(limits),
            in_flight: JoinSet::new(),
            settled: capacity.watch_settled(),
            requeued: capacity.watch_requeued(),
            capacity,
            pacing: ClaimPacing::default(),
            probe_search: ProbeSearch::default(),
            mode,
            stop,
        }
    }

    /// Runs the claim loop, and then waits for the batches that are still in flight.
    pub(crate) async fn run(mut self) -> anyhow::Result<QueueEnd> {
        let mut end = self.claim_and_deliver().await?;
        if end == QueueEnd::Drained && self.wait_for_fan_out().await {
            end = self.claim_and_deliver().await?;
        }
        while self.join_one().await? {}
        if let Some(waker) = &mut self.line_waker {
            self.shared.abort.run_until_cancelled(waker.finish()).await;
        }
        self.queue.sink.open_queues.send_modify(|count| *count -= 1);
        self.shared.health.remove_loop(&loop_name(self.queue.name()));
        Ok(end)
    }

    /// Waits until the queues with fan-out are drained, because they may still add copies to this one. Returns whether
    /// there are any.
    async fn wait_for_fan_out(&mut self) -> bool {
        let sources: Vec<_> =
            self.shared.sinks.values().filter(|sink| sink.sink.kind() == SinkReport::FAN_OUT).collect();
        if self.queue.sink.sink.kind() == SinkReport::FAN_OUT {
            return false;
        }
        for source in &sources {
            let mut open_queues = source.open_queues.subscribe();
            self.stop.run_until_cancelled(open_queues.wait_for(|count| *count == 0)).await;
        }
        !sources.is_empty()
    }

    async fn claim_and_deliver(&mut self) -> anyhow::Result<QueueEnd> {
        loop {
            if let Some(waker) = &mut self.line_waker {
                self.stop.run_until_cancelled(waker.wake()).await;
            }
            self.record_progress();
            self.reap()?;
            if self.stop.is_cancelled() {
                return Ok(QueueEnd::Stopped);
            }
            let Some(limits) = self.free_capacity().await else { continue };
            if self.mode == Mode::Once && !self.queue.sink.breaker.is_closed() {
                if self.in_flight.is_empty() {
                    return Ok(QueueEnd::SinkDown);
                }
                self.join_one_or_stop().await?;
                continue;
            }
            let Some(permit) = self.permit().await else { continue };
            self.settled.mark_unchanged();
            let abort = self.shared.abort.clone();
            let Some((outcome, took)) = abort.run_until_cancelled(self.claim(limits, &permit)).await else {
                warn!(
                    queue = self.queue.name(),
                    "claim did not finish before shutdown; any claimed events will be requeued when the lease expires"
                );
                return Ok(QueueEnd::Stopped);
            };
            let outcome = match outcome {
                Ok(outcome) => outcome,
                Err(error) => {
                    drop(permit);
                    self.wait_for_store(error).await?;
                    continue;
                }
            };
            self.report_to_waker(&outcome, limits).await;
            if let Some(end) = self.handle_claim(outcome, took, permit).await? {
                return Ok(end);
            }
        }
    }

    /// Claims the next batch to send. Returns the result and the duration of the claim.
    async fn claim(
        &mut self,
        mut limits: ClaimLimits,
        permit: &Permit,
    ) -> (Result<ClaimOutcome, StoreError>, Duration) {
        if permit.is_probe() {
            // The events that a failed probe does not send are postponed. A full batch gets past a backlog of
            // invalid events sooner.
            limits.rows = ClaimLimits::of(&self.queue.settings.policy).rows;
            limits.prefers_new = self.probe_search.seeks_newest();
        } else {
            self.probe_search.reset();
        }
        loop {
            let began = Instant::now();
            match self.claimer.claim(limits).await {
                Ok(ClaimOutcome { claimed: Claimed::Rows(claim), .. })
                    if permit.is_probe() && self.probe_search.skips(&claim) =>
                {
                    skip(self.delivery(claim)).await;
                }
                outcome => return (outcome, began.elapsed()),
            }
        }
    }

    /// Handles the result of a claim. Returns `Some` if the loop should exit.
    async fn handle_claim(
        &mut self,
        ClaimOutcome { claimed, remainder, limit_wait, is_contended }: ClaimOutcome,
        took: Duration,
        permit: Permit,
    ) -> anyhow::Result<Option<QueueEnd>> {
        store_backoff::succeeded(&self.shared.health, CLAIMING, self.queue.name());
        // If no events were claimed, drop the circuit breaker permit before sleeping. Holding it would
        // prevent other queues from probing the sink.
        let permit = matches!(claimed, Claimed::Rows(_)).then_some(permit);
        // Only an empty claim can end a drain.
        let remainder = if self.mode == Mode::Once { Remainder::Claimable } else { remainder };
        match (claimed, permit) {
            (Claimed::Rows(claim), Some(permit)) => {
                self.start(claim, took, permit);
                self.pacing.record_rows(remainder != Remainder::Nothing);
                match remainder {
                    Remainder::Nothing => self.wait_for_rows(IDLE_POLL_INTERVAL).await,
                    Remainder::Held => self.wait_for_other_keys(took).await,
                    _ => {}
                }
            }
            (Claimed::Rows(_), None) => {
                unreachable!("the permit is dropped only if no events were claimed")
            }
            (Claimed::Empty { next_due }, _) => {
                if self.mode == Mode::Once && next_due.is_none_or(|due| !due.is_zero()) {
                    return self.drained(next_due.is_some()).await;
                }
                let pause = self.pacing.after_empty(next_due);
                self.wait_for_rows(pause).await;
            }
            (Claimed::Busy, _) if is_contended => self.yield_to_other_relay().await,
            (Claimed::Busy, _) => {
                trace!(queue = self.queue.name(), "another claimer has the queue's lock");
                let pause = self.pacing.after_busy();
                self.pause(pause).await;
            }
            (Claimed::Held, _) if remainder == Remainder::Nothing && !self.in_flight.is_empty() => {
                self.wait_for_rows(IDLE_POLL_INTERVAL).await;
            }
            (Claimed::Held, _) => match limit_wait {
                Some(wait) if !wait.is_zero() => {
                    let (pause, queue) = (self.pacing.after_limit(wait), Arc::clone(&self.queue));
                    tokio::select! {
                        () = self.pause(pause) => {}
                        () = queue.tokens_returned.notified() => self.pause(RETURNED_TOKENS_PAUSE).await,
                    }
                }
                // A settle frees both keys and slots.
                _ => self.wait_for_other_keys(took).await,
            },
            (Claimed::Paused, _) if self.mode == Mode::Once => return self.drained(false).await,
            (Claimed::Paused, _) => self.pause(PAUSED_POLL_INTERVAL).await,
        }
        Ok(None)
    }

    /// Lets the lines share the queue's rate limit among tenants.
    async fn report_to_waker(&mut self, outcome: &ClaimOutcome, requested: ClaimLimits) {
        let Some(waker) = &mut self.line_waker else { return };
        let is_limited = match &outcome.claimed {
            Claimed::Held => outcome.limit_wait.is_some(),
            // With a distant database, a token is free before every claim, so the limit only shortens claims.
            Claimed::Rows(claim) if outcome.remainder == Remainder::Claimable => {
                if claim.events.len() >= requested.rows as usize {
                    return;
                }
                true
            }
            Claimed::Empty { next_due: Some(Duration::ZERO) } | Claimed::Busy | Claimed::Paused => return,
            Claimed::Rows(_) | Claimed::Empty { .. } => false,
        };
        if is_limited
            && let Some(limit) = self.limits.get(&*self.shared.store, self.queue.name()).await.shared_rate()
        {
            waker.reach_limit(limit);
        } else {
            waker.reach_end();
        }
    }

    fn start(&mut self, claim: Claim, took: Duration, permit: Permit) {
        self.metrics.claimed(took, claim.events.iter().map(|event| claim.claimed_at - event.created_at));
        self.in_flight.spawn(deliver(self.delivery(claim), permit));
    }

    fn delivery(&self, claim: Claim) -> Delivery {
        Delivery {
            shared: Arc::clone(&self.shared),
            queue: Arc::clone(&self.queue),
            metrics: Arc::clone(&self.metrics),
            misconfiguration: Arc::clone(&self.misconfiguration),
            reservation: self.capacity.reserve(claim.token, &claim.events),
            claim,
            is_drain: self.mode == Mode::Once,
            postpones_slow: self.mode == Mode::Forever,
        }
    }

    /// Ends the drain if no batch is in flight. Otherwise waits for one batch to finish and
    /// returns `None`. The caller must then claim again, in case that batch put events back in the queue.
    /// A drain also waits for the lines that can move, and for events that were snoozed before the configuration was corrected.
    async fn drained(&mut self, has_later_events: bool) -> anyhow::Result<Option<QueueEnd>> {
        if !self.in_flight.is_empty() {
            self.join_one_or_stop().await?;
            return Ok(None);
        }
        if let Some(waker) = &mut self.line_waker {
            match self.stop.run_until_cancelled(waker.wake_idle_queue()).await {
                Some(Ok(false)) => {}
                Some(Err(error)) => return self.wait_for_store(error).await.map(|()| None),
                Some(Ok(true)) | None => return Ok(None),
            }
        }
        let leftovers =
            self.misconfiguration.leftovers(&*self.shared.store, self.queue.name(), has_later_events);
        let Some(leftovers) = self.stop.run_until_cancelled(leftovers).await else { return Ok(None) };
        let may_be_outage = self.queue.sink.failures.lock().classifier.may_be_outage();
        Ok(match leftovers {
            Leftovers::Undelivered(error) => Some(QueueEnd::Misconfigured(error)),
            _ if may_be_outage => Some(QueueEnd::SinkDown),
            Leftovers::None => Some(QueueEnd::Drained),
            Leftovers::DueSoon => {
                self.pause(LEFTOVERS_POLL_INTERVAL).await;
                None
            }
        })
    }

    /// Returns the limits of the next claim. If the sink has no free capacity, waits briefly and returns `None`.
    async fn free_capacity(&mut self) -> Option<ClaimLimits> {
        self.settled.mark_unchanged();
        let limits = self.capacity.claim_limits();
        if limits.is_none() {
            tokio::select! {
                () = self.stop.cancelled() => {}
                _ = self.settled.changed() => {}
                () = sleep(CAPACITY_POLL_INTERVAL) => {}
            }
        }
        limits
    }

    async fn permit(&mut self) -> Option<Permit> {
        let permit = async {
            let permit =
                timeout(PERMIT_POLL_INTERVAL, self.queue.sink.breaker.permit(self.queue.name())).await;
            self.queue.sink.check_connectivity(&self.queue.settings, &self.shared.health, permit.ok()?).await
        };
        tokio::select! {
            biased;
            () = self.stop.cancelled() => None,
            permit = permit => permit,
        }
    }

    async fn wait_for_store(&mut self, error: StoreError) -> anyhow::Result<()> {
        let retry = store_backoff::failed(&self.shared.health, CLAIMING, self.queue.name(), &error);
        if self.mode == Mode::Once && store_backoff::should_abort_drain(&retry) {
            return Err(error).with_context(|| format!("queue {}: cannot claim events", self.queue.name()));
        }
        self.pause(retry.pause).await;
        Ok(())
    }

    async fn join_one_or_stop(&mut self) -> anyhow::Result<()> {
        tokio::select! {
            joined = unless_woken(&mut self.line_waker, self.in_flight.join_next()) => self.propagate_panic(joined.flatten()),
            () = self.stop.cancelled() => Ok(()),
        }
    }

    async fn join_one(&mut self) -> anyhow::Result<bool> {
        let joined = self.in_flight.join_next().await;
        let is_some = joined.is_some();
        self.propagate_panic(joined).map(|()| is_some)
    }

    fn reap(&mut self) -> anyhow::Result<()> {
        while let Some(joined) = self.in_flight.try_join_next() {
            self.propagate_panic(Some(joined))?;
        }
        Ok(())
    }

    /// Converts a panic in a delivery task to an error, which stops this loop and then the relay.
    fn propagate_panic(&self, joined: Option<Result<(), tokio::task::JoinError>>) -> anyhow::Result<()> {
        match joined {
            Some(Err(error)) => {
                Err(error).with_context(|| format!("queue {}: a delivery task failed", self.queue.name()))
            }
            _ => Ok(()),
        }
    }

    fn record_progress(&self) {
        // The liveness timeout must cover the slowest loop iteration: a wait for the circuit breaker, a
        // connectivity check (shorter than a lease), a claim and its interval. This timeout is also long enough
        // to wait for a batch, which takes at most one lease plus one database call.
        let allowance = PERMIT_POLL_INTERVAL
            + self.queue.settings.policy.lease
            + self.shared.store.longest_call()
            + self.queue.claim_interval;
        self.shared.health.record_progress(&loop_name(self.queue.name()), allowance);
    }
}

pub(crate) fn loop_name(queue: &str) -> String {
    format!("queue {queue}")
}
