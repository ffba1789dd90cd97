//! Reads queue statistics.

use std::time::Duration;

use outbox_store::{QueueStats, StoreError};
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::diagnostics;
use crate::shared::Shared;
use crate::wire::{big_count, read};

/// The statistics query counts at most this many rows per queue and state, because counting 200,000 rows can
/// take seconds.
pub(crate) const COUNT_LIMIT: i64 = 10_000;

impl Shared {
    /// Returns the statistics of every queue, including queues that have rows but are not registered.
    pub(crate) async fn stats(&self) -> Result<Vec<QueueStats>, StoreError> {
        // Row-level security can make the outbox look empty. This method runs often enough to detect that
        // problem, so the check is not repeated for every claim.
        diagnostics::require_visible_tables(self).await?;
        let (queues, starts) = self.scan_starts.recent();
        let query = self.query(&self.statements.stats).bind(COUNT_LIMIT).bind(queues).bind(starts);
        let rows = self.rows(&self.slow, query).await?;
        read(&rows, read_stats)
    }
}

fn read_stats(row: &PgRow) -> Result<QueueStats, sqlx::Error> {
    let oldest: Option<f64> = row.try_get("oldest")?;
    Ok(QueueStats {
        queue: row.try_get("queue")?,
        pending: big_count(row, "pending")?,
        processing: big_count(row, "processing")?,
        failed: big_count(row, "failed")?,
        blocked_keys: big_count(row, "blocked_keys")?,
        // A producer whose clock is ahead can write a future `created_at`. Report that as an age of zero.
        oldest_pending_age: oldest.map(|seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default()),
        last_seq: row.try_get("last_seq")?,
        paused: row.try_get("paused")?,
    })
}
