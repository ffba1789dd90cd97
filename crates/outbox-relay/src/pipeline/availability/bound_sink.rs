//! Combines a sink with its circuit breakers, failure history and latency statistics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use outbox_sinks::classify::Classifier;
use outbox_sinks::internal::InternalSink;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::breaker::{Breaker, Pause};
use super::destination_breaker::DestinationBreakers;
use super::send_latency::SendLatency;
use crate::settings::EnvelopeFormat;

/// A sink and the state shared by all queues that use it.
pub(crate) struct BoundSink {
    pub(crate) name: String,
    pub(crate) sink: Arc<dyn InternalSink>,
    pub(crate) envelope: EnvelopeFormat,
    pub(crate) breaker: Arc<Breaker>,
    pub(crate) failures: Mutex<FailureState>,
    pub(crate) latency: Mutex<SendLatency>,
    /// The number of the sink's queues whose claim loop has not ended.
    pub(crate) open_queues: watch::Sender<usize>,
    /// The names of the queues that use the sink.
    pub(crate) queues: Mutex<BTreeSet<String>>,
    /// The numbers of the recent operator actions that can end no further pause.
    pub(super) seen_actions: Mutex<BTreeSet<i64>>,
    has_many_destinations: AtomicBool,
}

impl BoundSink {
    pub(crate) fn new(name: String, sink: Arc<dyn InternalSink>, envelope: EnvelopeFormat) -> Self {
        let (breaker, failures, latency) = (Breaker::new(), Mutex::default(), Mutex::default());
        Self {
            name,
            sink,
            envelope,
            breaker,
            failures,
            latency,
            open_queues: watch::Sender::new(0),
            queues: Mutex::default(),
            seen_actions: Mutex::default(),
            has_many_destinations: AtomicBool::new(false),
        }
    }

    /// Returns the current pauses of the sink and of its destinations.
    pub(crate) fn pauses(&self) -> Vec<Pause> {
        self.breaker.pause().into_iter().chain(self.failures.lock().destinations.pauses()).collect()
    }

    /// Returns whether events may go to different destinations. If so, one that fails does not prove an outage.
    pub(crate) fn has_many_destinations(&self) -> bool {
        self.has_many_destinations.load(Ordering::Relaxed)
    }

    pub(crate) fn record_many_destinations(&self) {
        self.has_many_destinations.store(true, Ordering::Relaxed);
    }
}

/// The failure history of a sink's events and destinations.
#[derive(Debug, Default)]
pub(crate) struct FailureState {
    pub(crate) classifier: Classifier,
    pub(crate) destinations: DestinationBreakers,
}
