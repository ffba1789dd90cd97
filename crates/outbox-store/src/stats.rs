//! Queue statistics, for status commands and metrics.

use std::time::Duration;

use serde::Serialize;

/// Statistics for one queue. Counts are exact up to a limit that each store documents.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct QueueStats {
    /// The queue's name.
    pub queue: String,
    /// The number of waiting events: ready, delayed, scheduled for a retry, or queued behind an earlier event
    /// with the same key.
    pub pending: u64,
    /// The number of events in flight.
    pub processing: u64,
    /// The number of dead letters, excluding discarded ones.
    pub failed: u64,
    /// The number of ordering keys that are held up by an undelivered event. The count includes keys that
    /// were unblocked but still have a backlog to deliver. In a job queue, it includes only keys that wait for a
    /// retry or a dead letter.
    pub blocked_keys: u64,
    /// How long the oldest event has been waiting, by the database clock.
    ///
    /// This covers events that are deliverable now, postponed after a failure, or waiting behind an earlier
    /// event or job. The value is `None` if the queue has only delayed or in-flight events, or snoozed jobs.
    #[serde(with = "optional_seconds")]
    pub oldest_pending_age: Option<Duration>,
    /// The highest `seq` ever assigned in this database, which approximates the number of events enqueued
    /// across all queues.
    pub last_seq: i64,
    /// Whether an operator has paused the queue.
    pub paused: bool,
}

mod optional_seconds {
    use std::time::Duration;

    use serde::Serializer;

    pub(super) fn serialize<S: Serializer>(age: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        match age {
            Some(age) => serializer.serialize_some(&age.as_secs_f64()),
            None => serializer.serialize_none(),
        }
    }
}
