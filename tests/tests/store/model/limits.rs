//! Extends the reference model with the limits of the first queue.

use std::collections::HashSet;

use outbox_store::RateLimit;
use outbox_store::limits::QueueLimits;
use rand::RngExt;

use super::case::Case;
use super::reference::QUEUES;
use crate::limit_overrides::{set_override, stored_limits};

#[derive(Default)]
pub(super) struct Limits {
    has_overrides: bool,
    configured: QueueLimits,
    /// The default stands for no override.
    overridden: QueueLimits,
    /// The limits in force.
    limits: QueueLimits,
    /// The rate is so low that only the test refills the bucket.
    spent_tokens: usize,
    /// The tokens of all claims of the limited queue, including ended ones.
    claims: HashSet<i64>,
}

impl Limits {
    /// A case has overrides if its seed is odd.
    pub(super) fn new(seed: u64) -> Self {
        Self { has_overrides: !seed.is_multiple_of(2), ..Self::default() }
    }
}

impl Case<'_> {
    /// Sometimes sets, changes or removes an override, or deploys other limits.
    pub(super) async fn maybe_override_limits(&mut self) {
        if !self.limits.has_overrides {
            return;
        }
        match self.rng.random_range(0..50) {
            0..3 => {
                let max_in_flight = self.rng.random_bool(0.7).then(|| self.rng.random_range(1..6));
                let rate_limit = self.rng.random_bool(0.3).then_some(RateLimit::per_hour(1));
                self.set_override(QueueLimits::new(max_in_flight, rate_limit)).await;
            }
            3..5 => self.set_override(QueueLimits::default()).await,
            5..8 => self.change_limits().await,
            _ => {}
        }
    }

    pub(super) async fn set_override(&mut self, limits: QueueLimits) {
        let (none, old) = (QueueLimits::default(), self.limits.overridden);
        if limits != none || old != none {
            self.log_step(format!("the operator overrides {limits}"));
            set_override(&*self.relays[1].store, limits).await;
            let merged = QueueLimits::new(
                limits.max_in_flight.or(old.max_in_flight),
                limits.rate_limit.or(old.rate_limit),
            );
            self.limits.overridden = if limits == none { none } else { merged };
            self.compare_limits().await;
            self.fill_bucket().await;
        }
    }

    /// Computes the limits in force, and compares them with the stored ones.
    async fn compare_limits(&mut self) {
        let Limits { configured, overridden, .. } = self.limits;
        let max_in_flight = overridden.max_in_flight.or(configured.max_in_flight);
        let burst = configured.rate_burst.map(|burst| overridden.rate_limit.map_or(burst, |_| 1));
        self.limits.limits = QueueLimits::new(max_in_flight, overridden.rate_limit.or(configured.rate_limit))
            .with_burst(burst);
        assert_eq!(stored_limits(&*self.relays[0].store).await, [self.limits.limits, configured]);
    }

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
        assert_eq!(is_changed, limits != self.limits.configured);
        self.limits.configured = limits;
        self.compare_limits().await;
        if is_changed && self.limits.overridden == QueueLimits::default() {
            self.limits.spent_tokens = 0;
        } else if is_changed && self.limits.overridden.rate_limit.is_none() {
            // Under an override, the bucket keeps its debt. The model does not convert that to a bucket of another size.
            self.fill_bucket().await;
        }
    }

    /// Lets enough time pass to fill the bucket.
    pub(super) async fn refill_bucket(&mut self) {
        if self.limits.spent_tokens > 0 {
            self.fill_bucket().await;
        }
    }

    async fn fill_bucket(&mut self) {
        self.log_step("the bucket refills".to_owned());
        self.limits.spent_tokens = 0;
        // Both engines read this value as a time in 1970.
        self.h.sql("UPDATE outbox_limits SET bucket_full_at = '19700101'").await;
    }

    /// Returns how many rows the limits allow a claim to take.
    pub(super) fn admitted(&self, queue: &str) -> usize {
        let Limits { limits, spent_tokens, claims, .. } = &self.limits;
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
}
