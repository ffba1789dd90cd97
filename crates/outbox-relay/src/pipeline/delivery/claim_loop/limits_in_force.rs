//! Follows the stored limits of a queue, which an operator or another relay can change at any time.

use std::time::Duration;

use outbox_store::Store;
use outbox_store::limits::QueueLimits;
use tokio::time::{Instant, timeout};

/// The least time between two reads.
const READ_INTERVAL: Duration = Duration::from_secs(2);

/// The time limit of a read. A claimed batch may be waiting for it.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct LimitsInForce {
    limits: QueueLimits,
    next_read: Instant,
}

impl LimitsInForce {
    pub(super) fn new(configured: QueueLimits) -> Self {
        Self { limits: configured, next_read: Instant::now() }
    }

    /// Returns the limits from the latest read that succeeded. Claims obey the stored limits in any case.
    pub(super) async fn get(&mut self, store: &dyn Store, queue: &str) -> QueueLimits {
        if self.next_read <= Instant::now() {
            if let Ok(Ok(all)) = timeout(READ_TIMEOUT, store.admin().limits()).await {
                self.limits = all.into_iter().find(|stored| stored.queue == queue).unwrap_or_default().limits;
            }
            self.next_read = Instant::now() + READ_INTERVAL;
        }
        self.limits
    }
}
