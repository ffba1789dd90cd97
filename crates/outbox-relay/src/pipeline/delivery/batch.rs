//! The state that accompanies a claimed batch through the delivery stages.

use std::sync::Arc;

use outbox_store::Claim;

use super::capacity::Reservation;
use super::misconfiguration::Misconfiguration;
use crate::metrics::QueueMetrics;
use crate::pipeline::state::{Queue, Shared};

/// A claimed batch and the state needed to deliver it.
pub(super) struct Delivery {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: Arc<Queue>,
    pub(super) metrics: Arc<QueueMetrics>,
    pub(super) misconfiguration: Arc<Misconfiguration>,
    pub(super) claim: Claim,
    pub(super) reservation: Reservation,
    /// Whether the relay exits once no more events are due (`outbox run --once`).
    pub(super) is_drain: bool,
    /// False during and before a drain, which must send every due event.
    pub(super) postpones_slow: bool,
}
