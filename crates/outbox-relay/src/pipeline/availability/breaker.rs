//! The circuit breaker of a sink. While the breaker is open, no queue claims events for that sink.
//!
//! One queue at a time tests whether the sink has recovered. That queue first checks connectivity without
//! claiming events, and then sends up to two events as a probe.

use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::ErrorKind;
use outbox_store::ExponentialBackoff;
use parking_lot::Mutex;
use time::OffsetDateTime;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The backoff between probes, unless the sink requests a longer delay.
const PROBE_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_secs(15) };

/// The backoff between connectivity checks. The maximum is lower than for probes, because these checks send
/// no events.
const CONNECTIVITY_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_secs(5) };

/// An extra delay for the queue that sent the last probe. It gives other queues a chance to probe the sink.
const PROBE_YIELD_DELAY: Duration = Duration::from_millis(50);

/// The longest delay that a sink can request, for example with `Retry-After`.
pub(super) const MAX_RETRY_AFTER: Duration = Duration::from_secs(60 * 60);

/// A wait that the receiver has requested, and that an operator's retry can end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pause {
    /// When the rejected batch was claimed. Like the times in the audit log, it is from the database clock.
    pub(super) since: OffsetDateTime,
    pub(crate) remaining: Duration,
}

impl Pause {
    /// Returns `None` if no pause was requested, or if it is over.
    pub(super) fn current(since: Option<OffsetDateTime>, until: Instant) -> Option<Self> {
        let pause = Self { since: since?, remaining: until.saturating_duration_since(Instant::now()) };
        (!pause.remaining.is_zero()).then_some(pause)
    }
}

/// The availability of a sink, according to the results of one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SinkHealth {
    /// The sink responded.
    Up,
    /// At least one failure was classified as a sink outage.
    Down {
        /// The first outage error in the batch.
        error: String,
        /// The kind of that error, or `None` if the sink gave no definite response.
        kind: Option<ErrorKind>,
        /// The longest delay that the sink requested.
        retry_after: Option<Duration>,
    },
    /// Nothing was sent, or the results are inconclusive.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Closed,
    /// The sink is unavailable, so no events are claimed. Once `until` has passed, one queue may send a
    /// probe.
    Open {
        until: Instant,
        failures: u32,
        /// Whether a connectivity check has succeeded since the last failure.
        reached: bool,
        /// The start of the [`Pause`], if the sink has requested one.
        paused_since: Option<OffsetDateTime>,
    },
    Probing {
        failures: u32,
        reached: bool,
    },
}

/// The state transition caused by a batch's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Opened,
    Closed,
    None,
}

pub(crate) struct Breaker {
    state: watch::Sender<State>,
    /// The queue that sent the last probe, and the number of queues waiting for a permit.
    turns: Mutex<(String, usize)>,
}

/// A guard that decrements the number of waiting queues when it is dropped.
struct Waiter<'b>(&'b Breaker);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.turns.lock().1 -= 1;
    }
}

/// Permission to claim one batch for the sink.
pub(crate) struct Permit {
    breaker: Arc<Breaker>,
    probe: bool,
    claimed_at: Option<OffsetDateTime>,
}

