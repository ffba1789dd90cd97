//! The state that a claimer shares with the listener session.

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How a claimer learns of new rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It holds the wake-up lock, and notifications wake it.
    Armed,
    /// Another process holds the lock. The claimer is woken if it gets the lock in a handover.
    Standby,
    /// It must poll: it is busy, an open producer transaction holds the lock in shared mode, or the listener is not
    /// connected.
    Polling,
}

#[derive(Debug)]
pub(super) struct WakeSignal {
    pub(super) queue: String,
    notify: Notify,
    role: Mutex<Role>,
    /// Since when the queue may have rows for which the claimer has not started a claim.
    unclaimed_since: Mutex<Option<Instant>>,
}

impl WakeSignal {
    pub(super) fn new(queue: &str) -> Self {
        Self {
            queue: queue.to_owned(),
            notify: Notify::new(),
            role: Mutex::new(Role::Polling),
            unclaimed_since: Mutex::new(None),
        }
    }

    pub(super) fn role(&self) -> Role {
        *self.role.lock()
    }

    /// Returns the previous role.
    pub(super) fn set_role(&self, role: Role) -> Role {
        std::mem::replace(&mut self.role.lock(), role)
    }

    pub(super) fn unclaimed_since(&self) -> Option<Instant> {
        *self.unclaimed_since.lock()
    }

    pub(super) fn mark_unclaimed(&self) {
        self.unclaimed_since.lock().get_or_insert_with(Instant::now);
    }

    pub(super) fn clear_unclaimed(&self) {
        *self.unclaimed_since.lock() = None;
    }

    /// Tells the claimer to claim.
    pub(super) fn wake(&self) {
        self.mark_unclaimed();
        self.notify.notify_one();
    }

    pub(super) async fn woken(&self) {
        self.notify.notified().await;
    }
}
