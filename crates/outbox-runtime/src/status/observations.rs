//! The part of a heartbeat that records what a single query cannot show.
//!
//! Each process copies the observations of the others that still hold, so they outlast restarts and are made only once.
//! All times are by the database clock.

use std::collections::BTreeMap;

use outbox_store::routing::EndpointState;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use super::backlog_history::BacklogHistory;
use super::backlog_trend::BacklogTrend;
use super::unsettled_count::UnsettledCount;

/// What a process found in its last poll.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Observations {
    /// The first ready row of each served queue that has one. It is published for the JSON of `outbox relays`.
    pub(crate) first_rows: BTreeMap<String, FirstRow>,
    /// The counts of each queue that has an old backlog.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backlogs: BTreeMap<String, BacklogTrend>,
    /// The sizes of those backlogs in the last hour. Processes do not copy these.
    pub history: BacklogHistory,
    /// The size of each queue that has more rows than the store's statistics count.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unsettled: BTreeMap<String, UnsettledCount>,
    /// The rows that were not forwarded, by adopted table.
    pub(crate) tables: BTreeMap<String, PendingRows>,
    /// The endpoints of each queue, for commands whose role cannot read them. Processes do not copy these.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) endpoints: BTreeMap<String, EndpointSummary>,
    /// For each queue that delivers to endpoints, the first row of the oldest line whose tenant has nothing in flight.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) idle_lines: BTreeMap<String, Option<FirstRow>>,
}

/// The number of a queue's endpoints in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct EndpointSummary {
    pub healthy: u64,
    pub failing: u64,
    pub disabled: u64,
    /// How long the endpoints of many tenants have been failing together.
    pub outage_seconds: Option<u64>,
}

impl EndpointSummary {
    pub fn count(self, state: EndpointState) -> u64 {
        match state {
            EndpointState::Healthy => self.healthy,
            EndpointState::Failing => self.failing,
            EndpointState::Disabled => self.disabled,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct FirstRow {
    pub(crate) seq: i64,
    /// When a process first saw this row at the front of its queue or line.
    #[serde(with = "time::serde::timestamp")]
    pub(crate) seen_at: OffsetDateTime,
}

impl FirstRow {
    /// Keeps the time of any earlier observation of the same row.
    pub(crate) fn observe<'a>(
        seq: i64,
        earlier: impl Iterator<Item = &'a Self>,
        now: OffsetDateTime,
    ) -> Self {
        Self { seq, seen_at: earlier.filter(|row| row.seq == seq).map(|row| row.seen_at).fold(now, Ord::min) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct PendingRows {
    /// This is 1 for a table that has no pending rows, but fails the rest of the inspection.
    pub(crate) count: u64,
    /// Whether the process could inspect the whole mapping. Rust workers only count pending rows, and heartbeats from
    /// before 0.1.2 lack this field.
    #[serde(default)]
    pub(crate) is_complete: bool,
    /// When the rows are due to be counted again.
    #[serde(with = "time::serde::timestamp")]
    pub(crate) valid_until: OffsetDateTime,
}
