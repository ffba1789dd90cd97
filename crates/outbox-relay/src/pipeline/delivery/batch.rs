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

/// The circuit breaker permit and the concurrency slot that a batch holds. A batch returns them early if its
/// remaining sends have stalled, so that the next batch can start.
pub(super) struct BatchPermits {
    pub(super) permit: Permit,
    /// A permit from the semaphore that limits how many batches the queue delivers concurrently.
    pub(super) slot: Option<OwnedSemaphorePermit>,
}

impl Delivery {
    /// Returns a copy of this delivery with a different claim. This is used after a claim is split in two.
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
