//! The scan cursor, which lets a claim skip delivered rows without missing transactions that commit late.
//!
//! See "The scan cursor" in `docs/internals/claim-protocol.md`.

use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::wire::{Seqs, Timestamp, Timestamps, Xids};

/// The position at which a queue's next scan starts, as returned by the previous claim.
#[derive(Clone)]
pub(crate) struct ScanCursor {
    /// The `seq` at which the scan of ready rows starts.
    pub(crate) from: i64,
    /// The row number (column `no`) at which the scan of `outbox_blocked_keys` starts.
    pub(crate) block_from: i64,
    /// The `available_at` at which the scan of due rows starts.
    pub(crate) due_from: Timestamp,
    /// The open transactions that may still commit rows at positions before the cursor.
    pub(crate) watch: Xids,
    /// For each transaction in `watch`, the `seq` to rescan from after that transaction ends.
    pub(crate) watch_from: Seqs,
    /// For each transaction in `watch`, the `available_at` to rescan from after that transaction ends.
    pub(crate) watch_due_from: Timestamps,
    /// The estimated number of unclaimable rows at the start of the next scan. These rows are in flight, or
    /// belong to a key that has just been blocked.
    pub(crate) held_rows: i64,
    /// The `available_at` at which the search for retries continues.
    pub(crate) retry_from: Timestamp,
    /// The result of `outbox_cursor_epoch_v1`. A crash or `TRUNCATE` changes it, which invalidates the cursor.
    pub(crate) epoch: String,
}

impl ScanCursor {
    pub(crate) fn empty() -> Self {
        Self {
            from: 0,
            block_from: 0,
            due_from: Timestamp::minus_infinity(),
            watch: Xids::empty(),
            watch_from: Seqs::empty(),
            watch_due_from: Timestamps::empty(),
            held_rows: 0,
            retry_from: Timestamp::minus_infinity(),
            epoch: String::new(),
        }
    }

    /// Reads the next cursor from a claim's outcome row. Returns `None` if this cursor still applies, as
    /// it does after `Busy` and `Paused`.
    pub(crate) fn next(&self, outcome: &PgRow) -> Result<Option<Self>, sqlx::Error> {
        let Some(from) = outcome.try_get::<Option<i64>, _>("next_from")? else {
            return Ok(None);
        };
        let retry_from: Option<Timestamp> = outcome.try_get_unchecked("next_retry_from")?;
        Ok(Some(Self {
            from,
            block_from: outcome.try_get::<Option<i64>, _>("next_block_from")?.unwrap_or(0),
            due_from: outcome.try_get_unchecked("next_due_from")?,
            watch: outcome.try_get_unchecked("next_watch")?,
            watch_from: outcome.try_get_unchecked("next_watch_from")?,
            watch_due_from: outcome.try_get_unchecked("next_watch_due_from")?,
            held_rows: outcome.try_get::<Option<i64>, _>("held_rows")?.unwrap_or(0),
            retry_from: retry_from.unwrap_or_else(|| self.retry_from.clone()),
            epoch: outcome.try_get("epoch")?,
        }))
    }
}
