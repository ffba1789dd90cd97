//! The part of a heartbeat that records what a single query cannot show.
//!
//! Each process copies the observations of the others that still hold, so they outlast restarts and are made only once.
//! All times are by the database clock.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

/// What a process found in its last poll.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Observations {
    /// The first ready row of each served queue that has one.
    pub(super) first_rows: BTreeMap<String, FirstRow>,
    /// The rows that were not forwarded, by adopted table.
    pub(super) tables: BTreeMap<String, PendingRows>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct FirstRow {
    pub(super) seq: i64,
    /// When a process first saw this row at the front of its queue.
    #[serde(with = "time::serde::timestamp")]
    pub(super) seen_at: OffsetDateTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct PendingRows {
    pub(super) count: u64,
    /// When the rows are due to be counted again.
    #[serde(with = "time::serde::timestamp")]
    pub(super) valid_until: OffsetDateTime,
}
