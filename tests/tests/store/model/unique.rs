//! Extends the reference model with the merging of unique jobs.

use outbox_store::contract::{Available, Row};

use super::case::Case;
use super::reference::UNIQUE_PREFIX;

impl Case<'_> {
    pub(super) fn has_unique_jobs(&self) -> bool {
        self.model.rows.values().any(|entry| entry.key.starts_with(UNIQUE_PREFIX) && !entry.state.is_done())
    }

    /// Asserts that a claim has merged exactly the duplicates of the jobs that it started for the first time.
    pub(super) async fn record_merges(&mut self, before: &[Row]) {
        let after = self.h.rows().await;
        let now = |row: &Row| after.iter().find(|other| other.seq == row.seq);
        let is_new = |row: &&Row| {
            row.key.starts_with(UNIQUE_PREFIX) && row.status == "PENDING" && row.last_error.is_none()
        };
        let has_started = |row: &&Row| now(row).is_some_and(|row| row.last_error.is_some());
        let (started, others): (Vec<_>, Vec<_>) = before.iter().filter(is_new).partition(has_started);
        for row in others {
            let same_key = started.iter().filter(|job| (&job.queue, &job.key) == (&row.queue, &row.key));
            let receipts: Vec<_> = same_key.map(|job| Some(format!("merged into {}", job.id))).collect();
            if now(row).is_some_and(|row| row.status == "PENDING") {
                // A manual change can make a unique job ready, which hides it from the search.
                assert!(receipts.is_empty() || row.available == Available::Ready, "{row:?} was not merged");
                continue;
            }
            self.log_step(format!("  job {} is merged", row.seq));
            assert!(!receipts.is_empty(), "{row:?} was merged, but no job of its key has started");
            assert!(now(row).is_none_or(|row| receipts.contains(&row.receipt)), "{:?}", now(row));
            self.model.entry(row.seq).state = self.model.acked;
        }
    }
}
