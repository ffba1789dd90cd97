//! Adapts the number of concurrent requests to the receiver's capacity.
//!
//! Each overload response, such as 429 or 503, lowers the limit by one. Successes raise it again gradually.

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::classify::OUTAGE_THRESHOLD;

/// Slows growth once the concurrency limit has reached the receiver's estimated capacity. Each further
/// increase takes `GROWTH_FACTOR * limit` successful requests.
const GROWTH_FACTOR: usize = 4;

/// Limits the requests in flight to one receiver, across all batches.
#[derive(Debug)]
pub(super) struct ConcurrencyLimiter {
    /// The configured `concurrency`, which the limit never exceeds.
    max_limit: usize,
    /// Grants slots in FIFO order, so that a busy queue cannot starve the others.
    permits: Semaphore,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The current limit on requests in flight.
    limit: usize,
    /// How many semaphore permits must still be removed after `limit` was lowered. While this is above zero,
    /// a finished request discards its permit instead of returning it.
    surplus: usize,
    /// The estimated number of concurrent requests that the receiver can handle. Every success raises `limit`
    /// until it reaches this value.
    capacity: usize,
    /// The value of `limit` before requests started failing.
    previous_limit: usize,
    /// The number of successful requests since the limit last changed.
    accepted: usize,
    /// The number of failures since the last success.
    consecutive_failures: usize,
    accepted_at: Option<Instant>,
}

/// A permit for one request, released on drop.
#[derive(Debug)]
pub(super) struct Slot<'p> {
    limiter: &'p ConcurrencyLimiter,
    permit: Option<SemaphorePermit<'p>>,
}