impl Breaker {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { state: watch::Sender::new(State::Closed), turns: Mutex::default() })
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.state.borrow() == State::Closed
    }

    /// Returns the time until the next probe, or `None` if the breaker is closed.
    pub(crate) fn next_probe(&self) -> Option<Duration> {
        match *self.state.borrow() {
            State::Closed => None,
            State::Open { until, .. } => Some(until.saturating_duration_since(Instant::now())),
            State::Probing { .. } => Some(Duration::ZERO),
        }
    }

    pub(super) fn pause(&self) -> Option<Pause> {
        match *self.state.borrow() {
            State::Open { until, paused_since, .. } => Pause::current(paused_since, until),
            State::Closed | State::Probing { .. } => None,
        }
    }

    /// Makes the next probe due if the sink was already paused at `retried_at`.
    pub(super) fn end_pause(&self, retried_at: OffsetDateTime) {
        self.state.send_if_modified(|state| match state {
            State::Open { until, paused_since: Some(since), .. } if *since <= retried_at => {
                *until = Instant::now();
                true
            }
            _ => false,
        });
    }

    /// Waits until `queue` may claim a batch. This method is cancel-safe.
    ///
    /// Queues take turns probing, because the sink may reject one queue's events but accept another's.
    pub(crate) async fn permit(self: &Arc<Self>, queue: &str) -> Permit {
        if self.is_closed() {
            return Permit::new(self, false);
        }
        self.turns.lock().1 += 1;
        let _waiter = Waiter(self);
        let mut has_yielded = false;
        let mut changes = self.state.subscribe();
        loop {
            let state = *changes.borrow_and_update();
            match state {
                State::Closed => return Permit::new(self, false),
                State::Open { until, .. } if until <= Instant::now() => {
                    if !has_yielded && self.should_yield(queue) {
                        has_yielded = true;
                        tokio::time::sleep(PROBE_YIELD_DELAY).await;
                        continue;
                    }
                    if self.begin_probe() {
                        queue.clone_into(&mut self.turns.lock().0);
                        return Permit::new(self, true);
                    }
                }
                State::Open { until, .. } => {
                    tokio::select! {
                        () = sleep_until(until) => {}
                        // `self` owns the sender, so this cannot fail.
                        _ = changes.changed() => {}
                    }
                }
                State::Probing { .. } => {
                    let _ = changes.changed().await;
                }
            }
        }
    }

    fn should_yield(&self, queue: &str) -> bool {
        let turns = self.turns.lock();
        turns.0 == queue && turns.1 > 1
    }

    fn begin_probe(&self) -> bool {
        self.state.send_if_modified(|state| match *state {
            State::Open { until, failures, reached, .. } if until <= Instant::now() => {
                *state = State::Probing { failures, reached };
                true
            }
            _ => false,
        })
    }

    /// Updates the state with a batch's result. `jitter` is a random number from 0 to 1.
    fn report(
        &self,
        probe: bool,
        claimed_at: Option<OffsetDateTime>,
        health: &SinkHealth,
        jitter: f64,
    ) -> Change {
        let mut change = Change::None;
        self.state.send_if_modified(|state| {
            let next = match (health, *state) {
                (SinkHealth::Up, State::Closed) | (SinkHealth::Unknown, State::Closed) => return false,
                // This batch started before the outage, so its success does not prove a recovery.
                (SinkHealth::Up, _) if !probe => return false,
                (SinkHealth::Up, _) => {
                    change = Change::Closed;
                    State::Closed
                }
                (SinkHealth::Down { retry_after, .. }, State::Closed) => {
                    change = Change::Opened;
                    let until = next_probe_at(&PROBE_BACKOFF, 1, *retry_after, jitter);
                    State::Open {
                        until,
                        failures: 1,
                        reached: false,
                        paused_since: retry_after.and(claimed_at),
                    }
                }
                (SinkHealth::Down { retry_after, .. }, State::Probing { failures, reached }) if probe => {
                    let failures = failures.saturating_add(1);
                    let backoff = if reached { &PROBE_BACKOFF } else { &CONNECTIVITY_BACKOFF };
                    let until = next_probe_at(backoff, failures, *retry_after, jitter);
                    State::Open { until, failures, reached: false, paused_since: retry_after.and(claimed_at) }
                }
                (SinkHealth::Unknown, State::Probing { failures, reached }) if probe => {
                    State::Open { until: Instant::now(), failures, reached, paused_since: None }
                }
                // Ignore batches that started before the outage.
                _ => return false,
            };
            *state = next;
            true
        });
        change
    }
}

impl Permit {
    fn new(breaker: &Arc<Breaker>, probe: bool) -> Self {
        Self { breaker: Arc::clone(breaker), probe, claimed_at: None }
    }

    /// Records when the batch was claimed, by the database clock.
    pub(crate) fn with_claim(mut self, claimed_at: OffsetDateTime) -> Self {
        self.claimed_at = Some(claimed_at);
        self
    }

    pub(crate) fn is_probe(&self) -> bool {
        self.probe
    }

    /// Returns whether the queue must check that the sink is reachable before claiming events.
    pub(crate) fn needs_connectivity_check(&self) -> bool {
        self.probe && matches!(*self.breaker.state.borrow(), State::Probing { reached: false, .. })
    }

    /// Records a successful connectivity check, which allows a probe to be sent.
    pub(crate) fn mark_reachable(&self) {
        self.breaker.state.send_if_modified(|state| {
            if let State::Probing { reached, .. } = state {
                *reached = true;
            }
            false
        });
    }

    /// Releases the permit and reports the batch's result to the breaker.
    pub(crate) fn report(mut self, health: &SinkHealth, jitter: f64) -> Change {
        let probe = std::mem::take(&mut self.probe);
        self.breaker.report(probe, self.claimed_at, health, jitter)
    }
}

impl Drop for Permit {
    /// Lets another queue probe the sink if this permit was not used, for example because its queue was
    /// empty.
    fn drop(&mut self) {
        if self.probe {
            self.breaker.report(true, None, &SinkHealth::Unknown, 0.0);
        }
    }
}

