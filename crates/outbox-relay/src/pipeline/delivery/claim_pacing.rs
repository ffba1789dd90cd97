//! Computes the delay before the next claim when the last one returned few or no events.

use std::time::Duration;

use tokio::time::Instant;

/// The minimum delay between two empty claims.
pub(super) const SHORTEST: Duration = Duration::from_millis(1);

/// The poll interval of an idle queue. This is a fallback, because the store wakes the queue when events
/// arrive.
pub(super) const IDLE: Duration = Duration::from_secs(1);

/// The backoff range used while all remaining keys are in flight. Frequent polling would compete with other
/// relays for the queue lock.
const FIRST_HELD: Duration = Duration::from_millis(25);
const LONGEST_HELD: Duration = Duration::from_millis(250);

/// The maximum backoff while another relay holds the queue lock.
const LONGEST_BUSY: Duration = Duration::from_millis(20);

pub(super) const PAUSED: Duration = Duration::from_millis(500);

/// How long to let events accumulate while they arrive in a steady trickle. Many tiny claims would take
/// database CPU time away from producers.
const GATHER: Duration = Duration::from_millis(5);

/// The backoff state of one queue's claim loop.
#[derive(Debug)]
pub(super) struct Idle {
    busy: Duration,
    held: Duration,
    /// The start time of the last claim that returned events.
    rows_at: Option<Instant>,
}

impl Idle {
    pub(super) fn new() -> Self {
        Self { busy: SHORTEST, held: FIRST_HELD, rows_at: None }
    }

    /// Records a non-empty claim, and returns how long after `began` the next claim should start.
    ///
    /// `is_small` means that the claim emptied the queue with less than half a batch. Only a small claim that
    /// closely follows another claim causes a delay.
    pub(super) fn found(&mut self, began: Instant, few: bool) -> Duration {
        (self.busy, self.held) = (SHORTEST, FIRST_HELD);
        let before = self.rows_at.replace(began);
        let trickle = before.is_some_and(|before| began.duration_since(before) < GATHER * 2);
        if few && trickle { GATHER } else { Duration::ZERO }
    }

    /// Returns the delay after an empty claim. It ends no later than when the next event is due.
    pub(super) fn empty(&mut self, next_due: Option<Duration>) -> Duration {
        self.busy = SHORTEST;
        next_due.map_or(IDLE, |due| due.clamp(SHORTEST, IDLE))
    }

    /// Returns the delay after finding the queue locked. Jitter keeps two relays from colliding repeatedly.
    pub(super) fn busy(&mut self) -> Duration {
        let pause = self.busy;
        self.busy = (self.busy * 2).min(LONGEST_BUSY);
        SHORTEST.max(pause.mul_f64(rand::random_range(0.5..1.5)))
    }

    /// Returns the delay after finding all remaining keys in flight. It grows until a claim returns events.
    pub(super) fn held(&mut self) -> Duration {
        let pause = self.held;
        self.held = (self.held * 3 / 2).min(LONGEST_HELD);
        pause.mul_f64(rand::random_range(0.5..1.5))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_queue_is_left_to_its_store_until_a_row_is_due() {
        let mut idle = Idle::new();
        assert_eq!(idle.empty(None), IDLE);
        assert_eq!(idle.empty(Some(Duration::from_millis(7))).as_millis(), 7);
        assert_eq!(idle.empty(Some(Duration::ZERO)), SHORTEST);
        assert_eq!(idle.empty(Some(IDLE * 2)), IDLE);
    }

    #[test]
    fn rows_that_trickle_in_are_gathered() {
        let (mut idle, begun) = (Idle::new(), Instant::now());
        let at = |millis| begun + Duration::from_millis(millis);
        assert_eq!(idle.found(at(0), true), Duration::ZERO, "the first claim causes no delay");
        assert_eq!(idle.found(at(3), true), GATHER);
        assert_eq!(idle.found(at(8), false), Duration::ZERO, "a large claim causes no delay");
        assert_eq!(idle.found(at(13), true), GATHER);
        assert_eq!(idle.found(at(40), true), Duration::ZERO, "no delay after an idle period");
    }

    #[test]
    fn what_is_in_flight_is_looked_at_ever_more_rarely() {
        let mut idle = Idle::new();
        assert!(idle.held() < FIRST_HELD * 2);
        for _ in 0..10 {
            idle.held();
        }
        assert!(idle.held() >= LONGEST_HELD / 2);
        idle.found(Instant::now(), false);
        assert!(idle.held() < FIRST_HELD * 2, "a non-empty claim resets the backoff");
    }

    #[test]
    fn no_pause_is_a_busy_loop() {
        let mut idle = Idle::new();
        assert!((0..1000).all(|_| idle.busy() >= SHORTEST && idle.busy() <= LONGEST_BUSY * 2));
    }
}
