//! Extends the reference model with the limits of the first queue.

use std::collections::HashSet;

use outbox_store::RateLimit;
use outbox_store::limits::QueueLimits;
use rand::Rng;

use super::case::Case;
use super::reference::QUEUES;

#[derive(Default)]
pub(super) struct Limits {
    limits: QueueLimits,
    /// The rate is so low that only the test refills the bucket.
    spent_tokens: usize,
    /// The tokens of all claims of the limited queue, including ended ones.
    claims: HashSet<i64>,
}

impl Case<'_> {
    /// Gives the queue random limits, or none. Claims that are in flight may already exceed them.
    pub(super) async fn change_limits(&mut self) {
        let max_in_flight = self.rng.random_bool(0.3).then(|| self.rng.random_range(1..6));
        let rate_limit = self.rng.random_bool(0.2).then_some(RateLimit::per_hour(1));
        let rate_burst = self.rng.random_bool(0.6).then(|| self.rng.random_range(1..8));
        self.set_limits(QueueLimits::new(max_in_flight, rate_limit).with_burst(rate_burst)).await;
    }

    pub(super) async fn set_limits(&mut self, limits: QueueLimits) {
        self.log_step(format!("the queue has {limits}"));
        let is_changed = self.relays[0].store.set_limits(QUEUES[0], limits).await.expect("set limits");
        assert_eq!(is_changed, limits != self.limits.limits);
        self.limits.limits = limits;
        if is_changed {
            self.limits.spent_tokens = 0;
        }
    }

    /// Lets enough time pass to fill the bucket.
    pub(super) async fn refill_bucket(&mut self) {
        if std::mem::take(&mut self.limits.spent_tokens) > 0 {
            self.log_step("the bucket refills".to_owned());
            // Both engines read this value as a time in 1970.
            self.h.sql("UPDATE outbox_limits SET bucket_full_at = '19700101'").await;
        }
    }

    /// Returns how many rows the limits allow a claim to take.
    pub(super) fn admitted(&self, queue: &str) -> usize {
        let Limits { limits, spent_tokens, claims } = &self.limits;
        let own = self.model.active_claims.iter().filter(|(token, _)| claims.contains(token));
        let in_flight: usize = own.map(|(_, rows)| rows.len()).sum();
        let slots = limits.max_in_flight.map(|max| (max as usize).saturating_sub(in_flight));
        let tokens = limits.rate_limit.map(|_| limits.rate_burst.unwrap_or(1) as usize - spent_tokens);
        slots.into_iter().chain(tokens).min().filter(|_| queue == QUEUES[0]).unwrap_or(usize::MAX)
    }

    /// Records that a claim has taken `rows` rows. `claim` is `None` if it has already returned them to the queue.
    pub(super) fn record_admission(&mut self, queue: &str, claim: Option<i64>, rows: usize) {
        if queue == QUEUES[0] {
            self.limits.claims.extend(claim);
            self.limits.spent_tokens += self.limits.limits.rate_limit.map_or(0, |_| rows);
        }
    }

    /// Records that some rows of `claim` have moved to the claim `new`.
    pub(super) fn record_split(&mut self, claim: i64, new: i64) {
        if self.limits.claims.contains(&claim) {
            self.limits.claims.insert(new);
        }
    }
}
