//! Shares the connections and a budget of looks between the readers of all tenants.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

/// The time between two looks at any of the idle sources, which makes 200 a second.
const IDLE_LOOK_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) struct Scheduler {
    slots: Arc<Semaphore>,
    /// Sources that keep failing, for example by waiting for a lock, get only half of the slots.
    retry_slots: Arc<Semaphore>,
    next_idle_look: Mutex<Instant>,
}

/// The right to use a connection and the store. The number of slots also limits the batches in memory.
pub(crate) struct Slot {
    _permits: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
}

impl Scheduler {
    pub(crate) fn new(slots: usize) -> Self {
        Self {
            slots: Arc::new(Semaphore::new(slots)),
            retry_slots: Arc::new(Semaphore::new(slots.div_ceil(2))),
            next_idle_look: Mutex::new(Instant::now()),
        }
    }

    /// Waits for a slot, in the order of the calls.
    pub(crate) async fn slot(&self, is_retry: bool) -> Slot {
        let retry = if is_retry { Some(acquire(&self.retry_slots).await) } else { None };
        Slot { _permits: (acquire(&self.slots).await, retry) }
    }

    /// Returns a slot if no other reader needs it.
    pub(crate) fn spare_slot(&self) -> Option<Slot> {
        Some(Slot { _permits: (Arc::clone(&self.slots).try_acquire_owned().ok()?, None) })
    }

    /// Waits until an idle source may be looked at, and returns the length of that wait.
    pub(crate) async fn pace_idle_look(&self) -> Duration {
        let now = Instant::now();
        let due = {
            let mut next = self.next_idle_look.lock();
            let due = now.max(*next);
            *next = due + IDLE_LOOK_INTERVAL;
            due
        };
        if due > now {
            sleep_until(due).await;
        }
        due - now
    }
}

async fn acquire(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(semaphore).acquire_owned().await.expect("the semaphore is never closed")
}
