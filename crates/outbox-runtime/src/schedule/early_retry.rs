//! Ends the backoff of a failed run when a later run has to wait for it.
//!
//! An early attempt does not count toward `max_retries`, unless the regular backoff would have ended by then. A run
//! therefore never becomes a dead letter sooner than it would without early attempts.

use outbox_store::StoreError;
use outbox_store::schedules::{ScheduleStore, WaitingRetry};
use time::OffsetDateTime;
use tracing::{info, warn};

use super::definition::{Overlap, ValidSchedule};
use super::stored::{Backoff, StoredSchedule};

/// An attempt to make before its backoff has ended.
pub(super) struct EarlyRetry {
    retry: WaitingRetry,
    counts: bool,
}

impl EarlyRetry {
    /// Finds the run that holds up `schedule`, and updates `stored`. Save it before you start the retry.
    pub(super) async fn plan(
        store: &dyn ScheduleStore,
        stored: &mut StoredSchedule,
        schedule: &ValidSchedule,
        now: OffsetDateTime,
    ) -> Result<Option<Self>, StoreError> {
        if !stored.has_unfinished_run() {
            stored.state.backoff = None;
            return Ok(None);
        }
        let queue = stored.state.last_queue.as_ref().unwrap_or(&schedule.options.queue);
        let found = store.waiting_retry(&schedule.name, queue).await?;
        let holds_up = |retry: &WaitingRetry| retry.is_ordered || schedule.options.overlap == Overlap::Skip;
        Ok(found.filter(holds_up).map(|retry| {
            let (id, retry_count) = (retry.id.to_string(), retry.retry_count);
            let known = stored
                .state
                .backoff
                .take()
                .filter(|known| known.id == id && known.retry_count == retry_count);
            let regular = known.unwrap_or(Backoff { id, retry_count, due_at: retry.due_at });
            let counts = now >= regular.due_at;
            stored.state.backoff = (!counts).then_some(regular);
            Self { retry, counts }
        }))
    }

    /// Makes the run due. A failure is only logged, because the next tick tries again.
    pub(super) async fn start(self, store: &dyn ScheduleStore, schedule: &str) {
        let id = self.retry.id;
        match store.retry_early(&self.retry, self.counts).await {
            Ok(()) => info!(schedule, %id, "retrying a failed run early, because a later run is due"),
            Err(error) => warn!(schedule, %id, %error, "cannot retry a failed run early"),
        }
    }
}
