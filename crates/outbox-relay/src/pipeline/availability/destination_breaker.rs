//! Per-destination circuit breakers. Events for an unavailable destination or partition are postponed. A few
//! are sent periodically as probes, to detect when the destination recovers.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::Duration;

use outbox_sinks::classify::Failure;
use outbox_sinks::{ErrorKind, Scope};
use time::OffsetDateTime;
use tokio::time::Instant;

use super::breaker::{MAX_RETRY_AFTER, Pause};
use crate::settings::Backoff;

/// The number of different keys that must fail in a row to open a breaker. One event can be rejected for reasons
/// of its own, such as a 404 for an unknown customer.
const KEYS_TO_OPEN: usize = 3;

/// The maximum time until the first probe after an error that is usually transient, such as a timeout.
const MAX_FIRST_TRANSIENT_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum time between probes, so that a recovered destination is noticed soon.
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(60);

/// The minimum time to postpone an event while its destination is being probed. The longer the probe has been
/// running, the longer the event is postponed.
pub(crate) const PROBE_WAIT_DELAY: Duration = Duration::from_secs(1);

/// The maximum number of failing destinations to track. Any further destinations are treated as available.
const MAX_TRACKED_DESTINATIONS: usize = 10_000;

/// The breakers of one sink. A destination has an entry only if it has failed since its last success.
#[derive(Debug, Default)]
pub(crate) struct DestinationBreakers {
    open: HashMap<(Scope, String), OpenBreaker>,
    /// The hashes of the keys that have failed at each destination whose breaker is still closed.
    failed_keys: HashMap<(Scope, String), Vec<u64>>,
}

#[derive(Debug)]
struct OpenBreaker {
    opened_at: Instant,
    until: Instant,
    wait: Duration,
    error: String,
    /// The start time and deadline of the probe that is in flight, if any.
    probe: Option<(Instant, Instant)>,
    /// Events are postponed for at least as long as the breaker has been open, up to this time. It is zero unless
    /// requests time out. Such probes take long, and the backlog would be rewritten several times during each.
    timeout_delay: Duration,
    /// The start of the [`Pause`], if the destination has requested one.
    paused_since: Option<OffsetDateTime>,
}

impl OpenBreaker {
    fn pause(&self) -> Option<Pause> {
        Pause::current(self.paused_since, self.until)
    }
}

/// Whether messages may be sent to a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Availability {
    Available,
    /// Only a probe may be sent. All other events are postponed, and `error` is recorded as the reason.
    ProbeDue {
        error: String,
    },
    /// Nothing may be sent until `after` has elapsed.
    Unavailable {
        after: Duration,
        error: String,
    },
}

impl DestinationBreakers {
    /// Returns whether no breaker is open.
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(crate) fn availability(&self, scope: Scope, destination: &str) -> Availability {
        let Some(breaker) = self.open_key(scope, destination).map(|key| &self.open[&key]) else {
            return Availability::Available;
        };
        let now = Instant::now();
        let after = match breaker.probe {
            Some((since, until)) if until > now => (now - since).max(PROBE_WAIT_DELAY).min(until - now),
            _ => breaker.until.saturating_duration_since(now),
        };
        match after {
            Duration::ZERO => Availability::ProbeDue { error: breaker.error.clone() },
            after => Availability::Unavailable {
                after: after.max((now - breaker.opened_at).min(breaker.timeout_delay)),
                error: breaker.error.clone(),
            },
        }
    }

    pub(crate) fn is_paused(&self, scope: Scope, destination: &str) -> bool {
        self.open_key(scope, destination).is_some_and(|key| self.open[&key].pause().is_some())
    }

    pub(super) fn pauses(&self) -> impl Iterator<Item = Pause> {
        self.open.values().filter_map(OpenBreaker::pause)
    }

    /// Makes the next probe due for each destination that was already paused at `retried_at`.
    pub(super) fn end_pauses(&mut self, retried_at: OffsetDateTime) {
        for breaker in self.open.values_mut() {
            if breaker.pause().is_some_and(|pause| pause.since <= retried_at) {
                breaker.until = Instant::now();
            }
        }
    }

    /// Finds the open breaker of a partition, or else that of its destination.
    fn open_key(&self, scope: Scope, destination: &str) -> Option<(Scope, String)> {
        let mut keys = [scope, Scope::Destination].into_iter().map(|scope| (scope, destination.to_owned()));
        keys.find(|key| self.open.contains_key(key))
    }

    /// Records that a probe is in flight. Nothing else is sent to the destination until the probe ends or the
    /// deadline `until` passes.
    pub(crate) fn begin_probe(&mut self, scope: Scope, destination: &str, until: Instant) {
        self.set_probe(scope, destination, Some((Instant::now(), until)));
    }

