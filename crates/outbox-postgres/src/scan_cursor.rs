use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::wire::{Seqs, Timestamp, Timestamps, Xids};

/// Where the next scan starts, as the last claim said: two places, and the transactions that may still commit rows
/// before them; and where the blocked keys begin.
#[derive(Clone)]
pub(crate) struct ScanCursor {
    pub(crate) from: i64,
    pub(crate) block_from: i64,
    pub(crate) due_from: Timestamp,
    pub(crate) watch: Xids,
    pub(crate) watch_from: Seqs,
    pub(crate) watch_due_from: Timestamps,
    /// About how many rows the next scan meets first that cannot go: in flight, or of a key that has just been blocked.
    pub(crate) held_rows: i64,
    /// When the server had started.
    pub(crate) server_started: Timestamp,
    /// The file that held the table.
    pub(crate) table_file: i64,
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
            server_started: Timestamp::minus_infinity(),
            table_file: 0,
        }
    }

    /// What the claim says of its next start; `None` when it leaves the memory as it is (Busy, Paused).
    pub(crate) fn read(outcome: &PgRow) -> Result<Option<Self>, sqlx::Error> {
        let Some(from) = outcome.try_get::<Option<i64>, _>("next_from")? else {
            return Ok(None);
        };
        Ok(Some(Self {
            from,
            block_from: outcome.try_get::<Option<i64>, _>("next_block_from")?.unwrap_or(0),
            due_from: outcome.try_get_unchecked("next_due_from")?,
            watch: outcome.try_get_unchecked("next_watch")?,
            watch_from: outcome.try_get_unchecked("next_watch_from")?,
            watch_due_from: outcome.try_get_unchecked("next_watch_due_from")?,
            held_rows: outcome.try_get::<Option<i64>, _>("held_rows")?.unwrap_or(0),
            server_started: outcome.try_get_unchecked("server_started")?,
            table_file: outcome.try_get("table_file")?,
        }))
    }
}
