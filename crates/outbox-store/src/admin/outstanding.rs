//! The oldest unfinished work of a queue, from which stalls are detected.

use std::time::Duration;

use uuid::Uuid;

/// One row that stands for a kind of unfinished work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutstandingRow {
    /// The row's id, or `None` for a blocking event that no longer exists.
    pub id: Option<Uuid>,
    /// The row's `seq`.
    pub seq: i64,
    /// The aggregate type and the aggregate id.
    pub key: (String, String),
    /// The time that the row's field in [`OutstandingWork`] describes, by the database clock.
    pub age: Duration,
    /// The number of rows or keys of this kind that were found.
    pub count: u64,
}

/// A queue's oldest work of each kind, whether or not a claim would find it. Work that is not due yet is left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutstandingWork {
    /// The time since the latest delivery whose row was kept.
    pub since_delivery: Option<Duration>,
    /// The first ready row, which may be in flight, and the time since it was enqueued.
    pub ready: Option<OutstandingRow>,
    /// The first delayed, retried or snoozed row that is due, or job whose lease has ended, and the time since then.
    pub due: Option<OutstandingRow>,
    /// The parked row that has waited the longest for its unblocked key's turn.
    pub unblocked: Option<OutstandingRow>,
    /// A running job, and how long it has made a later job with its key wait.
    pub running_blocker: Option<OutstandingRow>,
    /// A dead letter, and how long it has made a later row with its key wait.
    pub failed_blocker: Option<OutstandingRow>,
    /// Any other blocking event, such as a retry, and how long it has made a later row with its key wait.
    pub other_blocker: Option<OutstandingRow>,
    /// A PROCESSING row without a claim, or a parked row whose key is not listed, and the time since its last update.
    pub stranded: Option<OutstandingRow>,
    /// A snoozed event and the time since its first snooze, or a job that was snoozed repeatedly and the time since it
    /// was enqueued.
    pub snoozed: Option<OutstandingRow>,
    /// A job that was snoozed repeatedly, and the time from its first snooze to its latest.
    pub snoozed_again: Option<OutstandingRow>,
    /// The oldest row that waits for a retry or has just started one, and the time since it was enqueued.
    pub retried: Option<OutstandingRow>,
    /// The shortest period until now that is known to contain two failed attempts of such rows.
    pub two_failures_within: Option<Duration>,
}

impl OutstandingWork {
    /// The maximum number of rows that a store reads from one index.
    pub const MAX_ROWS: i64 = 1000;

    /// Collects the rows of a store's `outstanding.sql`, each with its `kind`.
    #[must_use]
    pub fn from_rows(rows: Vec<(String, OutstandingRow)>) -> Self {
        let find = |kind: &str| rows.iter().find(|(name, _)| name == kind).map(|(_, row)| row.clone());
        let age = |kind: &str| find(kind).map(|row| row.age);
        Self {
            since_delivery: age("delivered"),
            ready: find("ready"),
            due: find("due"),
            unblocked: find("unblocked"),
            running_blocker: find("running_blocker"),
            failed_blocker: find("failed_blocker"),
            other_blocker: find("other_blocker"),
            stranded: find("stranded"),
            snoozed: find("snoozed"),
            snoozed_again: find("snoozed_again"),
            retried: find("retried"),
            two_failures_within: age("second_latest_failure").into_iter().chain(age("failed_twice")).min(),
        }
    }
}
