//! The state that a claimer shares with the listener session.

use std::pin::pin;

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
    /// Until when the claimer leaves rows unclaimed on purpose.
    lingers_until: Mutex<Option<Instant>>,
}

impl WakeSignal {
    pub(super) fn new(queue: &str) -> Self {
        Self {
            queue: queue.to_owned(),
            notify: Notify::new(),
            role: Mutex::new(Role::Polling),
            unclaimed_since: Mutex::new(None),
            lingers_until: Mutex::new(None),
        }
    }

    pub(super) fn role(&self) -> Role {
        *self.role.lock()
    }

    /// Returns the previous role.
    pub(super) fn set_role(&self, role: Role) -> Role {
        std::mem::replace(&mut self.role.lock(), role)
    }

    pub(super) fn may_have_unclaimed_rows(&self) -> bool {
        self.unclaimed_since.lock().is_some()
    }

    /// Returns since when the claimer should have started a claim.
    pub(super) fn overdue_since(&self) -> Option<Instant> {
        let unclaimed_since = (*self.unclaimed_since.lock())?;
        Some(self.lingers_until.lock().map_or(unclaimed_since, |end| end.max(unclaimed_since)))
    }

    pub(super) fn linger_until(&self, end: Instant) {
        *self.lingers_until.lock() = Some(end);
    }

    pub(super) fn mark_unclaimed(&self) {
        self.unclaimed_since.lock().get_or_insert_with(Instant::now);
    }

    /// Discards earlier wake-ups, because a claim follows.
    pub(super) fn clear_unclaimed(&self) {
        pin!(self.notify.notified()).enable();
        *self.unclaimed_since.lock() = None;
        *self.lingers_until.lock() = None;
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
