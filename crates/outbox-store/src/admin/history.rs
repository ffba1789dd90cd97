//! The detailed record of a single event, as `outbox show` displays it.

use serde::Serialize;
use time::OffsetDateTime;

use crate::{JobRun, Payload, StoredEvent};

/// The full record of one event, including its payload, failed attempts and operator actions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventHistory {
    /// The event's metadata and state.
    pub event: StoredEvent,
    /// The event's payload.
    pub payload: Payload,
    /// Overrides the payload's default content type.
    pub content_type: Option<String>,
    /// The `headers` column as it is stored.
    pub headers: Option<String>,
    /// Overrides the queue's destination.
    pub destination: Option<String>,
    /// If the event is in flight, the name of the relay that claimed it and the time the lease expires.
    pub claim: Option<(String, OffsetDateTime)>,
    /// If the event is a running job, its worker and running time.
    pub run: Option<JobRun>,
    /// The process id of the database session that has locked the row. Locks held by relays are not reported.
    pub locked_by: Option<i64>,
    /// The failed attempts that counted toward `max_retries`, oldest first.
    pub tries: Vec<EventTry>,
    /// The worker of each of `tries`, if it was recorded.
    try_workers: Vec<Option<String>>,
    /// How often in a row a worker has snoozed the job or was shut down while running it. This is 0 if the job has failed
    /// since then.
    pub snooze_count: u64,
    /// The reason for the latest of those snoozes, if the worker gave one.
    pub snooze_reason: Option<String>,
    /// The audit log numbers of the operator actions that changed the event, oldest first.
    pub actions: Vec<i64>,
    /// The deliveries that the event had before it was replayed, oldest first.
    pub deliveries: Vec<Delivery>,
}

/// An earlier delivery of a replayed event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Delivery {
    /// When the event was delivered.
    #[serde(with = "time::serde::rfc3339")]
    pub at: OffsetDateTime,
    /// Where the sink stored the event.
    pub receipt: Option<String>,
}

impl Delivery {
    /// Creates the record of a delivery.
    #[must_use]
    pub fn new(at: OffsetDateTime, receipt: Option<String>) -> Self {
        Self { at, receipt }
    }
}

impl EventHistory {
    /// Creates a history that has only the event and its payload. The store fills in the other fields.
    #[must_use]
    pub fn new(event: StoredEvent, payload: Payload) -> Self {
        Self {
            event,
            payload,
            content_type: None,
            headers: None,
            destination: None,
            claim: None,
            run: None,
            locked_by: None,
            tries: Vec::new(),
            try_workers: Vec::new(),
            snooze_count: 0,
            snooze_reason: None,
            actions: Vec::new(),
            deliveries: Vec::new(),
        }
    }

    /// Sets `tries`, each with its worker.
    pub fn set_tries(&mut self, rows: Vec<(EventTry, Option<String>)>) {
        (self.tries, self.try_workers) = rows.into_iter().unzip();
    }

    /// Returns the worker of the attempt at this index of `tries`. Events have none.
    #[must_use]
    pub fn worker_of_try(&self, index: usize) -> Option<&str> {
        self.try_workers.get(index)?.as_deref()
    }
}

/// A failed delivery attempt that counted toward `max_retries`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EventTry {
    /// When the attempt failed.
    #[serde(with = "time::serde::rfc3339")]
    pub at: OffsetDateTime,
    /// The error that the sink or worker reported. For a job, any further lines are its output or stack trace.
    pub error: String,
}
