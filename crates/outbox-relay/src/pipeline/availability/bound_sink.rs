//! Combines a sink with its circuit breakers, failure history and latency statistics.

use std::sync::Arc;

use outbox_sinks::Sink;
use outbox_sinks::classify::Classifier;
use parking_lot::Mutex;

use super::breaker::Breaker;
use super::destination_breaker::DestinationBreakers;
use super::send_latency::SendLatency;
use crate::settings::EnvelopeFormat;

/// A sink and the state shared by all queues that use it.
pub(crate) struct BoundSink {
    pub(crate) name: String,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) envelope: EnvelopeFormat,
    pub(crate) breaker: Arc<Breaker>,
    pub(crate) failures: Mutex<FailureState>,
    pub(crate) latency: Mutex<SendLatency>,
}

/// The failure history of a sink's events and destinations.
#[derive(Debug, Default)]
pub(crate) struct FailureState {
    pub(crate) classifier: Classifier,
    pub(crate) destinations: DestinationBreakers,
}
