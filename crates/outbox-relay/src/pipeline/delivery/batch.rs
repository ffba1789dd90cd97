//! The state that accompanies a claimed batch through the delivery stages.

use std::sync::Arc;

use outbox_store::Claim;
use tokio::sync::OwnedSemaphorePermit;

use crate::metrics::QueueMetrics;
use crate::pipeline::availability::breaker::Permit;
use crate::pipeline::state::{Queue, Shared};

/// A claimed batch and the state needed to deliver it.
pub(super) struct Delivery {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: Arc<Queue>,
    pub(super) metrics: Arc<QueueMetrics>,
    pub(super) claim: Claim,
    /// Whether the relay exits once no more events are due (`outbox run --once`).
    pub(super) is_drain: bool,
}

/// The breaker permit and in-flight slot held by a batch. They are released early if the batch is only
/// waiting for stalled sends.
pub(super) struct BatchPermits {
    pub(super) permit: Permit,
    /// One of the slots that limit the queue's batches in flight.
    pub(super) slot: Option<OwnedSemaphorePermit>,
}

impl Delivery {
    /// Creates a delivery for one part of a split claim.
    pub(super) fn with_claim(&self, claim: Claim) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            queue: Arc::clone(&self.queue),
            metrics: Arc::clone(&self.metrics),
            claim,
            is_drain: self.is_drain,
        }
    }
}
