//! Keeps different events from sharing an id or an aggregate id because one was cloned from the other.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use uuid::Uuid;

/// An event id or aggregate id that the caller did not choose. [`NewEvent`](crate::NewEvent) documents the rules.
pub(crate) struct GeneratedId {
    pub(crate) value: Uuid,
    /// Whether this id had been enqueued before this event was, so that its row may exist.
    pub(crate) is_repeat: bool,
    generate: fn() -> Uuid,
    is_clone: bool,
    /// Counts the changes of the original. Events with the same id and revision are the same event.
    revision: u64,
    usage: Arc<Mutex<Usage>>,
}

/// The state that an event shares with the clones that have its id.
#[derive(Default)]
struct Usage {
    was_cloned: bool,
    was_read: bool,
    enqueued_revision: Option<u64>,
    is_ambiguous: bool,
}

impl GeneratedId {
    pub(crate) fn new(generate: fn() -> Uuid) -> Self {
        Self {
            value: generate(),
            is_repeat: false,
            generate,
            is_clone: false,
            revision: 0,
            usage: Arc::default(),
        }
    }

    /// Records that the caller knows the id, and may have stored it.
    pub(crate) fn record_read(&self) {
        self.usage().was_read = true;
    }

    /// Records that a field of the event changed, and replaces the id if it belongs to another event.
    /// Returns the new id in that case.
    pub(crate) fn record_change(&mut self) -> Option<Uuid> {
        let Usage { was_cloned, was_read, .. } = *self.usage();
        if self.is_clone || (was_cloned && !was_read) {
            *self = Self::new(self.generate);
            Some(self.value)
        } else {
            self.revision += 1;
            None
        }
    }

    /// Records that the event is about to be inserted. Whether its transaction commits is unknown.
    pub(crate) fn record_enqueue(&mut self) {
        let mut usage = self.usage();
        let previous = usage.enqueued_revision.replace(self.revision);
        usage.is_ambiguous |= previous.is_some_and(|revision| revision != self.revision);
        drop(usage);
        self.is_repeat = previous.is_some();
    }

    /// Returns `true` if different events have been enqueued with this id.
    pub(crate) fn is_ambiguous(&self) -> bool {
        self.usage().is_ambiguous
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for GeneratedId {
    fn clone(&self) -> Self {
        self.usage().was_cloned = true;
        Self { is_clone: true, usage: Arc::clone(&self.usage), ..*self }
    }
}

impl PartialEq for GeneratedId {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}
