//! A claimed event and its payload, as the delivery pipeline receives them.

use bytes::Bytes;
use time::OffsetDateTime;
use uuid::Uuid;

/// A locator that lets a store fetch a row without an index lookup: `ctid` on PostgreSQL, `seq` on SQLite.
///
/// Only the store that created the value can interpret it. It is valid only for the claim that returned it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RowRef(pub u64);

/// The body of an event, byte for byte as the application wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// JSON text. On SQLite, this is any text payload that is valid JSON.
    Json(Bytes),
    /// Non-JSON text, with the default content type `text/plain`. This variant occurs only on SQLite.
    Text(Bytes),
    /// Arbitrary bytes.
    Binary(Bytes),
    /// No payload. A tombstone signals that its aggregate was deleted.
    Tombstone,
}

impl Payload {
    /// Returns the bytes to deliver, or `None` for a tombstone.
    #[must_use]
    pub fn bytes(&self) -> Option<&Bytes> {
        match self {
            Self::Json(bytes) | Self::Text(bytes) | Self::Binary(bytes) => Some(bytes),
            Self::Tombstone => None,
        }
    }

    /// Returns the length in bytes, which is 0 for a tombstone.
    #[must_use]
    pub fn len(&self) -> usize {
        self.bytes().map_or(0, Bytes::len)
    }

    /// Returns `true` for a tombstone or a payload of zero bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the content type to use if the event does not set one, or `None` for a tombstone.
    #[must_use]
    pub fn default_content_type(&self) -> Option<&'static str> {
        match self {
            Self::Json(_) => Some("application/json"),
            Self::Text(_) => Some("text/plain"),
            Self::Binary(_) => Some("application/octet-stream"),
            Self::Tombstone => None,
        }
    }
}

/// A claimed row of `outbox_tasks`.
#[derive(Clone, Debug)]
pub struct Event {
    /// The event's unique id, which consumers use for deduplication.
    pub id: Uuid,
    /// The sequence number assigned at insertion. Events with the same key are delivered in this order.
    pub seq: i64,
    /// The locator that the store uses to find the row when it settles the claim.
    pub row: RowRef,
    /// The aggregate type, which is the first part of the ordering key.
    pub aggregate_type: String,
    /// The aggregate id, which is the second part of the ordering key.
    pub aggregate_id: String,
    /// The application-defined event type, such as `OrderCreated`.
    pub event_type: Option<String>,
    /// The event's payload.
    pub payload: Payload,
    /// Overrides the payload's default content type.
    pub content_type: Option<String>,
    /// The raw `headers` column, which should hold a JSON object of strings. The relay parses it later,
    /// during encoding, so that malformed headers fail only this event and not the whole claim.
    pub headers: Option<String>,
    /// Overrides the queue's destination template.
    pub destination: Option<String>,
    /// When the row was inserted, by the database's clock.
    pub created_at: OffsetDateTime,
    /// The number of failed attempts that count toward `max_retries`.
    pub retry_count: u32,
    /// Overrides the queue's `max_retries`.
    pub max_retries: Option<u32>,
    /// The number of times a lease expired while this event was in flight.
    pub lost_count: u32,
    /// Whether later events with the same ordering key may be waiting for this event. If so, recording this
    /// event's outcome may allow them to be delivered.
    pub is_hold: bool,
}

/// The factor by which an event's [`weight`] grows each time a claim that contains it expires.
///
/// A higher weight means fewer events per batch. After repeated crashes, the event that causes them (a poison
/// message) ends up alone in its batch, and the other events can be delivered.
const LOST_CLAIM_WEIGHT_FACTOR: u64 = 8;

/// Returns how many slots in a batch an event takes up, given how many times its lease has expired.
#[must_use]
pub fn weight(lost_count: u32) -> u64 {
    LOST_CLAIM_WEIGHT_FACTOR.pow(lost_count.min(7))
}

/// An event is marked as unreadable if its `headers` field starts with this prefix, which valid JSON never
/// does.
const UNREADABLE_PREFIX: &str = "\0unreadable ";

impl Event {
    /// Records that a column cannot be converted to UTF-8, so the event must become a dead letter.
    ///
    /// This replaces `headers` with a marker. The marker is invalid JSON, so even code that does not check
    /// for it rejects the event.
    pub fn mark_unreadable(&mut self, column: &str) {
        self.headers = Some(format!("{UNREADABLE_PREFIX}{column}"));
    }

    /// Returns the column name that was passed to [`Self::mark_unreadable`], if any.
    #[must_use]
    pub fn unreadable_column(&self) -> Option<&str> {
        self.headers.as_deref()?.strip_prefix(UNREADABLE_PREFIX)
    }

    /// Returns the ordering key: the aggregate type and the aggregate id.
    #[must_use]
    pub fn key(&self) -> (&str, &str) {
        (&self.aggregate_type, &self.aggregate_id)
    }

    /// Creates a minimal event for tests.
    ///
    /// The event is a tombstone of aggregate type `Order`, with no attempts and no optional fields. Its id is
    /// derived from `seq`.
    #[must_use]
    pub fn bare(seq: i64, aggregate_id: impl Into<String>) -> Self {
        Self {
            id: Uuid::from_u128(u128::from(seq.cast_unsigned())),
            seq,
            row: RowRef(1),
            aggregate_type: "Order".to_owned(),
            aggregate_id: aggregate_id.into(),
            event_type: None,
            payload: Payload::Tombstone,
            content_type: None,
            headers: None,
            destination: None,
            created_at: OffsetDateTime::UNIX_EPOCH,
            retry_count: 0,
            max_retries: None,
            lost_count: 0,
            is_hold: false,
        }
    }
}