impl ConcurrencyLimiter {
    pub(super) fn new(max_limit: usize) -> Self {
        let state = State {
            limit: max_limit,
            surplus: 0,
            capacity: max_limit,
            previous_limit: max_limit,
            accepted: 0,
            consecutive_failures: 0,
            accepted_at: None,
        };
        Self { max_limit, permits: Semaphore::new(max_limit), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Waits for a free slot.
    pub(super) async fn slot(&self) -> Slot<'_> {
        // Acquiring cannot fail, because the semaphore is never closed.
        Slot { limiter: self, permit: self.permits.acquire().await.ok() }
    }

    /// Records a successful request, which may raise the limit.
    pub(super) fn record_success(&self) {
        let mut state = self.state();
        let refused = std::mem::take(&mut state.consecutive_failures);
        if refused > 0 {
            // If the receiver was down rather than overloaded, assume that it can handle as many concurrent
            // requests as before the outage.
            state.capacity =
                if refused >= self.outage_threshold() { state.previous_limit } else { state.limit };
        }
        state.accepted += 1;
        state.accepted_at = Some(Instant::now());
        let should_grow = state.limit < state.capacity || state.accepted >= GROWTH_FACTOR * state.limit;
        if should_grow && state.limit < self.max_limit {
            state.limit += 1;
            state.capacity = state.capacity.max(state.limit);
            state.accepted = 0;
            match state.surplus.checked_sub(1) {
                Some(less) => state.surplus = less,
                None => self.permits.add_permits(1),
            }
        }
    }

    /// Records an overload response and lowers the limit. Call this before releasing the request's slot.
    pub(super) fn record_overload(&self) {
        let mut state = self.state();
        if state.consecutive_failures == 0 {
            state.previous_limit = state.limit;
        }
        state.consecutive_failures += 1;
        state.accepted = 0;
        if state.limit > 1 {
            state.limit -= 1;
            state.surplus += 1;
        }
    }

    /// Returns whether only some of the concurrent requests failed, which suggests overload and not an
    /// outage.
    pub(super) fn is_partly_available(&self) -> bool {
        let state = self.state();
        state.consecutive_failures < state.previous_limit
    }

    /// Returns whether a request has succeeded after `then`.
    pub(super) fn has_accepted_since(&self, then: Instant) -> bool {
        self.state().accepted_at.is_some_and(|at| at > then)
    }

    /// Records a failure that is unrelated to load.
    pub(super) fn record_failure(&self) {
        self.add_failures(1);
    }

    /// Records that the receiver is unreachable, so that current batches stop sending immediately.
    pub(super) fn record_unreachable(&self) {
        self.add_failures(self.outage_threshold());
    }

    fn add_failures(&self, times: usize) {
        let mut state = self.state();
        if state.consecutive_failures == 0 {
            state.previous_limit = state.limit;
        }
        state.consecutive_failures += times;
    }

    /// Returns the number of consecutive failures that indicates an outage rather than overload.
    fn outage_threshold(&self) -> usize {
        self.max_limit.max(OUTAGE_THRESHOLD)
    }

    /// Returns the number of failures since the last successful request.
    pub(super) fn consecutive_failures(&self) -> usize {
        self.state().consecutive_failures
    }

    /// Returns whether a batch should stop sending because the receiver is unavailable.
    ///
    /// `baseline` is the failure count at the start of the batch. A new batch keeps sending until at least
    /// one more request fails, because the receiver may have recovered.
    pub(super) fn is_unavailable(&self, baseline: usize) -> bool {
        let consecutive_failures = self.consecutive_failures();
        consecutive_failures >= self.outage_threshold() && consecutive_failures > baseline
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.limiter.state();
        if let (Some(less), Some(permit)) = (state.surplus.checked_sub(1), self.permit.take()) {
            state.surplus = less;
            permit.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Acquires all slots that are currently free.
    fn take_all(limiter: &ConcurrencyLimiter) -> Vec<Slot<'_>> {
        std::iter::from_fn(|| limiter.slot().now_or_never()).collect()
    }

    fn refuse(limiter: &ConcurrencyLimiter, times: usize) {
        for _ in 0..times {
            let _slot = limiter.slot().now_or_never().expect("a slot should be free");
            limiter.record_overload();
        }
    }

    #[test]
    fn overload_lowers_the_limit_and_success_raises_it() {
        let limiter = ConcurrencyLimiter::new(16);
        assert_eq!(take_all(&limiter).len(), 16);
        refuse(&limiter, 8);
        assert_eq!(take_all(&limiter).len(), 8, "each overload response removes one slot");
        for _ in 0..GROWTH_FACTOR * 8 {
            assert_eq!(take_all(&limiter).len(), 8, "the limit does not grow immediately");
            limiter.record_success();
        }
        assert_eq!(take_all(&limiter).len(), 9, "the limit grows by one");
        refuse(&limiter, 100);
        assert_eq!(take_all(&limiter).len(), 1, "the limit is at least one");
        for _ in 0..8 {
            limiter.record_success();
        }
        assert_eq!(take_all(&limiter).len(), 9, "the limit recovers quickly after an outage");
    }

    #[test]
    fn surplus_permits_are_discarded_on_release() {
        let limiter = ConcurrencyLimiter::new(4);
        let mut slots = take_all(&limiter);
        limiter.record_overload();
        limiter.record_overload();
        slots.truncate(2);
        assert_eq!(take_all(&limiter).len(), 0);
        (0..GROWTH_FACTOR * 2).for_each(|_| limiter.record_success());
        assert_eq!(take_all(&limiter).len(), 1);
        drop(slots);
        assert_eq!(take_all(&limiter).len(), 3);
    }

    #[test]
    fn an_outage_stops_the_batch_and_the_next_batch_sends_once() {
        let limiter = ConcurrencyLimiter::new(4);
        let baseline = limiter.consecutive_failures();
        for _ in 0..OUTAGE_THRESHOLD {
            assert!(!limiter.is_unavailable(baseline));
            limiter.record_failure();
        }
        assert!(limiter.is_unavailable(baseline));
        let baseline = limiter.consecutive_failures();
        assert!(!limiter.is_unavailable(baseline));
        limiter.record_overload();
        assert!(limiter.is_unavailable(baseline));
        limiter.record_success();
        assert!(!limiter.is_unavailable(baseline));
        limiter.record_unreachable();
        assert!(limiter.is_unavailable(0));
    }

    #[tokio::test]
    async fn slots_are_granted_in_fifo_order() {
        let limiter = ConcurrencyLimiter::new(1);
        let slot = limiter.slot().await;
        let mut waiting = Box::pin(limiter.slot());
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(slot);
        assert!(limiter.slot().now_or_never().is_none());
        assert!(waiting.now_or_never().is_some());
    }
}
