//! Adapts a limit on concurrent requests to the receiver's capacity.
//!
//! Each overload response, such as 429 or 503, lowers the limit by one. Successes raise it again gradually.

use std::time::Duration;

use tokio::time::Instant;

use crate::interface::classify::OUTAGE_THRESHOLD;

/// Slows growth once the concurrency limit has reached the receiver's estimated capacity. Each further
/// increase takes `GROWTH_FACTOR * limit` successful requests.
const GROWTH_FACTOR: usize = 4;

/// The current concurrency limit of a receiver, or of one of its destinations.
#[derive(Debug)]
pub(super) struct AdaptiveLimit {
    /// The configured `concurrency`, which the limit never exceeds.
    max_limit: usize,
    limit: usize,
    /// The estimated number of concurrent requests that the receiver can handle. Every success raises `limit`
    /// until it reaches this value.
    capacity: usize,
    /// The value of `limit` before requests started failing.
    previous_limit: usize,
    /// The number of successful requests since the limit last changed.
    accepted: usize,
    /// The number of failures since the last success.
    consecutive_failures: usize,
    failed_at: Option<Instant>,
}

impl AdaptiveLimit {
    pub(super) fn new(max_limit: usize) -> Self {
        Self {
            max_limit,
            limit: max_limit,
            capacity: max_limit,
            previous_limit: max_limit,
            accepted: 0,
            consecutive_failures: 0,
            failed_at: None,
        }
    }

    pub(super) fn get(&self) -> usize {
        self.limit
    }

    /// Records a successful request, which may raise the limit.
    pub(super) fn record_success(&mut self) {
        let refused = std::mem::take(&mut self.consecutive_failures);
        if refused > 0 {
            // If the receiver was down rather than overloaded, assume that it can handle as many concurrent
            // requests as before the outage.
            self.capacity = if refused >= self.outage_threshold() { self.previous_limit } else { self.limit };
        }
        self.accepted += 1;
        let should_grow = self.limit < self.capacity || self.accepted >= GROWTH_FACTOR * self.limit;
        if should_grow && self.limit < self.max_limit {
            self.limit += 1;
            self.capacity = self.capacity.max(self.limit);
            self.accepted = 0;
        }
    }

    /// Records a failed request. An overload response also lowers the limit.
    pub(super) fn record_failure(&mut self, is_overload: bool) {
        if self.consecutive_failures == 0 {
            self.previous_limit = self.limit;
        }
        self.consecutive_failures += 1;
        self.failed_at = Some(Instant::now());
        if is_overload {
            self.accepted = 0;
            self.limit = (self.limit - 1).max(1);
        }
    }

    /// Records that the receiver is unreachable, so that current batches stop sending immediately.
    pub(super) fn record_unreachable(&mut self) {
        self.record_failure(false);
        self.consecutive_failures += self.outage_threshold();
    }

    pub(super) fn has_failed_within(&self, period: Duration) -> bool {
        self.failed_at.is_some_and(|at| at.elapsed() < period)
    }

    /// Returns whether only some of the concurrent requests failed, which suggests overload and not an
    /// outage.
    pub(super) fn is_partly_available(&self) -> bool {
        self.consecutive_failures < self.previous_limit
    }

    /// Returns whether a batch that started at `began` should stop sending. A new batch keeps sending until at
    /// least one more request fails, because the receiver may have recovered.
    pub(super) fn is_unavailable(&self, began: Instant) -> bool {
        self.consecutive_failures >= self.outage_threshold() && self.failed_at > Some(began)
    }

    /// Returns the number of consecutive failures that indicates an outage rather than overload.
    fn outage_threshold(&self) -> usize {
        self.max_limit.max(OUTAGE_THRESHOLD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overload_lowers_the_limit_and_success_raises_it() {
        let mut limit = AdaptiveLimit::new(16);
        (0..8).for_each(|_| limit.record_failure(true));
        for _ in 0..GROWTH_FACTOR * 8 {
            assert_eq!(limit.get(), 8, "the limit does not grow immediately");
            limit.record_success();
        }
        assert_eq!(limit.get(), 9, "the limit grows by one");
        (0..100).for_each(|_| limit.record_failure(true));
        assert_eq!(limit.get(), 1, "the limit is at least one");
        (0..8).for_each(|_| limit.record_success());
        assert_eq!(limit.get(), 9, "the limit recovers quickly after an outage");
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_stops_the_batch_and_the_next_batch_sends_once() {
        let begin_batch = async || {
            let began = Instant::now();
            tokio::time::advance(Duration::from_millis(1)).await;
            began
        };
        let (mut limit, first) = (AdaptiveLimit::new(4), begin_batch().await);
        for _ in 0..OUTAGE_THRESHOLD {
            assert!(!limit.is_unavailable(first));
            limit.record_failure(false);
        }
        assert!(limit.is_unavailable(first));
        let second = begin_batch().await;
        assert!(!limit.is_unavailable(second));
        limit.record_failure(true);
        assert!(limit.is_unavailable(second));
        limit.record_success();
        assert!(!limit.is_unavailable(second));
        limit.record_unreachable();
        assert!(limit.is_unavailable(second));
    }
}
