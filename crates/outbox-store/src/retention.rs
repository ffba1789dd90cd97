//! Types for applying retention in batches of bounded cost.

use std::time::Duration;

use crate::QueuePolicy;

/// The position of a retention scan. Each store defines its own scan order, and the encoding of the position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PurgeCursor {
    /// Whether the scan reads the dead letters. Otherwise it reads the delivered, discarded and cancelled events.
    pub dead_letters: bool,
    /// The position of a scan by time, or `None` at the start.
    pub settled_at: Option<i64>,
    /// The aggregate type, for a scan by ordering key.
    pub aggregate_type: String,
    /// The aggregate id, for a scan by ordering key.
    pub aggregate_id: String,
    /// The `seq` of the last row that was read.
    pub seq: i64,
}

impl PurgeCursor {
    /// Returns the start of each scan that a queue needs.
    #[must_use]
    pub fn starts() -> [Self; 2] {
        [false, true].map(|dead_letters| Self { dead_letters, ..Self::default() })
    }

    /// Returns the retention period of the rows that this scan reads, or `None` if they are kept forever.
    #[must_use]
    pub fn keep_for(&self, policy: &QueuePolicy) -> Option<Duration> {
        if self.dead_letters { policy.failed_keep_for } else { Some(policy.keep_for) }
    }
}

/// The result of one batch of a retention scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PurgeBatch {
    /// The number of rows that were deleted.
    pub deleted: u64,
    /// The number of rows that were read, including the deleted ones.
    pub rows_read: u64,
    /// Where the next batch starts, or `None` if the scan is complete.
    pub next: Option<PurgeCursor>,
}

impl PurgeBatch {
    /// Creates a result from its fields.
    #[must_use]
    pub fn new(deleted: u64, rows_read: u64, next: Option<PurgeCursor>) -> Self {
        Self { deleted, rows_read, next }
    }
}
