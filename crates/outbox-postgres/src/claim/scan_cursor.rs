//! The scan cursor, which lets a claim skip delivered rows without missing transactions that commit late.
//!
//! See "The scan cursor" in `crates/outbox-store/PROTOCOL.md`.

use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::shared::PgQuery;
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
    pub(crate) unclaimable_rows: i64,
    /// The positions at which the searches for retries, urgent due rows and hidden keys continue, as a JSON object.
    pub(crate) search_from: String,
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
            unclaimable_rows: 0,
            search_from: "{}".to_owned(),
            epoch: String::new(),
        }
    }

    /// Binds the cursor in the order of the parameters of `outbox_claim_v4`.
    pub(crate) fn bind_to(&self, query: PgQuery) -> PgQuery {
        let query = query.bind(&self.epoch).bind(self.from).bind(&self.due_from).bind(self.block_from);
        let query = query.bind(&self.search_from).bind(&self.watch).bind(&self.watch_from);
        query.bind(&self.watch_due_from).bind(self.unclaimable_rows)
    }

    /// Reads the next cursor from a claim's outcome row. Returns `None` if the previous cursor still applies.
    pub(crate) fn read(outcome: &PgRow) -> Result<Option<Self>, sqlx::Error> {
        let Some(from) = outcome.try_get::<Option<i64>, _>("next_from")? else {
            return Ok(None);
        };
        Ok(Some(Self {
            from,
            block_from: outcome.try_get("next_block_from")?,
            due_from: outcome.try_get_unchecked("next_due_from")?,
            watch: outcome.try_get_unchecked("next_watch")?,
            watch_from: outcome.try_get_unchecked("next_watch_from")?,
            watch_due_from: outcome.try_get_unchecked("next_watch_due_from")?,
            unclaimable_rows: outcome.try_get("next_unclaimable_rows")?,
            search_from: outcome.try_get("next_search_from")?,
            epoch: outcome.try_get("next_epoch")?,
        }))
    }
}
