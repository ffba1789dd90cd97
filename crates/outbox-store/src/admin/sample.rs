//! Random samples of a queue's rows.

use crate::StoredEvent;

/// Rows that were picked at random from one index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SampledRows {
    /// The number of index entries that they were picked from.
    pub total: u64,
    /// The rows, in no particular order.
    pub events: Vec<StoredEvent>,
}

impl SampledRows {
    /// The maximum number of rows that a store picks from one index of a backlog.
    pub const MAX_ROWS: i64 = 10_000;

    /// Collects the rows of a store's `dead_letter_sample.sql`, each with the total.
    #[must_use]
    pub fn from_rows(rows: Vec<(u64, StoredEvent)>) -> Self {
        let total = rows.first().map_or(0, |(total, _)| *total);
        Self { total, events: rows.into_iter().map(|(_, event)| event).collect() }
    }

    /// Returns whether some rows of a backlog were left out.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.total > Self::MAX_ROWS.cast_unsigned()
    }

    /// Returns the number of rows that each picked row of a backlog stands for.
    #[must_use]
    pub fn weight(&self) -> f64 {
        if self.is_partial() { self.total as f64 / Self::MAX_ROWS as f64 } else { 1.0 }
    }
}

/// The samples of one queue. Each unsettled row is either `ready` or `parked`, even while it is in flight.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BacklogSample {
    /// The rows without an `available_at`.
    pub ready: SampledRows,
    /// The rows that have one.
    pub parked: SampledRows,
    /// The rows of either kind that have failed or lost a lease.
    pub retried: SampledRows,
}

impl BacklogSample {
    /// Collects the rows of a store's `backlog_sample.sql`, each with its `kind` and `total`.
    #[must_use]
    pub fn from_rows(rows: Vec<(String, u64, StoredEvent)>) -> Self {
        let mut sample = Self::default();
        for (kind, total, event) in rows {
            let rows = match kind.as_str() {
                "ready" => &mut sample.ready,
                "parked" => &mut sample.parked,
                _ => &mut sample.retried,
            };
            rows.total = total;
            rows.events.push(event);
        }
        sample
    }
}
