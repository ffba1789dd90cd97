//! How many requests a receiver is given at once: as many as it takes.
//!
//! One that refuses some because too many come gets one less for each refusal, and now and then one more for what it accepts.

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::classify::MANY;

/// So many accepted requests for each place before one more is tried where the last one too many was refused.
const PATIENCE: usize = 4;

/// The requests under way to one receiver, whichever batch they belong to.
#[derive(Debug)]
pub(super) struct Pace {
    /// Never more than these.
    most: usize,
    /// Whoever came first is served first, or a busy queue would leave nothing to the others.
    places: Semaphore,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// How many may be under way.
    limit: usize,
    /// Places beyond the limit, which end when they are given back.
    surplus: usize,
    /// As many it took when it last refused one more.
    fits: usize,
    /// The limit before the refusals in a row.
    before: usize,
    /// Accepted at the limit since it last changed.
    accepted: usize,
    /// Refusals of a receiver in trouble since it last accepted something, and when that was.
    in_a_row: usize,
    accepted_at: Option<Instant>,
}

/// A request's place among those under way.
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

    /// Waits for a place.
    pub(super) async fn slot(&self) -> Slot<'_> {
        // It is never closed.
        Slot { pace: self, place: self.places.acquire().await.ok() }
    }

    /// The receiver took a request.
    pub(super) fn accepted(&self) {
        let mut state = self.state();
        let refused = std::mem::take(&mut state.in_a_row);
        if refused > 0 {
            // One that took nothing at all has not said how many are too many.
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

    /// The receiver refused a request because too many came; its place is yet to be given back.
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

    /// Whether it refuses because of how many come: not when it refused all that it was given at once.
    pub(super) fn takes_some(&self) -> bool {
        let state = self.state();
        state.in_a_row < state.before
    }

    /// Whether it has taken something since then.
    pub(super) fn has_accepted_since(&self, then: Instant) -> bool {
        self.state().accepted_at.is_some_and(|at| at > then)
    }

    /// The receiver failed, however many came.
    pub(super) fn failed(&self) {
        self.refused(1);
    }

    /// It cannot be reached: nobody need find that out again.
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

    /// So many refusals in a row are no longer about how many come: all that it was given at once, and many.
    fn trouble(&self) -> usize {
        self.most.max(MANY)
    }

    /// Refusals in a row so far, to be given to [`Pace::is_in_trouble`].
    pub(super) fn in_a_row(&self) -> usize {
        self.state().in_a_row
    }

    /// Whether it has refused many in a row, and at least one since there were `before`: the rest of a batch is not sent.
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

    /// As many slots as there are now.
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
