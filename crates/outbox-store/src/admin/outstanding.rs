//! The oldest unfinished work of a queue, from which stalls are detected.

use std::time::Duration;

use uuid::Uuid;

/// One row that stands for a kind of unfinished work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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

/// A PENDING row whose `available_at` is infinity, although no block covers it. No claim or sweep releases it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldEvent {
    /// The row's id.
    pub id: Uuid,
    /// The aggregate type and the aggregate id, or `None` in an unordered queue without a limit per key.
    pub ordering_key: Option<(String, String)>,
}

/// A queue's oldest work of each kind, whether or not a claim would find it. Delayed rows count once they are due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutstandingWork {
    /// The time since the latest delivery whose row was kept.
    pub since_delivery: Option<Duration>,
    /// The first ready row, which may be in flight, and the time since it was enqueued.
    pub ready: Option<OutstandingRow>,
    /// The longest time since one of the first ready rows was written. A copy or an import can have a much
    /// older `created_at`.
    pub ready_unchanged_for: Option<Duration>,
    /// The first delayed, retried or snoozed row that is due, or job whose lease has ended, and the time since then.
    pub due: Option<OutstandingRow>,
    /// The parked row that has waited the longest, among those whose key is unblocked.
    pub unblocked: Option<OutstandingRow>,
    /// The same among those whose key has a blocking event.
    pub blocked: Option<OutstandingRow>,
    /// A running job, and how long it has made a later job with its key wait, including its earlier runs.
    pub running_blocker: Option<OutstandingRow>,
    /// A dead letter, and how long it has made a later row with its key wait.
    pub failed_blocker: Option<OutstandingRow>,
    /// A retry, a snoozed job or a row that no longer exists, and how long it has made a later row with its key wait.
    pub other_blocker: Option<OutstandingRow>,
    /// A PROCESSING row without a claim, or a parked row whose key is not listed, and the time since its last update.
    pub stranded: Option<OutstandingRow>,
    /// A snoozed event, and the time since its first snooze.
    pub snoozed: Option<OutstandingRow>,
    /// A job that snoozes itself, and the time from its first snooze to its latest.
    pub polling: Option<OutstandingRow>,
    /// The same for a job that workers have returned several times, because they shut down or have no handler for it.
    pub returned: Option<OutstandingRow>,
    /// A row that has failed or lost a lease, and the time from when it first did until now, or until the start
    /// of its current attempt.
    pub retried: Option<OutstandingRow>,
    /// The same among the rows that have lost a lease.
    pub lost: Option<OutstandingRow>,
    /// The [`Self::SEVERAL`]th oldest of the retried rows whose type has not succeeded since they first failed.
    ///
    /// A type's successes do not count if more than `SEVERAL * SEVERAL` of its rows have begun to fail since its
    /// `SEVERAL`th latest success. Rows that have only lost one lease are left out, because one crash can hit many.
    pub several_retried: Option<OutstandingRow>,
    /// The shortest period until now in which [`Self::SEVERAL`] retried rows have failed.
    pub several_failed_within: Option<Duration>,
}

impl OutstandingWork {
    /// The maximum number of rows that a store reads from one index.
    pub const MAX_ROWS: i64 = 1000;

    /// The maximum number of retried rows that a store reads. No success excuses so many.
    pub const MAX_RETRIED_ROWS: i64 = 10_000;

    /// The failures of this many different rows are evidence about their queue, and not just about those rows.
    pub const SEVERAL: u32 = 3;

    /// The maximum number of rows that a count or a sample of a backlog covers.
    pub const MAX_BACKLOG_SIZE: i64 = 2_000_000;

    /// Collects the rows of a store's `outstanding.sql`, each with its `kind`.
    #[must_use]
    pub fn from_rows(rows: Vec<(String, OutstandingRow)>) -> Self {
        let find = |kind: &str| rows.iter().find(|(name, _)| name == kind).map(|(_, row)| row.clone());
        let age = |kind: &str| find(kind).map(|row| row.age);
        Self {
            since_delivery: age("delivered"),
            ready: find("ready"),
            ready_unchanged_for: age("unchanged"),
            due: find("due"),
            unblocked: find("unblocked"),
            blocked: find("blocked"),
            running_blocker: find("running_blocker"),
            failed_blocker: find("failed_blocker"),
            other_blocker: find("other_blocker"),
            stranded: find("stranded"),
            snoozed: find("snoozed"),
            polling: find("polling"),
            returned: find("returned"),
            retried: find("retried"),
            lost: find("lost"),
            several_retried: find("several_retried"),
            several_failed_within: age("several_failed"),
        }
    }
}
