//! The store's interface for a source, which is an outbox table in another database. It is internal, and can change in any release.

use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use crate::{Event, Payload, StoreError};

/// The header with the `seq` of an event's row in the source, which unlike the event's own survives the loss of the store.
pub const ROW_SEQ_HEADER: &str = "x-outbox-original-seq";

/// The header with the name of the tenant that an event came from.
pub const SOURCE_HEADER: &str = "x-outbox-source";

/// The store's counter is not raised above this, so that a mistaken `seq` cannot exhaust it.
const MAX_SEQ: i64 = 1 << 52;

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

/// Identifies a row of a source. A restored or truncated table can reuse a `seq`, but not at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RowKey {
    pub seq: i64,
    pub inserted_us: i64,
}

/// A row of `outbox_sources`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceState {
    /// A random number that changes with each batch.
    pub token: i64,
    /// The source's token when the latest batch was read.
    pub seen: i64,
}

/// The event for one row of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedEvent {
    pub row: RowKey,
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

/// The changes of one call of [`SourceStore::commit`].
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The events to insert, in the order of their rows.
    pub events: Vec<ImportedEvent>,
    /// The rows that have been deleted from the source.
    pub deleted: Vec<RowKey>,
    /// Whether this is the store's first use of a source that another store has read. The endpoints may have been lost with that store.
    pub follows_other_store: bool,
}

impl Batch {
    /// Returns the value to which the store raises its counter of `seq`.
    #[must_use]
    pub fn min_seq(&self) -> i64 {
        self.events.last().map_or(0, |event| event.row.seq.clamp(0, MAX_SEQ))
    }
}

/// What the store knows about a row of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowProgress {
    /// The store has no record of having copied the row.
    Unrecorded,
    /// The row's event or a copy of it is waiting, in flight or a dead letter. The dead letters of customers' endpoints do not count,
    /// because one dead endpoint would keep rows forever.
    Waiting,
    /// The row can be deleted.
    Finished,
}

impl RowProgress {
    /// Converts a query's result, which is NULL for a row without a record.
    #[must_use]
    pub fn of(is_finished: Option<bool>) -> Self {
        match is_finished {
            None => Self::Unrecorded,
            Some(false) => Self::Waiting,
            Some(true) => Self::Finished,
        }
    }
}

/// Copies events from sources, and keeps a *record* of each event that a row waits for. `name` identifies the source.
#[async_trait]
pub trait SourceStore: Send + Sync {
    /// Returns the source's row, or `None` before its first use.
    async fn state(&self, name: &str) -> Result<Option<SourceState>, StoreError>;

    /// Returns the rows of the first `limit` records above the `seq` `after`, in order. A row with copies appears several times.
    async fn records(&self, name: &str, after: i64, limit: usize) -> Result<Vec<RowKey>, StoreError>;

    /// Returns the progress of each of these rows, from one snapshot.
    async fn progress(&self, name: &str, rows: &[RowKey]) -> Result<Vec<RowProgress>, StoreError>;

    /// Returns `false` and changes nothing unless the store has `token`, or no row if that is `None`. Otherwise, in one transaction:
    ///
    /// 1. Replaces the state with `next`, and raises the counter of `seq`.
    /// 2. Records each row that has no record yet, and inserts its event unless that id exists.
    /// 3. Removes the records of the deleted rows. Nothing else may do so while the source exists, because the new token must stop every reader that has read
    ///    such a row before its deletion.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] only if an event's data may be the cause.
    async fn commit(
        &self,
        name: &str,
        token: Option<i64>,
        next: SourceState,
        batch: Batch,
    ) -> Result<bool, StoreError>;
}
