//! Reports events that JetStream discards as duplicates although they were never sent before.
//!
//! The stream then has a different event with the same id, usually from another database.

use std::collections::HashSet;
use std::time::Duration;

use outbox_store::Event;
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

const MAX_TRACKED_EVENTS: usize = 100_000;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Duplicates {
    /// The events that this process has sent without getting an acknowledgement. The stream may have stored them.
    unacknowledged: Mutex<HashSet<Uuid>>,
    warned_at: Mutex<Option<Instant>>,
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
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                queue,
                id = %event.id,
                "the broker discarded an event as a duplicate on its first attempt; if several databases \
                 deliver to this stream, give each its own store.name and replay the event"
            );
        }
    }
}