    /// Records that the probe has ended. The caller must record the success or failure separately.
    pub(crate) fn end_probe(&mut self, scope: Scope, destination: &str) {
        self.set_probe(scope, destination, None);
    }

    fn set_probe(&mut self, scope: Scope, destination: &str, probe: Option<(Instant, Instant)>) {
        if let Some(breaker) = self.open_key(scope, destination).and_then(|key| self.open.get_mut(&key)) {
            breaker.probe = probe;
        }
    }

    /// Records that an event with the ordering key `key` has failed. Returns the time until the next probe, or
    /// `None` if too few keys have failed to open the breaker.
    pub(crate) fn record_failure(
        &mut self,
        scope: Scope,
        destination: &str,
        key: (&str, &str),
        failure: &Failure,
        backoff: &Backoff,
        claimed_at: OffsetDateTime,
    ) -> Option<Duration> {
        if self.open_key(scope, destination).is_none() {
            if self.failed_keys.len() >= MAX_TRACKED_DESTINATIONS {
                self.failed_keys.clear();
            }
            let key = self.failed_keys.hasher().hash_one(key);
            let keys = self.failed_keys.entry((scope, destination.to_owned())).or_default();
            keys.extend((keys.len() < KEYS_TO_OPEN && !keys.contains(&key)).then_some(key));
            if keys.len() < KEYS_TO_OPEN {
                return None;
            }
        }
        Some(self.open(scope, destination, failure, backoff, claimed_at))
    }

    /// Opens the breaker and returns the time until the next probe. That time doubles after each failed probe, and
    /// is at least the delay that the sink requested.
    pub(crate) fn open(
        &mut self,
        scope: Scope,
        destination: &str,
        failure: &Failure,
        backoff: &Backoff,
        claimed_at: OffsetDateTime,
    ) -> Duration {
        let now = Instant::now();
        // Probe at least once per `backoff.max`, because rejected events are postponed only slightly longer
        // than `backoff.max`. With a longer interval, they would be due again for every probe, and other
        // events might never be tried.
        let longest = MAX_PROBE_INTERVAL.min(backoff.max);
        let first = match failure.kind {
            Some(ErrorKind::Place) => backoff.initial,
            _ => backoff.initial.min(MAX_FIRST_TRANSIENT_INTERVAL),
        };
        if self.open.len() >= MAX_TRACKED_DESTINATIONS {
            self.open.retain(|_, breaker| breaker.until > now);
            if self.open.len() >= MAX_TRACKED_DESTINATIONS {
                return first.min(longest);
            }
        }
        let closed = OpenBreaker {
            opened_at: now,
            until: now,
            wait: Duration::ZERO,
            error: String::new(),
            probe: None,
            timeout_delay: Duration::ZERO,
            paused_since: None,
        };
        let breaker = self.open.entry((scope, destination.to_owned())).or_insert(closed);
        breaker.timeout_delay = if failure.kind.is_none() { longest } else { Duration::ZERO };
        // Several failures in one batch extend the backoff only once.
        if breaker.until <= now {
            breaker.wait = (breaker.wait * 2).max(first).min(longest);
            breaker.until = now + breaker.wait;
            breaker.paused_since = None;
            failure.error.clone_into(&mut breaker.error);
        }
        let requested = failure.retry_after.unwrap_or_default().min(backoff.max).min(MAX_RETRY_AFTER);
        breaker.until = breaker.until.max(now + requested);
        breaker.paused_since = breaker.paused_since.max(failure.retry_after.map(|_| claimed_at));
        breaker.until - now
    }

    /// Closes the breaker, unless it opened after the accepted message was `sent`. Returns whether it was closed.
    pub(crate) fn record_success(&mut self, scope: Scope, destination: &str, sent: Instant) -> bool {
        if self.open.is_empty() && self.failed_keys.is_empty() {
            return false;
        }
        let was_open = |scope| {
            let key = (scope, destination.to_owned());
            self.failed_keys.remove(&key);
            self.open.get(&key).is_some_and(|breaker| breaker.opened_at <= sent)
                && self.open.remove(&key).is_some()
        };
        [scope, Scope::Destination].map(was_open).contains(&true)
    }
}

#[cfg(test)]
mod tests {
    use outbox_sinks::classify::FailureClass;

    use super::*;

    const SCOPE: Scope = Scope::Destination;
    const CLAIMED_AT: OffsetDateTime = OffsetDateTime::UNIX_EPOCH;

    fn failure(kind: ErrorKind) -> Failure {
        let mut failure = Failure::new(FailureClass::Place, "missing");
        failure.kind = Some(kind);
        failure
    }

