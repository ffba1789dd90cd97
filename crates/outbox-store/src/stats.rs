//! Queue statistics and alarms, for status commands and metrics.

use std::time::Duration;

use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

/// How the database schema compares with the version that this binary requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaState {
    /// The outbox tables do not exist.
    Missing,
    /// Some required migrations have not been applied.
    Behind {
        /// The newest migration applied to the database.
        applied: i64,
        /// The newest migration that this binary includes.
        needed: i64,
    },
    /// All required migrations are applied, and any newer ones are backward compatible.
    Current {
        /// The newest migration applied to the database.
        applied: i64,
    },
    /// A newer binary made a breaking change.
    Newer {
        /// The newest migration applied to the database.
        applied: i64,
        /// The newest migration that this binary includes.
        known: i64,
    },
}

impl SchemaState {
    /// Compares the migrations `applied` to a database with the versions `known` to this binary.
    ///
    /// Each entry of `applied` is a version and a flag that marks it as a breaking change for older binaries.
    #[must_use]
    pub fn of(applied: &[(i64, bool)], known: &[i64]) -> Self {
        let newest_known = known.iter().copied().max().unwrap_or_default();
        let Some(newest) = applied.iter().map(|(version, _)| *version).max() else { return Self::Missing };
        if applied.iter().any(|(version, breaking)| *breaking && *version > newest_known) {
            return Self::Newer { applied: newest, known: newest_known };
        }
        if known.iter().any(|version| applied.iter().all(|(applied, _)| applied != version)) {
            return Self::Behind { applied: newest, needed: newest_known };
        }
        Self::Current { applied: newest }
    }
}

/// An event that a sweep turned into a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweptRow {
    /// The event's id.
    pub id: Uuid,
    /// The event's type.
    pub event_type: Option<String>,
    /// The number of times a lease expired while this event was in flight, including this time.
    pub lost_count: u32,
}

/// The result of recovering one expired claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swept {
    /// The claim's token.
    pub token: i64,
    /// The name of the relay that owned the claim.
    pub relay: String,
    /// The number of events that returned to PENDING.
    pub recovered: u64,
    /// The distinct types of the recovered events, for logging.
    pub event_types: Vec<String>,
    /// The highest `lost_count` among the recovered events, including this expiry.
    pub most_lost: u32,
    /// The event that became a dead letter, if any. This happens only to an event that was alone in its
    /// claim.
    pub failed: Option<SweptRow>,
}

/// Statistics for one queue. Counts are exact up to a limit that each store documents.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct QueueStats {
    /// The queue's name.
    pub queue: String,
    /// The number of waiting events: ready, delayed, scheduled for a retry, or parked.
    pub pending: u64,
    /// The number of events in flight.
    pub processing: u64,
    /// The number of dead letters, excluding discarded ones.
    pub failed: u64,
    /// The number of keys that have a blocking event, or are still draining the events parked behind one.
    pub blocked_keys: u64,
    /// How long the oldest event has been waiting, by the database clock.
    ///
    /// This covers events that are ready, due, snoozed or behind a blocking event. It is `None` if the queue
    /// has only delayed or in-flight events.
    #[serde(with = "humantime_seconds")]
    pub oldest_pending_age: Option<Duration>,
    /// The highest `seq` ever assigned in this database, which approximates the number of events enqueued
    /// across all queues.
    pub last_seq: i64,
    /// Whether an operator has paused the queue.
    pub paused: bool,
}

/// Problems in a queue that [`QueueStats`] does not reveal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueAlarm {
    /// The queue's name.
    pub queue: String,
    /// The number of snoozed events, excluding those that are waiting for an unavailable sink.
    pub snoozed: u64,
    /// The last error of one of the snoozed events.
    pub reason: Option<String>,
    /// The number of expired claims that a sweep should already have recovered.
    pub expired_claims: u64,
}

impl QueueAlarm {
    /// Creates an entry for `queue` with no problems recorded.
    #[must_use]
    pub fn of(queue: impl Into<String>) -> Self {
        Self { queue: queue.into(), ..Self::default() }
    }
}

/// The metadata of a dead letter. It never includes the payload.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FailedEvent {
    /// The event's id.
    pub id: Uuid,
    /// The sequence number assigned at insertion.
    pub seq: i64,
    /// The row's queue.
    pub queue: String,
    /// The aggregate type, which is the first part of the ordering key.
    pub aggregate_type: String,
    /// The aggregate id, which is the second part of the ordering key.
    pub aggregate_id: String,
    /// The event's type.
    pub event_type: Option<String>,
    /// The number of failed attempts that count toward `max_retries`.
    pub retry_count: u32,
    /// The number of times a lease expired while this event was in flight.
    pub lost_count: u32,
    /// The error that made the event a dead letter.
    pub last_error: Option<String>,
    /// When the event became a dead letter, by the database clock.
    #[serde(with = "time::serde::rfc3339")]
    pub failed_at: OffsetDateTime,
}

/// Selects the dead letters to list, retry or discard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The dead letters with these ids. An empty list selects nothing.
    Ids(Vec<Uuid>),
    /// All dead letters in this queue.
    Queue(String),
    /// All dead letters in all queues.
    All,
}

/// The result of a SQLite write-ahead log (WAL) checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalCheckpoint {
    /// The number of frames in the WAL.
    pub wal_frames: u64,
    /// The number of frames that have been copied into the database file.
    pub checkpointed_frames: u64,
    /// Size of the WAL file in bytes.
    pub wal_bytes: u64,
}

mod humantime_seconds {
    use std::time::Duration;

    use serde::Serializer;

    pub(super) fn serialize<S: Serializer>(age: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        match age {
            Some(age) => serializer.serialize_some(&age.as_secs_f64()),
            None => serializer.serialize_none(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_breaking_newer_version_is_refused() {
        let known = [1, 2, 3];
        let of = |applied: &[(i64, bool)]| SchemaState::of(applied, &known);
        let all = [(1, true), (2, false), (3, false)];
        assert_eq!(of(&[]), SchemaState::Missing);
        assert_eq!(of(&all), SchemaState::Current { applied: 3 });
        assert_eq!(of(&all[..2]), SchemaState::Behind { applied: 2, needed: 3 });
        assert_eq!(of(&[all[0], all[2]]), SchemaState::Behind { applied: 3, needed: 3 }, "one in the middle");
        let added = [&all[..], &[(4, false)]].concat();
        assert_eq!(of(&added), SchemaState::Current { applied: 4 });
        assert_eq!(of(&[&added[..], &[(5, true)]].concat()), SchemaState::Newer { applied: 5, known: 3 });
    }
}
