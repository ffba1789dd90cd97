//! Per-destination circuit breakers. Events for an unavailable destination or partition are postponed. A few
//! are sent periodically as probes, to detect when the destination recovers.

use std::collections::HashMap;
use std::time::Duration;

use outbox_sinks::Scope;
use tokio::time::Instant;

use crate::settings::Backoff;

/// The maximum time between probes, so that a recovered destination is noticed soon.
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(60);

/// The minimum time to postpone an event while its destination is being probed. The longer the probe has been
/// running, the longer the event is postponed.
pub(crate) const PROBE_WAIT_DELAY: Duration = Duration::from_secs(1);

/// The maximum number of open breakers. Any further destinations are treated as available.
const MAX_OPEN_BREAKERS: usize = 10_000;

/// The open breakers of one sink. An available destination has no entry.
#[derive(Debug, Default)]
pub(crate) struct DestinationBreakers(HashMap<(Scope, String), OpenBreaker>);

#[derive(Debug)]
struct OpenBreaker {
    until: Instant,
    wait: Duration,
    error: String,
    /// The start time and deadline of the probe that is in flight, if any.
    probe: Option<(Instant, Instant)>,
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
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn availability(&self, scope: Scope, destination: &str) -> Availability {
        let find = |scope| self.0.get(&(scope, destination.to_owned()));
        let Some(breaker) = find(scope).or_else(|| find(Scope::Destination)) else {
            return Availability::Available;
        };
        let now = Instant::now();
        let after = match breaker.probe {
            Some((since, until)) if until > now => (now - since).max(PROBE_WAIT_DELAY).min(until - now),
            _ => breaker.until.saturating_duration_since(now),
        };
        match after {
            Duration::ZERO => Availability::ProbeDue { error: breaker.error.clone() },
            after => Availability::Unavailable { after, error: breaker.error.clone() },
        }
    }

    /// Records that a probe is in flight. Nothing else is sent to the destination until the probe ends or the
    /// deadline `until` passes. This applies even if the destination has not failed before.
    pub(crate) fn begin_probe(&mut self, scope: Scope, destination: &str, until: Instant) {
        if self.0.len() < MAX_OPEN_BREAKERS {
            let now = Instant::now();
            let breaker = self.0.entry((scope, destination.to_owned())).or_insert_with(|| OpenBreaker {
                until: now,
                wait: Duration::ZERO,
                error: "no answer yet from this destination, although others are responding".to_owned(),
                probe: None,
            });
            let since = breaker.probe.filter(|(_, until)| *until > now).map_or(now, |(since, _)| since);
            breaker.probe = Some((since, until));
        }
    }

    /// Records that the probe has ended. The caller must record the success or failure separately.
    pub(crate) fn end_probe(&mut self, scope: Scope, destination: &str) {
        for scope in [scope, Scope::Destination] {
            if let Some(breaker) = self.0.get_mut(&(scope, destination.to_owned())) {
                breaker.probe = None;
            }
        }
    }

    /// Opens the breaker and returns the time until the next probe. That time starts at `backoff.initial` and
    /// doubles after each failed probe.
    pub(crate) fn record_failure(
        &mut self,
        scope: Scope,
        destination: &str,
        backoff: &Backoff,
        error: &str,
    ) -> Duration {
        let now = Instant::now();
        // Probe at least once per `backoff.max`, because rejected events are postponed only slightly longer
        // than `backoff.max`. With a longer interval, they would be due again for every probe, and other
        // events might never be tried.
        let longest = MAX_PROBE_INTERVAL.min(backoff.max);
        if self.0.len() >= MAX_OPEN_BREAKERS {
            self.0.retain(|_, breaker| breaker.until > now);
            if self.0.len() >= MAX_OPEN_BREAKERS {
                return backoff.initial.min(longest);
            }
        }
        let breaker = self.0.entry((scope, destination.to_owned())).or_insert(OpenBreaker {
            until: now,
            wait: Duration::ZERO,
            error: String::new(),
            probe: None,
        });
        // Several failures in one batch extend the backoff only once.
        if breaker.until <= now {
            breaker.wait = (breaker.wait * 2).max(backoff.initial).min(longest);
            breaker.until = now + breaker.wait;
            error.clone_into(&mut breaker.error);
        }
        breaker.until - now
    }

    /// Closes the breaker. Returns `true` if a failure had opened it.
    pub(crate) fn record_success(&mut self, scope: Scope, destination: &str) -> bool {
        let was_open = |scope| {
            let breaker = self.0.remove(&(scope, destination.to_owned()));
            breaker.is_some_and(|breaker| !breaker.wait.is_zero())
        };
        [scope, Scope::Destination].map(was_open).contains(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_destination_is_probed_with_backoff_until_it_recovers() {
        let mut breakers = DestinationBreakers::default();
        let scope = Scope::Destination;
        assert_eq!(breakers.availability(scope, "a"), Availability::Available);
        let seconds = Duration::from_secs;
        for (max, expected) in [(seconds(3600), [10, 20, 40, 60, 60]), (seconds(15), [10, 15, 15, 15, 15])] {
            let backoff = Backoff { initial: seconds(10), max, ..Backoff::default() };
            let mut waits = Vec::new();
            for _ in 0..5 {
                let wait = breakers.record_failure(scope, "a", &backoff, "missing");
                assert_eq!(
                    breakers.record_failure(scope, "a", &backoff, "missing"),
                    wait,
                    "a second failure in the batch must not extend the backoff"
                );
                let error = "missing".to_owned();
                assert_eq!(
                    breakers.availability(scope, "a"),
                    Availability::Unavailable { after: wait, error: error.clone() }
                );
                assert_eq!(breakers.availability(scope, "b"), Availability::Available);
                tokio::time::advance(wait).await;
                assert_eq!(
                    breakers.availability(scope, "a"),
                    Availability::ProbeDue { error },
                    "the last error must be kept"
                );
                waits.push(wait.as_secs());
            }
            assert_eq!(waits, expected);
            assert!(breakers.record_success(scope, "a") && !breakers.record_success(scope, "a"));
            assert_eq!(
                breakers.availability(scope, "a"),
                Availability::Available,
                "a success resets the breaker"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_one_probe_is_in_flight() {
        let mut breakers = DestinationBreakers::default();
        let scope = Scope::Destination;
        breakers.begin_probe(scope, "a", Instant::now() + Duration::from_secs(20));
        let mut delays = Vec::new();
        while let Availability::Unavailable { after, .. } = breakers.availability(scope, "a") {
            delays.push(after.as_secs());
            tokio::time::advance(after).await;
        }
        assert_eq!(delays, [1, 1, 2, 4, 8, 4]);
        assert!(
            matches!(breakers.availability(scope, "a"), Availability::ProbeDue { .. }),
            "the probe expired without a result"
        );
        breakers.begin_probe(scope, "a", Instant::now() + Duration::from_secs(20));
        breakers.end_probe(scope, "a");
        let availability = breakers.availability(scope, "a");
        assert!(
            matches!(availability, Availability::ProbeDue { .. }),
            "a finished probe must not block until its deadline"
        );
    }
}
