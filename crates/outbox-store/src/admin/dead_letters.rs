//! Listing, retrying and discarding dead letters.

use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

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
