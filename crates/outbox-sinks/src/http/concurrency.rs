//! Adapts the number of concurrent requests to the receiver's capacity.
//!
//! Each overload response, such as 429 or 503, lowers the limit by one. Successes raise it again gradually.

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::classify::MANY;

/// The number of successful requests per slot before the limit is raised above the estimated capacity.
const PATIENCE: usize = 4;

/// Limits the requests in flight to one receiver, across all batches.
#[derive(Debug)]
pub(super) struct Pace {
    /// The configured `concurrency`, which the limit never exceeds.
    most: usize,
    /// Grants slots in FIFO order, so that a busy queue cannot starve the others.
    places: Semaphore,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The current limit on requests in flight.
    limit: usize,
    /// The number of permits above the limit. They are discarded when released.
    surplus: usize,
    /// The receiver's estimated capacity. Below it, every success raises the limit.
    fits: usize,
    /// The limit before the current series of failures began.
    before: usize,
    /// The number of successful requests since the limit last changed.
    accepted: usize,
    /// The number of failures since the last success.
    in_a_row: usize,
    accepted_at: Option<Instant>,
}

/// A permit for one request, released on drop.
#[derive(Debug)]
pub(super) struct Slot<'p> {
    pace: &'p Pace,
    place: Option<SemaphorePermit<'p>>,
}

impl Pace {
    pub(super) fn new(most: usize) -> Self {
        let state = State {
            limit: most,
            surplus: 0,
            fits: most,
            before: most,
            accepted: 0,
            in_a_row: 0,
            accepted_at: None,
        };
        Self { most, places: Semaphore::new(most), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Waits for a free slot.
    pub(super) async fn slot(&self) -> Slot<'_> {
        // Acquiring cannot fail, because the semaphore is never closed.
        Slot { pace: self, place: self.places.acquire().await.ok() }
    }

    /// Records a successful request, which may raise the limit.
    pub(super) fn accepted(&self) {
        let mut state = self.state();
        let refused = std::mem::take(&mut state.in_a_row);
        if refused > 0 {
            // A complete outage reveals nothing about capacity, so aim for the limit from before the outage.
            state.fits = if refused >= self.trouble() { state.before } else { state.limit };
        }
        state.accepted += 1;
        state.accepted_at = Some(Instant::now());
        let is_enough = state.limit < state.fits || state.accepted >= PATIENCE * state.limit;
        if is_enough && state.limit < self.most {
            state.limit += 1;
            state.fits = state.fits.max(state.limit);
            state.accepted = 0;
            match state.surplus.checked_sub(1) {
                Some(less) => state.surplus = less,
                None => self.places.add_permits(1),
            }
        }
    }

    /// Records an overload response and lowers the limit. Call this before releasing the request's slot.
    pub(super) fn one_too_many(&self) {
        let mut state = self.state();
        if state.in_a_row == 0 {
            state.before = state.limit;
        }
        state.in_a_row += 1;
        state.accepted = 0;
        if state.limit > 1 {
            state.limit -= 1;
            state.surplus += 1;
        }
    }

    /// Returns whether the receiver seems merely overloaded, meaning that not all concurrent requests failed.
    pub(super) fn takes_some(&self) -> bool {
        let state = self.state();
        state.in_a_row < state.before
    }

    /// Returns whether a request has succeeded after `then`.
    pub(super) fn has_accepted_since(&self, then: Instant) -> bool {
        self.state().accepted_at.is_some_and(|at| at > then)
    }

    /// Records a failure that is unrelated to load.
    pub(super) fn failed(&self) {
        self.refused(1);
    }

    /// Records that the receiver is unreachable, so that current batches stop sending immediately.
    pub(super) fn gone(&self) {
        self.refused(self.trouble());
    }

    fn refused(&self, times: usize) {
        let mut state = self.state();
        if state.in_a_row == 0 {
            state.before = state.limit;
        }
        state.in_a_row += times;
    }

    /// Returns the number of consecutive failures that indicates an outage rather than overload.
    fn trouble(&self) -> usize {
        self.most.max(MANY)
    }

    /// Returns the number of consecutive failures, as the baseline for [`Pace::is_in_trouble`].
    pub(super) fn in_a_row(&self) -> usize {
        self.state().in_a_row
    }

    /// Returns whether a batch should stop sending because the receiver is unavailable.
    ///
    /// `before` is the failure count at the start of the batch. It must have increased, so that a new batch
    /// can still test the receiver.
    pub(super) fn is_in_trouble(&self, before: usize) -> bool {
        let in_a_row = self.in_a_row();
        in_a_row >= self.trouble() && in_a_row > before
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.pace.state();
        if let (Some(less), Some(place)) = (state.surplus.checked_sub(1), self.place.take()) {
            state.surplus = less;
            place.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Acquires all slots that are currently free.
    fn take_all(pace: &Pace) -> Vec<Slot<'_>> {
        std::iter::from_fn(|| pace.slot().now_or_never()).collect()
    }

    fn refuse(pace: &Pace, times: usize) {
        for _ in 0..times {
            let _slot = pace.slot().now_or_never().expect("a place");
            pace.one_too_many();
        }
    }

    #[test]
    fn each_refusal_takes_a_place_and_acceptance_gives_it_back() {
        let pace = Pace::new(16);
        assert_eq!(take_all(&pace).len(), 16);
        refuse(&pace, 8);
        assert_eq!(take_all(&pace).len(), 8, "what it took");
        for _ in 0..PATIENCE * 8 {
            assert_eq!(take_all(&pace).len(), 8, "for a while");
            pace.accepted();
        }
        assert_eq!(take_all(&pace).len(), 9, "one more is tried");
        refuse(&pace, 100);
        assert_eq!(take_all(&pace).len(), 1, "one is always asked");
        for _ in 0..8 {
            pace.accepted();
        }
        assert_eq!(take_all(&pace).len(), 9, "after an outage as many as before it");
    }

    #[test]
    fn places_that_are_taken_are_given_back_to_nobody_when_there_are_too_many() {
        let pace = Pace::new(4);
        let mut slots = take_all(&pace);
        pace.one_too_many();
        pace.one_too_many();
        slots.truncate(2);
        assert_eq!(take_all(&pace).len(), 0);
        (0..PATIENCE * 2).for_each(|_| pace.accepted());
        assert_eq!(take_all(&pace).len(), 1);
        drop(slots);
        assert_eq!(take_all(&pace).len(), 3);
    }

    #[test]
    fn after_many_refusals_a_batch_ends_and_the_next_one_asks_once() {
        let pace = Pace::new(4);
        let before = pace.in_a_row();
        for _ in 0..MANY {
            assert!(!pace.is_in_trouble(before));
            pace.failed();
        }
        assert!(pace.is_in_trouble(before));
        let before = pace.in_a_row();
        assert!(!pace.is_in_trouble(before));
        pace.one_too_many();
        assert!(pace.is_in_trouble(before));
        pace.accepted();
        assert!(!pace.is_in_trouble(before));
        pace.gone();
        assert!(pace.is_in_trouble(0));
    }

    #[tokio::test]
    async fn whoever_waits_comes_before_whoever_was_served() {
        let pace = Pace::new(1);
        let slot = pace.slot().await;
        let mut waiting = Box::pin(pace.slot());
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(slot);
        assert!(pace.slot().now_or_never().is_none());
        assert!(waiting.now_or_never().is_some());
    }
}
