//! Reports events that JetStream discards as duplicates although they were never sent before.
//!
//! The stream then has a different event with the same id, usually from another database.

use std::collections::HashSet;

use outbox_store::{Event, LogLimit};
use parking_lot::Mutex;
use uuid::Uuid;

const MAX_TRACKED_EVENTS: usize = 100_000;

#[derive(Default)]
pub(super) struct Duplicates {
    /// The events that this process has sent without getting an acknowledgement. The stream may have stored them.
    unacknowledged: Mutex<HashSet<Uuid>>,
    log: Mutex<LogLimit>,
}

impl Duplicates {
    /// Records a send, and returns whether nothing suggests an earlier send of the event.
    pub(super) fn begin_send(&self, event: &Event) -> bool {
        let mut unacknowledged = self.unacknowledged.lock();
        if unacknowledged.len() >= MAX_TRACKED_EVENTS {
            unacknowledged.clear();
        }
        unacknowledged.insert(event.id) && event.retry_count == 0 && event.lost_count == 0 && !event.is_hold
    }

    pub(super) fn acknowledged(&self, event: &Event) {
        self.unacknowledged.lock().remove(&event.id);
    }

    pub(super) fn report(&self, queue: &str, event: &Event) {
        metrics::counter!("outbox_unexpected_duplicates_total", "queue" => queue.to_owned()).increment(1);
        if self.log.lock().is_due() {
            tracing::warn!(
                queue,
                id = %event.id,
                "the broker discarded an event as a duplicate on its first attempt; if several databases \
                 deliver to this stream, give each its own store.name and replay the event"
            );
        }
    }
}
