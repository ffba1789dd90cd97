//! The store's interface for a source, which is an outbox table in another database. It is internal, and can change in any release.
#![allow(clippy::exhaustive_structs, reason = "this module is internal")]

use std::collections::HashSet;
use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use crate::{Event, Payload, StoreError};

const PLACEHOLDER_PREFIX: &str = "source row ";

/// Returns the `headers` of a placeholder, which is the event for an invalid row. They are a JSON string instead of an object, so
/// every release makes the event a dead letter, even after a retry. `name` identifies the source, and is empty unless that is a tenant.
#[must_use]
pub fn placeholder_headers(name: &str, seq: i64, problem: &str) -> String {
    let row = if name.is_empty() { seq.to_string() } else { format!("{seq} of {name}") };
    let error = format!(
        "{PLACEHOLDER_PREFIX}{row}: {problem}; insert a corrected row into the source, and discard this one"
    );
    serde_json::Value::String(error).to_string()
}

/// Returns the error in the headers of a placeholder, or `None` for any other event.
#[must_use]
pub fn placeholder_error(event: &Event) -> Option<String> {
    let headers = event.headers.as_deref()?;
    headers.strip_prefix('"')?.strip_prefix(PLACEHOLDER_PREFIX)?;
    serde_json::from_str(headers).ok()
}

/// A row of `outbox_sources`: what the store has most recently copied from a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceState {
    /// A random number that changes with each batch.
    pub token: i64,
    /// The source's token when the latest batch was read.
    pub seen: i64,
    /// The rows of the latest batch and the ids of their events, as JSON.
    pub batch: String,
}

/// The event for one row of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "most fields are the columns of outbox_tasks")]
pub struct ImportedEvent {
    pub id: Uuid,
    pub queue: String,
    pub aggregate_type: String,
    pub aggregate_id: String,
    pub event_type: Option<String>,
    pub payload: Payload,
    pub content_type: Option<String>,
    pub headers: String,
    pub destination: Option<String>,
    pub max_retries: Option<i32>,
    pub priority: i16,
    /// Microseconds since 1970 UTC. The store replaces a time in the future with its own.
    pub created_us: i64,
    /// The time until `available_at`, unless that is NULL. A duration does not depend on the source's clock being right.
    pub due_in: Option<Duration>,
}

/// Copies events from sources, and reports which of them are finished. `name` identifies the source.
#[async_trait]
pub trait SourceStore: Send + Sync {
    /// Returns the source's row, or `None` before its first use.
    async fn state(&self, name: &str) -> Result<Option<SourceState>, StoreError>;

    /// Returns those of `ids` that are waiting, in flight or dead letters, or `None` unless the store has `token`. It reads both in
    /// one snapshot, because a restored store lacks events that it has not finished.
    async fn unfinished(
        &self,
        name: &str,
        token: i64,
        ids: Vec<Uuid>,
    ) -> Result<Option<HashSet<Uuid>>, StoreError>;

    /// In one transaction, replaces the state with `next`, raises the counter of `seq` to `min_seq`, and inserts the events in order,
    /// except those whose id exists. Returns `false` and changes nothing unless the store has `token`, or no row if that is `None`.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] only if an event's data may be the cause.
    async fn commit(
        &self,
        name: &str,
        token: Option<i64>,
        next: &SourceState,
        min_seq: i64,
        events: Vec<ImportedEvent>,
    ) -> Result<bool, StoreError>;
}
