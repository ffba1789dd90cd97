//! Records when events reach the receiver.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use serde::Deserialize;

/// The event numbers and times of all arrivals, in order. Clones share one log.
#[derive(Clone, Default)]
pub(super) struct Arrivals(Arc<Mutex<Vec<(usize, Instant)>>>);

/// The payload that `writer` gives each event.
#[derive(Deserialize)]
struct Payload {
    number: usize,
}

impl Arrivals {
    /// Records a message and returns its event number. Ignores messages that are not part of the workload, such
    /// as connectivity checks.
    pub(super) fn record(&self, body: &[u8]) -> Option<usize> {
        let Payload { number } = serde_json::from_slice(body).ok()?;
        self.lock().push((number, Instant::now()));
        Some(number)
    }

    /// Returns all arrivals except the first `skip`.
    pub(super) fn after(&self, skip: usize) -> Vec<(usize, Instant)> {
        self.lock()[skip..].to_vec()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(usize, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