    #[tokio::test(start_paused = true)]
    async fn a_destination_is_probed_with_backoff_until_it_recovers() {
        let mut breakers = DestinationBreakers::default();
        let seconds = Duration::from_secs;
        for (kind, max, expected) in [
            (ErrorKind::Place, seconds(3600), [10, 20, 40, 60, 60]),
            (ErrorKind::Place, seconds(15), [10, 15, 15, 15, 15]),
            (ErrorKind::Load, seconds(3600), [1, 2, 4, 8, 16]),
        ] {
            let backoff = Backoff { initial: seconds(10), max, ..Backoff::default() };
            let (mut waits, before) = (Vec::new(), Instant::now());
            tokio::time::advance(seconds(1)).await;
            for _ in 0..5 {
                let wait = breakers.open(SCOPE, "a", &failure(kind), &backoff, CLAIMED_AT);
                assert_eq!(
                    breakers.open(SCOPE, "a", &failure(kind), &backoff, CLAIMED_AT),
                    wait,
                    "a second failure in the batch must not extend the backoff"
                );
                let error = "missing".to_owned();
                assert_eq!(
                    breakers.availability(SCOPE, "a"),
                    Availability::Unavailable { after: wait, error: error.clone() }
                );
                assert_eq!(breakers.availability(SCOPE, "b"), Availability::Available);
                tokio::time::advance(wait).await;
                assert_eq!(breakers.availability(SCOPE, "a"), Availability::ProbeDue { error });
                waits.push(wait.as_secs());
            }
            assert_eq!(waits, expected);
            let closes = [before, Instant::now(), Instant::now()]
                .map(|sent| breakers.record_success(SCOPE, "a", sent));
            assert_eq!(closes, [false, true, false]);
            assert_eq!(breakers.availability(SCOPE, "a"), Availability::Available);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_breaker_opens_only_after_three_keys_fail_in_a_row() {
        let mut breakers = DestinationBreakers::default();
        let opens = |breakers: &mut DestinationBreakers, key| {
            breakers
                .record_failure(
                    SCOPE,
                    "a",
                    ("Order", key),
                    &failure(ErrorKind::Place),
                    &Backoff::default(),
                    CLAIMED_AT,
                )
                .is_some()
        };
        assert_eq!(["1", "1", "2", "2"].map(|key| opens(&mut breakers, key)), [false; 4]);
        assert!(!breakers.record_success(SCOPE, "a", Instant::now()));
        assert_eq!(["3", "4", "5", "3"].map(|key| opens(&mut breakers, key)), [false, false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_requested_delay_postpones_the_probe() {
        let (mut breakers, mut throttled) = (DestinationBreakers::default(), failure(ErrorKind::Load));
        for (requested, expected) in [(600, 600), (5, 600), (u64::MAX, 3600)] {
            throttled.retry_after = Some(Duration::from_secs(requested));
            assert_eq!(
                breakers.open(SCOPE, "a", &throttled, &Backoff::default(), CLAIMED_AT).as_secs(),
                expected
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn after_timeouts_events_are_postponed_for_as_long_as_the_outage_has_lasted() {
        let mut breakers = DestinationBreakers::default();
        breakers.open(
            SCOPE,
            "a",
            &Failure::new(FailureClass::Place, "no response"),
            &Backoff::default(),
            CLAIMED_AT,
        );
        let mut delays = Vec::new();
        for _ in 0..9 {
            breakers.begin_probe(SCOPE, "a", Instant::now() + Duration::from_secs(20));
            if let Availability::Unavailable { after, .. } = breakers.availability(SCOPE, "a") {
                delays.push(after.as_secs());
                tokio::time::advance(after).await;
            }
        }
        assert_eq!(delays, [1, 1, 2, 4, 8, 16, 32, 60, 60]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_one_probe_is_in_flight() {
        let mut breakers = DestinationBreakers::default();
        let wait = breakers.open(SCOPE, "a", &failure(ErrorKind::Place), &Backoff::default(), CLAIMED_AT);
        tokio::time::advance(wait).await;
        breakers.begin_probe(SCOPE, "a", Instant::now() + Duration::from_secs(20));
        let mut delays = Vec::new();
        while let Availability::Unavailable { after, .. } = breakers.availability(SCOPE, "a") {
            delays.push(after.as_secs());
            tokio::time::advance(after).await;
        }
        assert_eq!(delays, [1, 1, 2, 4, 8, 4]);
        breakers.begin_probe(SCOPE, "a", Instant::now() + Duration::from_secs(20));
        breakers.end_probe(SCOPE, "a");
        assert!(
            matches!(breakers.availability(SCOPE, "a"), Availability::ProbeDue { .. }),
            "a finished probe must not block until its deadline"
        );
    }
}