fn next_probe_at(
    backoff: &ExponentialBackoff,
    failures: u32,
    retry_after: Option<Duration>,
    random: f64,
) -> Instant {
    Instant::now() + backoff.pause(failures, random).max(retry_after.unwrap_or_default().min(MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn down() -> SinkHealth {
        SinkHealth::Down { error: "refused".into(), kind: Some(ErrorKind::Sink), retry_after: None }
    }

    #[tokio::test(start_paused = true)]
    async fn the_breaker_opens_on_an_outage_and_closes_after_a_successful_probe() {
        let breaker = Breaker::new();
        assert_eq!(breaker.permit("a").await.report(&down(), 1.0), Change::Opened);
        assert!(!breaker.is_closed());
        let began = Instant::now();
        let probe = breaker.permit("a").await;
        assert!(probe.is_probe());
        assert_eq!(began.elapsed().as_millis(), 100);
        assert_eq!(probe.report(&SinkHealth::Up, 1.0), Change::Closed);
        assert!(!breaker.permit("a").await.is_probe());
    }

    #[tokio::test(start_paused = true)]
    async fn probes_run_one_at_a_time_with_exponential_backoff() {
        let waits = async |is_reached: bool| {
            let breaker = Breaker::new();
            breaker.permit("a").await.report(&down(), 1.0);
            let mut waits = Vec::new();
            for _ in 0..10 {
                let began = Instant::now();
                let probe = breaker.permit("a").await;
                waits.push(began.elapsed().as_millis());
                let second = tokio::time::timeout(Duration::from_secs(3600), breaker.permit("a")).await;
                assert!(second.is_err(), "two probes at once");
                if is_reached {
                    probe.mark_reachable();
                }
                probe.report(&down(), 1.0);
            }
            waits
        };
        assert_eq!(waits(true).await, [100, 200, 400, 800, 1600, 3200, 6400, 12800, 15000, 15000]);
        assert_eq!(waits(false).await, [100, 200, 400, 800, 1600, 3200, 5000, 5000, 5000, 5000]);
    }

    #[tokio::test(start_paused = true)]
    async fn connectivity_is_rechecked_only_after_a_failed_probe() {
        let breaker = Breaker::new();
        assert!(!breaker.permit("a").await.needs_connectivity_check(), "the breaker is still closed");
        breaker.permit("a").await.report(&down(), 1.0);
        let checked = breaker.permit("a").await;
        assert!(checked.needs_connectivity_check());
        checked.mark_reachable();
        assert!(!checked.needs_connectivity_check());
        drop(checked);
        let probe = breaker.permit("b").await;
        assert!(probe.is_probe() && !probe.needs_connectivity_check(), "the other queue had no events");
        probe.report(&down(), 1.0);
        assert!(breaker.permit("a").await.needs_connectivity_check());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unused_probe_goes_to_the_next_queue() {
        let breaker = Breaker::new();
        breaker.permit("a").await.report(&down(), 1.0);
        let unused = breaker.permit("a").await;
        let (next, ()) = tokio::join!(breaker.permit("a"), async { drop(unused) });
        assert!(next.is_probe());
        next.report(&SinkHealth::Up, 0.0);
        assert!(breaker.is_closed());
    }

    #[tokio::test(start_paused = true)]
    async fn queues_take_turns() {
        let breaker = Breaker::new();
        breaker.permit("a").await.report(&down(), 1.0);
        let mut turns = Vec::new();
        for _ in 0..4 {
            let probe = tokio::select! {
                biased;
                probe = breaker.permit("a") => { turns.push("a"); probe }
                probe = breaker.permit("b") => { turns.push("b"); probe }
            };
            probe.report(&down(), 1.0);
        }
        assert_eq!(turns, ["a", "b", "a", "b"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_failure_from_before_the_outage_does_not_count_again() {
        let breaker = Breaker::new();
        let (first, late) = (breaker.permit("a").await, breaker.permit("a").await);
        assert_eq!(first.report(&down(), 1.0), Change::Opened);
        assert_eq!(late.report(&down(), 1.0), Change::None);
        let began = Instant::now();
        assert!(breaker.permit("a").await.is_probe());
        assert_eq!(began.elapsed().as_millis(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn retry_after_delays_the_next_probe_until_a_later_retry() {
        let breaker = Breaker::new();
        let throttled = SinkHealth::Down {
            error: "429".into(),
            kind: Some(ErrorKind::Load),
            retry_after: Some(Duration::from_secs(30)),
        };
        let (claimed_at, second) = (OffsetDateTime::UNIX_EPOCH, Duration::from_secs(1));
        for (retried_at, expected) in [(claimed_at + second, 0), (claimed_at - second, 30)] {
            breaker.permit("a").await.with_claim(claimed_at).report(&throttled, 0.5);
            let began = Instant::now();
            let (probe, ()) = tokio::join!(breaker.permit("a"), async { breaker.end_pause(retried_at) });
            assert!(probe.is_probe());
            assert_eq!(began.elapsed().as_secs(), expected);
        }
        breaker.permit("a").await.with_claim(claimed_at).report(&down(), 0.5);
        assert!(breaker.pause().is_none(), "other outages must not cause reads of the audit log");
    }
}
