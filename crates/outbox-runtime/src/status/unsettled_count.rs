//! Corrects the size of a backlog that is larger than a store's statistics count.
//!
//! A command counts for itself. Running processes share one count in their heartbeats, so that its cost does not grow with
//! their number.

use std::time::Duration;

use outbox_store::{AdminStore, OutstandingWork, QueueStats, StoreError};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use tokio::time::{Instant, timeout};

use super::backlog_trend::{COUNT_INTERVAL_FACTOR, MAX_OVERDUE_TIME};

/// A count of a queue's waiting and claimed rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct UnsettledCount {
    /// `None` if the count timed out.
    rows: Option<u64>,
    #[serde(with = "time::serde::timestamp")]
    pub(crate) valid_until: OffsetDateTime,
}

impl UnsettledCount {
    /// Returns whether `stats.pending` may be an estimate.
    pub fn is_needed(admin: &dyn AdminStore, stats: &QueueStats) -> bool {
        stats.pending + stats.processing >= admin.stats_count_limit()
    }

    /// Counts for at most `time_limit`.
    pub async fn take(
        admin: &dyn AdminStore,
        queue: &str,
        time_limit: Duration,
        now: OffsetDateTime,
    ) -> Result<Self, StoreError> {
        let started = Instant::now();
        // The outer timeout also covers the wait for a connection.
        let rows = timeout(time_limit, admin.unsettled_count(queue, time_limit)).await.unwrap_or(Ok(None))?;
        Ok(Self { rows, valid_until: now + started.elapsed() * COUNT_INTERVAL_FACTOR })
    }

    /// Returns whether a published count is recent enough to be shown.
    pub(super) fn is_recent(self, now: OffsetDateTime) -> bool {
        now - self.valid_until < MAX_OVERDUE_TIME
    }

    /// Replaces the estimate in `stats`. Returns whether the count was complete.
    pub fn correct(self, stats: &mut QueueStats) -> bool {
        let Some(rows) = self.rows else { return false };
        let (pending, is_complete) =
            (rows.saturating_sub(stats.processing), rows < OutstandingWork::MAX_BACKLOG_SIZE.cast_unsigned());
        stats.pending = if is_complete { pending } else { pending.max(stats.pending) };
        is_complete
    }
}
