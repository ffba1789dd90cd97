//! Spreads a retention scan over sweep rounds, so that rows that must be kept do not make every round expensive.

use outbox_store::{PurgeBatch, PurgeCursor};

/// The number of rows that one batch reads and may delete. It is small so that locks are held only briefly.
pub(crate) const PURGE_BATCH_SIZE: u32 = 1000;

/// The maximum number of batches for one scan in one round. The limit keeps the deletion of old events from delaying the
/// recovery of expired claims.
const MAX_BATCHES_PER_ROUND: u64 = 20;

/// One of the retention scans of a queue.
pub(crate) struct RetentionScan {
    start: PurgeCursor,
    /// Where the next batch starts, or `None` if the scan is complete.
    next: Option<PurgeCursor>,
    /// The batches that count against this round. Any excess counts against the following rounds.
    used_batches: u64,
    /// Whether the last batch deleted rows.
    is_deleting: bool,
}

impl RetentionScan {
    pub(crate) fn new(start: PurgeCursor) -> Self {
        Self { start, next: None, used_batches: 0, is_deleting: false }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.next.is_none()
    }

    pub(crate) fn restart(&mut self) {
        self.next = Some(self.start.clone());
    }

    pub(crate) fn begin_round(&mut self) {
        self.used_batches = self.used_batches.saturating_sub(MAX_BATCHES_PER_ROUND);
    }

    /// Returns the start of the next batch, or `None` if there is nothing more to do in this round.
    pub(crate) fn next_batch(&self) -> Option<&PurgeCursor> {
        self.next.as_ref().filter(|_| self.used_batches < MAX_BATCHES_PER_ROUND)
    }

    /// Returns the start of a batch to run between two rounds. Only a scan that is deleting rows has one, so a scan
    /// that fails or finds only rows to keep waits for the next round.
    pub(crate) fn extra_batch(&mut self) -> Option<PurgeCursor> {
        let from = self.next.clone().filter(|_| std::mem::take(&mut self.is_deleting))?;
        self.used_batches = 0;
        Some(from)
    }

    pub(crate) fn record(&mut self, batch: PurgeBatch) {
        // A store may have to read more rows than requested. Count them, unless that would slow down useful work.
        let size = u64::from(PURGE_BATCH_SIZE);
        self.used_batches += if batch.deleted >= size { 1 } else { (batch.rows_read / size).max(1) };
        self.is_deleting = batch.deleted > 0;
        self.next = batch.next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many batches run in each of four rounds, if every batch has this result.
    fn batches_per_round(deleted: u64, rows_read: u64) -> [u32; 4] {
        let mut scan = RetentionScan::new(PurgeCursor::default());
        scan.restart();
        [(); 4].map(|()| {
            scan.begin_round();
            let mut batches = 0;
            while let Some(from) = scan.next_batch().cloned() {
                scan.record(PurgeBatch::new(deleted, rows_read, Some(from)));
                batches += 1;
            }
            batches
        })
    }

    #[test]
    fn only_a_batch_that_deleted_rows_is_followed_by_an_extra_one() {
        let mut scan = RetentionScan::new(PurgeCursor::default());
        for (deleted, has_more, expected) in [(1, true, true), (0, true, false), (1, false, false)] {
            scan.record(PurgeBatch::new(deleted, 1000, has_more.then(PurgeCursor::default)));
            assert_eq!(scan.extra_batch().is_some(), expected);
            assert!(scan.extra_batch().is_none(), "a batch that failed is not repeated at once");
        }
    }

    #[test]
    fn an_oversized_batch_delays_the_scan_unless_it_deleted_a_full_batch() {
        assert_eq!(batches_per_round(0, 1000), [20; 4]);
        assert_eq!(batches_per_round(0, 60_000), [1, 0, 0, 1]);
        assert_eq!(batches_per_round(1000, 60_000), [20; 4]);
    }
}
