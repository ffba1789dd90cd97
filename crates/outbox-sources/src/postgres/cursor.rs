//! Remembers where a read can start, so that its cost does not grow with the deleted rows that an old snapshot keeps.
//!
//! Consider a row that is visible and unmarked. If it also was during the previous read, its `seq` is at least that of the first row
//! then. Otherwise its `xid` has committed since, so that snapshot lists it as open, or it is at least the snapshot's `xmax`. Only a
//! restored row fits neither case, and a periodic *full scan* finds it.

use std::time::Duration;

use sqlx::postgres::PgRow;
use tokio::time::Instant;

use super::statement::literal;
use crate::row::{Row, wrong_type};
use crate::source::SourceError;

/// The time until the next full scan, as a multiple of the last one's duration.
const FULL_SCAN_FACTOR: u32 = 1000;

/// The result of a read, which remains valid while the server's epoch is the same.
pub(super) struct Cursor {
    pub(super) position: Option<i64>,
    pub(super) xmax: String,
    /// The ids of the open transactions, separated by commas.
    pub(super) open: String,
    pub(super) full_scan_due: Instant,
}

impl Cursor {
    /// Decodes the row of `head.sql`, which was read with the cursor `used`, and took this long.
    pub(super) fn after(head: &PgRow, used: Option<&Self>, took: Duration) -> Result<Self, SourceError> {
        let snapshot = head.text("snapshot")?;
        let [_, xmax, open] = snapshot.split(':').collect::<Vec<_>>()[..] else {
            return Err(wrong_type("snapshot"));
        };
        Ok(Self {
            position: head.optional_integer("first_unmarked")?,
            xmax: xmax.to_owned(),
            open: open.to_owned(),
            full_scan_due: used
                .map_or_else(|| Instant::now() + took * FULL_SCAN_FACTOR, |used| used.full_scan_due),
        })
    }

    /// Returns the values `position`, `xmax` and `open` of `head.sql`. Without a cursor, they select a full scan.
    pub(super) fn values(cursor: Option<&Self>) -> [String; 3] {
        [
            literal(cursor.map_or(Some(i64::MIN), |cursor| cursor.position)),
            literal(cursor.map(|cursor| &cursor.xmax)),
            literal(cursor.map(|cursor| format!("{{{}}}", cursor.open))),
        ]
    }
}
