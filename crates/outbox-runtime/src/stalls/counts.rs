//! Counts large or old backlogs within the time that one survey has for that.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_store::{AdminStore, QueueStats, StoreError};
use time::OffsetDateTime;
use tokio::time::{Instant, timeout};

use super::progress::QueueProgress;
use super::tables::COUNT_TIMEOUT;
use crate::status::{BacklogTrend, MIN_BACKLOG_AGE, RelayView, UnsettledCount};

/// Repeats the counts that are due. The others keep the values that the processes have published.
pub(super) struct Counter<'a> {
    admin: &'a dyn AdminStore,
    now: OffsetDateTime,
    /// No count starts after this time.
    deadline: Instant,
}

impl<'a> Counter<'a> {
    pub(super) fn new(admin: &'a dyn AdminStore, may_count: bool, now: OffsetDateTime) -> Self {
        Self {
            admin,
            now,
            deadline: Instant::now() + if may_count { COUNT_TIMEOUT / 2 } else { Duration::ZERO },
        }
    }

    fn has_time(&self) -> bool {
        Instant::now() < self.deadline
    }

    /// Updates the trends of the old backlogs, and returns them. The counts that the stall rules need come first.
    pub(super) async fn backlogs(
        &self,
        queues: &mut BTreeMap<String, QueueProgress>,
    ) -> Result<BTreeMap<String, BacklogTrend>, StoreError> {
        let mut due: Vec<_> =
            queues.iter_mut().filter(|(_, progress)| progress.needs_count(self.now)).collect();
        due.sort_by_key(|(_, progress)| !progress.is_judged_by_size());
        for (queue, progress) in due {
            if self.has_time() {
                let started = Instant::now();
                // The outer timeout also covers the wait for a connection.
                let count = self.admin.backlog_size(queue, MIN_BACKLOG_AGE, COUNT_TIMEOUT);
                let size = timeout(COUNT_TIMEOUT, count).await.unwrap_or(Ok(None))?;
                progress.record_count(size, started.elapsed(), self.now);
            }
        }
        Ok(queues.iter().filter_map(|(queue, progress)| Some((queue.clone(), progress.backlog?))).collect())
    }

    /// Returns the counts of the queues whose statistics are estimates.
    pub(super) async fn unsettled(
        &self,
        queues: &[QueueStats],
        processes: &[RelayView],
    ) -> Result<BTreeMap<String, UnsettledCount>, StoreError> {
        let mut counts = BTreeMap::new();
        for QueueStats { queue, .. } in
            queues.iter().filter(|stats| UnsettledCount::is_needed(self.admin, stats))
        {
            let mut count = RelayView::unsettled_count(processes, queue, self.now);
            if self.has_time() && count.is_none_or(|count| count.valid_until <= self.now) {
                count = Some(UnsettledCount::take(self.admin, queue, COUNT_TIMEOUT, self.now).await?);
            }
            counts.extend(count.map(|count| (queue.clone(), count)));
        }
        Ok(counts)
    }
}
