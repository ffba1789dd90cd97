//! Shares the connections and a budget of looks between the readers of all tenants.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

/// The time between two looks at any of the idle sources, which makes 200 a second.
const IDLE_LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// Determines how many of the slots a source competes for. A locked source keeps its slot until its statement times out, so the
/// many idle or failing ones must not take them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    /// It may use any slot.
    Busy,
    /// Idle and failing sources together get three quarters of the slots.
    Idle,
    /// Failing sources get half of the slots.
    Failing,
}

pub(crate) struct Scheduler {
    /// A source needs a permit for its own activity, and then for each busier one.
    permits: [(Activity, Arc<Semaphore>); 3],
    next_idle_look: Mutex<Instant>,
}

/// The right to use a connection and the store. The number of slots also limits the batches in memory.
pub(crate) struct Slot {
    _permits: Vec<OwnedSemaphorePermit>,
}

impl Scheduler {
    pub(crate) fn new(slots: usize) -> Self {
        let quarters = [(Activity::Failing, 2), (Activity::Idle, 3), (Activity::Busy, 4)];
        Self {
            permits: quarters
                .map(|(activity, share)| (activity, Arc::new(Semaphore::new((slots * share).div_ceil(4))))),
            next_idle_look: Mutex::new(Instant::now()),
        }
    }

    /// Waits for a slot, in the order of the calls.
    pub(crate) async fn slot(&self, activity: Activity) -> Slot {
        let mut permits = Vec::new();
        for (_, semaphore) in self.permits.iter().filter(|(limited, _)| *limited <= activity) {
            permits.push(Arc::clone(semaphore).acquire_owned().await.expect("the semaphore is never closed"));
        }
        Slot { _permits: permits }
    }

    /// Returns a slot for a busy source if no other needs it.
    pub(crate) fn spare_slot(&self) -> Option<Slot> {
        let [.., (_, all)] = &self.permits;
        Some(Slot { _permits: vec![Arc::clone(all).try_acquire_owned().ok()?] })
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
