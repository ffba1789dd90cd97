//! The rows that contract tests insert into the database and read back.

use std::time::Duration;

use uuid::Uuid;

use outbox_store::Payload;

/// When a test row becomes available for delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Immediately: `available_at` is NULL.
    Now,
    /// After the given delay.
    In(Duration),
    /// In the past: the given duration before the inserting transaction began.
    Ago(Duration),
    /// The row waits for earlier events with the same key. Its `available_at` is infinity.
    Parked,
}

/// A row as an application inserts it.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields mirror the table's columns")]
pub struct NewRow {
    pub id: Uuid,
    pub queue: String,
    pub aggregate_type: String,
    pub aggregate_id: String,
    pub event_type: Option<String>,
    pub payload: Payload,
    pub content_type: Option<String>,
    pub headers: Option<String>,
    pub destination: Option<String>,
    pub max_retries: Option<u32>,
    pub priority: i16,
    pub when: When,
}

/// Creates a row with the aggregate id `key`. Tests identify the row by `label`, which is stored as its event
/// type.
#[must_use]
pub fn row(key: &str, label: &str) -> NewRow {
    NewRow {
        id: Uuid::now_v7(),
        queue: "default".to_owned(),
        aggregate_type: "Order".to_owned(),
        aggregate_id: key.to_owned(),
        event_type: Some(label.to_owned()),
        payload: Payload::Json(format!(r#"{{"label": "{label}"}}"#).into()),
        content_type: None,
        headers: None,
        destination: None,
        max_retries: None,
        priority: 0,
        when: When::Now,
    }
}

impl NewRow {
    /// Sets the queue.
    #[must_use]
    pub fn queue(mut self, queue: &str) -> Self {
        queue.clone_into(&mut self.queue);
        self
    }

    /// Sets `available_at`.
    #[must_use]
    pub fn when(mut self, when: When) -> Self {
        self.when = when;
        self
    }

    /// Sets the payload.
    #[must_use]
    pub fn payload(mut self, payload: Payload) -> Self {
        self.payload = payload;
        self
    }

    /// Sets the priority.
    #[must_use]
    pub fn priority(mut self, priority: i16) -> Self {
        self.priority = priority;
        self
    }

    /// Overrides the queue's `max_retries` for this row.
    #[must_use]
    pub fn max_retries(mut self, max_retries: u32) -> Self {
        self.max_retries = Some(max_retries);
        self
    }
}

/// The meaning of a stored row's `available_at` column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Available {
    /// The column is NULL, so the row has no delay.
    Ready,
    /// The scheduled time has passed.
    Due,
    /// The row is due in this many seconds.
    Later(u64),
    /// The column is infinity, which marks the row as waiting for an earlier event with the same key.
    Parked,
}

/// A row as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields mirror the table's columns")]
pub struct Row {
    pub id: Uuid,
    pub seq: i64,
    pub queue: String,
    pub key: String,
    pub label: String,
    pub status: String,
    pub retry_count: i64,
    pub lost_count: i64,
    pub last_error: Option<String>,
    pub receipt: Option<String>,
    pub available: Available,
    pub claim_token: Option<i64>,
    pub settled: bool,
    pub failed: bool,
    /// The time of the last update, in microseconds since the Unix epoch. Tests use it to detect unexpected
    /// writes.
    pub updated_at: i64,
}

/// A row of `outbox_blocked_keys`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields mirror the table's columns")]
pub struct Block {
    pub key: String,
    pub hold_after: i64,
    pub released: bool,
}
