//! Per-destination circuit breakers. Events for an unavailable destination or partition are snoozed, except
//! for periodic probes.

use std::collections::HashMap;
use std::time::Duration;

use outbox_sinks::Scope;
use tokio::time::Instant;

use crate::settings::Backoff;

/// The maximum time between probes, so that a recovered destination is noticed soon.
const LONGEST: Duration = Duration::from_secs(60);

/// The minimum snooze for an event that is waiting for the result of a probe. The snooze grows with the time
/// that the probe has been in flight.
pub(crate) const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The maximum number of open breakers. Any further destinations are treated as available.
const MOST: usize = 10_000;

/// The open breakers of one sink. An available destination has no entry.
#[derive(Debug, Default)]
pub(crate) struct Closures(HashMap<(Scope, String), Closure>);

#[derive(Debug)]
struct Closure {
    until: Instant,
    wait: Duration,
    error: String,
    /// The start time and deadline of the probe that is in flight, if any.
    asked: Option<(Instant, Instant)>,
}

/// Whether messages may be sent to a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Open,
    /// Only a probe may be sent. All other events are snoozed with `error`.
    Ask {
        error: String,
    },
    /// Nothing may be sent until `after` has elapsed.
    Closed {
        after: Duration,
        error: String,
    },
}

impl Closures {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn access(&self, place: Scope, destination: &str) -> Access {
        let closed = |place| self.0.get(&(place, destination.to_owned()));
        let Some(closure) = closed(place).or_else(|| closed(Scope::Destination)) else { return Access::Open };
        let now = Instant::now();
        let after = match closure.asked {
            Some((since, until)) if until > now => (now - since).max(ASK_AGAIN).min(until - now),
            _ => closure.until.saturating_duration_since(now),
        };
        match after {
            Duration::ZERO => Access::Ask { error: closure.error.clone() },
            after => Access::Closed { after, error: closure.error.clone() },
        }
    }

    /// Records that a probe is in flight, which blocks other sends until it ends or `until` is reached. This
    /// also applies to a destination that has been available so far.
    pub(crate) fn ask(&mut self, place: Scope, destination: &str, until: Instant) {
        if self.0.len() < MOST {
            let now = Instant::now();
            let closure = self.0.entry((place, destination.to_owned())).or_insert_with(|| Closure {
                until: now,
                wait: Duration::ZERO,
                error: "no answer yet from this destination, although others are responding".to_owned(),
                asked: None,
            });
            let since = closure.asked.filter(|(_, until)| *until > now).map_or(now, |(since, _)| since);
            closure.asked = Some((since, until));
        }
    }

    /// Records that the probe has ended. The caller reports its result separately.
    pub(crate) fn answered(&mut self, place: Scope, destination: &str) {
        for place in [place, Scope::Destination] {
            if let Some(closure) = self.0.get_mut(&(place, destination.to_owned())) {
                closure.asked = None;
            }
        }
    }

    /// Opens the breaker and returns the time until the next probe. That time starts at `backoff.initial` and
    /// doubles after each failed probe.
    pub(crate) fn close(
        &mut self,
        place: Scope,
        destination: &str,
        backoff: &Backoff,
        error: &str,
    ) -> Duration {
        let now = Instant::now();
        // A rejected event is snoozed for little more than `backoff.max`. With a longer interval, it would be
        // due again in time for every probe, and other events might never be chosen.
        let longest = LONGEST.min(backoff.max);
        if self.0.len() >= MOST {
            self.0.retain(|_, closure| closure.until > now);
            if self.0.len() >= MOST {
                return backoff.initial.min(longest);
            }
        }
        let closure = self.0.entry((place, destination.to_owned())).or_insert(Closure {
            until: now,
            wait: Duration::ZERO,
            error: String::new(),
            asked: None,
        });
        // Several failures in one batch extend the backoff only once.
        if closure.until <= now {
            closure.wait = (closure.wait * 2).max(backoff.initial).min(longest);
            closure.until = now + closure.wait;
            error.clone_into(&mut closure.error);
        }
        closure.until - now
    }

    /// Closes the breaker. Returns `true` if a failure had opened it.
    pub(crate) fn open(&mut self, place: Scope, destination: &str) -> bool {
        let was_closed = |place| {
            let closure = self.0.remove(&(place, destination.to_owned()));
            closure.is_some_and(|closure| !closure.wait.is_zero())
        };
        [place, Scope::Destination].map(was_closed).contains(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_place_is_asked_ever_more_rarely_until_it_takes_something() {
        let mut closures = Closures::default();
        let place = Scope::Destination;
        assert_eq!(closures.access(place, "a"), Access::Open);
        let seconds = Duration::from_secs;
        for (max, expected) in [(seconds(3600), [10, 20, 40, 60, 60]), (seconds(15), [10, 15, 15, 15, 15])] {
            let backoff = Backoff { initial: seconds(10), max, ..Backoff::default() };
            let mut waits = Vec::new();
            for _ in 0..5 {
                let wait = closures.close(place, "a", &backoff, "missing");
                assert_eq!(
                    closures.close(place, "a", &backoff, "missing"),
                    wait,
                    "a second failure in the batch must not extend the backoff"
                );
                let error = "missing".to_owned();
                assert_eq!(closures.access(place, "a"), Access::Closed { after: wait, error: error.clone() });
                assert_eq!(closures.access(place, "b"), Access::Open);
                tokio::time::advance(wait).await;
                assert_eq!(closures.access(place, "a"), Access::Ask { error }, "the reason is still known");
                waits.push(wait.as_secs());
            }
            assert_eq!(waits, expected);
            assert!(closures.open(place, "a") && !closures.open(place, "a"));
            assert_eq!(closures.access(place, "a"), Access::Open, "a success resets the breaker");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_asks_at_a_time() {
        let mut closures = Closures::default();
        let place = Scope::Destination;
        closures.ask(place, "a", Instant::now() + Duration::from_secs(20));
        let mut looks = Vec::new();
        while let Access::Closed { after, .. } = closures.access(place, "a") {
            looks.push(after.as_secs());
            tokio::time::advance(after).await;
        }
        assert_eq!(looks, [1, 1, 2, 4, 8, 4]);
        assert!(
            matches!(closures.access(place, "a"), Access::Ask { .. }),
            "the probe expired without a result"
        );
        closures.ask(place, "a", Instant::now() + Duration::from_secs(20));
        closures.answered(place, "a");
        let access = closures.access(place, "a");
        assert!(matches!(access, Access::Ask { .. }), "a finished probe must not block until its deadline");
    }
}
