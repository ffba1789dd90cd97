//! Computes the delay before the next claim when the last one returned no events.

use std::time::Duration;

/// The minimum delay after a claim that returned no events.
pub const MIN_DELAY: Duration = Duration::from_millis(1);

/// The poll interval of an idle queue. Polling is only a fallback, because the store notifies the claim loop
/// when events arrive.
pub const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The range of delays between claims when every pending event is waiting for an in-flight event with the
/// same key. Polling more often would compete with other relays for the queue lock.
const MIN_IN_FLIGHT_DELAY: Duration = Duration::from_millis(25);
const MAX_IN_FLIGHT_DELAY: Duration = Duration::from_millis(250);

/// The maximum backoff while another transaction holds the queue lock.
const MAX_BUSY_DELAY: Duration = Duration::from_millis(20);

/// The poll interval of a paused queue.
pub const PAUSED_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The longest time for which a relay leaves a queue to another one. With jitter, it is still below a second.
const MAX_CONTENTION_DELAY: Duration = Duration::from_millis(500);

/// Contention multiplies the delay by this factor, and a claim from a backlog halves it. The delay therefore
/// grows only if more than a third of the claims meet another relay's, in which case the database is the
/// bottleneck. It stays short if the relays mostly wait for a slow sink.
const CONTENTION_GROWTH_FACTOR: u32 = 4;

/// The backoff state of one queue's claim loop.
#[derive(Debug)]
pub struct ClaimPacing {
    busy: Duration,
    in_flight: Duration,
    contention: Duration,
}

impl Default for ClaimPacing {
    fn default() -> Self {
        Self { busy: MIN_DELAY, in_flight: MIN_IN_FLIGHT_DELAY, contention: MIN_DELAY }
    }
}

impl ClaimPacing {
    /// Records a claim that has returned rows, and whether it has left others.
    pub fn record_rows(&mut self, has_backlog: bool) {
        (self.busy, self.in_flight) = (MIN_DELAY, MIN_IN_FLIGHT_DELAY);
        if has_backlog {
            self.contention = (self.contention / 2).max(MIN_DELAY);
        }
    }

    /// Returns the delay after finding that another relay is claiming from the queue.
    pub fn after_contention(&mut self) -> Duration {
        let pause = self.contention;
        self.contention = (self.contention * CONTENTION_GROWTH_FACTOR).min(MAX_CONTENTION_DELAY);
        pause.mul_f64(rand::random_range(0.5..1.5))
    }

    /// Returns the delay after an empty claim. The delay is shortened if an event becomes due sooner.
    pub fn after_empty(&mut self, next_due: Option<Duration>) -> Duration {
        self.busy = MIN_DELAY;
        next_due.map_or(IDLE_POLL_INTERVAL, |due| due.clamp(MIN_DELAY, IDLE_POLL_INTERVAL))
    }

    /// Returns the delay after finding the queue locked. Jitter keeps two relays from colliding repeatedly.
    pub fn after_busy(&mut self) -> Duration {
        let pause = self.busy;
        self.busy = (self.busy * 2).min(MAX_BUSY_DELAY);
        MIN_DELAY.max(pause.mul_f64(rand::random_range(0.5..1.5)))
    }

    /// Returns the delay to use when every pending event is waiting for an in-flight event with the same key.
    /// The delay grows with each call until a claim returns events.
    pub fn after_in_flight(&mut self) -> Duration {
        let pause = self.in_flight;
        self.in_flight = (self.in_flight * 3 / 2).min(MAX_IN_FLIGHT_DELAY);
        pause.mul_f64(rand::random_range(0.5..1.5))
    }

    /// Returns the delay after the queue's limits have prevented a claim. `wait` is the time until the rate limit allows
    /// more, or zero if a slot has to become free. The delay stays short, because the limits may be raised.
    pub fn after_limit(&mut self, wait: Duration) -> Duration {
        if wait.is_zero() { self.after_in_flight() } else { wait.min(IDLE_POLL_INTERVAL) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_queue_polls_slowly_unless_an_event_is_due_sooner() {
        let mut pacing = ClaimPacing::default();
        assert_eq!(pacing.after_empty(None), IDLE_POLL_INTERVAL);
        assert_eq!(pacing.after_empty(Some(Duration::from_millis(7))).as_millis(), 7);
        assert_eq!(pacing.after_empty(Some(Duration::ZERO)), MIN_DELAY);
        assert_eq!(pacing.after_empty(Some(IDLE_POLL_INTERVAL * 2)), IDLE_POLL_INTERVAL);
    }

    #[test]
    fn a_relay_leaves_a_backlog_to_another_only_if_their_claims_often_meet() {
        let delay_with = |claims_per_contention| {
            let mut pacing = ClaimPacing::default();
            for _ in 0..20 {
                (0..claims_per_contention).for_each(|_| pacing.record_rows(true));
                assert!(pacing.after_contention() < Duration::from_secs(1));
            }
            pacing.after_contention()
        };
        assert!(delay_with(1) >= MAX_CONTENTION_DELAY / 2);
        assert!(delay_with(2) < MAX_BUSY_DELAY);
    }

    #[test]
    fn polling_backs_off_while_all_keys_are_in_flight() {
        let mut pacing = ClaimPacing::default();
        assert!(pacing.after_in_flight() < MIN_IN_FLIGHT_DELAY * 2);
        for _ in 0..10 {
            pacing.after_in_flight();
        }
        assert!(pacing.after_in_flight() >= MAX_IN_FLIGHT_DELAY / 2);
        pacing.record_rows(false);
        assert!(pacing.after_in_flight() < MIN_IN_FLIGHT_DELAY * 2, "a non-empty claim resets the backoff");
    }

    #[test]
    fn the_delay_for_a_locked_queue_stays_within_bounds() {
        let mut pacing = ClaimPacing::default();
        assert!(
            (0..1000).all(|_| pacing.after_busy() >= MIN_DELAY && pacing.after_busy() <= MAX_BUSY_DELAY * 2)
        );
    }
}
