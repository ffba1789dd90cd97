//! Shares the connections and a budget of looks between the readers of all tenants.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

/// Determines how many of the slots a source competes for. A locked source keeps its slot until its statement times out, so the
/// many idle or failing ones must not take them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    /// It may use any slot.
    Busy,
    /// Idle and failing sources together get three quarters of the slots.
    Idle,
    /// Failing sources get half of the slots.
    Failing,
}

pub(crate) struct Scheduler {
    slots: Arc<Semaphore>,
    /// A source needs a permit for its activity before it may wait for a slot. Any source therefore waits behind only a few others.
    busy: Arc<Semaphore>,
    idle: Arc<Semaphore>,
    failing: Arc<Semaphore>,
    next_look: Mutex<Instant>,
}

/// The right to use a connection and the store. The number of slots also limits the batches in memory.
pub(crate) struct Slot {
    _permits: Vec<OwnedSemaphorePermit>,
}

impl Scheduler {
    pub(crate) fn new(slots: usize) -> Self {
        let quarters = |count: usize| Arc::new(Semaphore::new((slots * count).div_ceil(4)));
        Self {
            slots: quarters(4),
            busy: quarters(4),
            idle: quarters(3),
            failing: quarters(2),
            next_look: Mutex::new(Instant::now()),
        }
    }

    /// Waits for a slot. Sources with the same activity get theirs in the order of the calls.
    pub(crate) async fn slot(&self, activity: Activity) -> Slot {
        let semaphores: &[_] = match activity {
            Activity::Busy => &[&self.busy, &self.slots],
            Activity::Idle => &[&self.idle, &self.slots],
            Activity::Failing => &[&self.failing, &self.idle, &self.slots],
        };
        let mut permits = Vec::new();
        for semaphore in semaphores {
            permits.push(Arc::clone(semaphore).acquire_owned().await.expect("the semaphore is never closed"));
        }
        Slot { _permits: permits }
    }

    /// Returns a slot for a busy source if no other needs it.
    pub(crate) fn spare_slot(&self) -> Option<Slot> {
        Some(Slot { _permits: vec![Arc::clone(&self.slots).try_acquire_owned().ok()?] })
    }

    /// Waits until a source may be looked at, which delays the next one by `interval`. Returns the length of that wait.
    pub(crate) async fn pace_look(&self, interval: Duration) -> Duration {
        if interval.is_zero() {
            return interval;
        }
        let now = Instant::now();
        let due = {
            let mut next = self.next_look.lock();
            let due = now.max(*next);
            *next = due + interval;
            due
        };
        if due > now {
            sleep_until(due).await;
        }
        due - now
    }
}
