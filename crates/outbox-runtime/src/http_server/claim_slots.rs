//! Limits the worker API's long polls, so that they starve neither other queues nor reports.

use std::collections::BTreeMap;

use tokio::sync::{Semaphore, SemaphorePermit};

use super::limits::Limits;

/// The maximum number of slots that any queue can use.
const MAX_SHARED_SLOTS: usize = 1000;

/// The slots for claims in progress. Half of them are shared, and the other half is divided among the queues.
pub struct ClaimSlots {
    reserved: BTreeMap<String, Semaphore>,
    shared: Semaphore,
}

impl ClaimSlots {
    /// Creates slots for at most three quarters of the listener's connections, which leaves room for heartbeats and
    /// outcomes. Each queue gets at least one.
    #[must_use]
    pub fn new<'a>(limits: &Limits, queues: impl ExactSizeIterator<Item = &'a String>) -> Self {
        let shared = (limits.connections * 3 / 8).min(MAX_SHARED_SLOTS);
        let per_queue = (shared / queues.len().max(1)).max(1);
        let reserved = queues.map(|queue| (queue.clone(), Semaphore::new(per_queue))).collect();
        Self { reserved, shared: Semaphore::new(shared) }
    }

    /// Takes a slot for a claim on `queue`, if one is free.
    pub fn try_take(&self, queue: &str) -> Option<SemaphorePermit<'_>> {
        self.reserved.get(queue).into_iter().chain([&self.shared]).find_map(|slots| slots.try_acquire().ok())
    }
}
