//! The operations that the protocol needs from a source. Each is one statement or short transaction that commits by itself.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use outbox_store::StoreError;
use outbox_store::sources::RowKey;

/// The token of a source that no store has used yet.
pub const INITIAL_TOKEN: i64 = 0;

/// The usual time between two looks at any of the idle sources, which makes 200 a second.
const IDLE_LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// Why a source cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The text has the cause and the fix.
    #[error("{0}")]
    Source(String),
    /// The database or its `outbox_tasks` does not exist, so no event can wait there.
    #[error("{0}")]
    Absent(String),
    /// The server has rejected the user, or the user lacks a privilege.
    #[error("{0}")]
    Denied(String),
    /// A pattern skips such a match.
    #[error(
        "its schema is a store, which cannot be a source: make it store.url and remove [source], or choose another source.url or \
         source.schema"
    )]
    IsStore,
    #[error("cannot copy into the store: {0}")]
    Store(#[from] StoreError),
}

impl From<String> for SourceError {
    fn from(text: String) -> Self {
        Self::Source(text)
    }
}

impl From<&str> for SourceError {
    fn from(text: &str) -> Self {
        Self::Source(text.to_owned())
    }
}

/// The columns that can be large.
#[derive(Clone, Debug, Default)]
pub struct Body {
    pub headers: Option<Vec<u8>>,
    pub payload: Option<Bytes>,
    pub payload_type: PayloadType,
}

/// The type that the source has stored with a payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PayloadType {
    /// MySQL stores every payload as bytes.
    #[default]
    Untyped,
    Text,
    Binary,
    /// PostgreSQL has a column for each type, and an invalid row sets both.
    Both,
}

/// A row as the application wrote it. Any column can be invalid. Text is not decoded, so that one bad row cannot fail a read.
#[derive(Clone, Debug, Default)]
pub struct SourceRow {
    pub key: RowKey,
    pub id: Option<Vec<u8>>,
    pub idempotency_key: Option<Vec<u8>>,
    /// What the source adds to the id of `idempotency_key`.
    pub id_offset: i64,
    pub queue: Option<Vec<u8>>,
    pub aggregate_type: Option<Vec<u8>>,
    pub aggregate_id: Option<Vec<u8>>,
    pub event_type: Option<Vec<u8>>,
    pub content_type: Option<Vec<u8>>,
    pub destination: Option<Vec<u8>>,
    /// Only MySQL has this column.
    pub delay_seconds: Option<i64>,
    /// MySQL lacks this column.
    pub available_at_ms: Option<i64>,
    pub priority: Option<i64>,
    pub max_retries: Option<i64>,
    /// The time since `inserted_us`, by the source's clock.
    pub age: Duration,
    pub header_bytes: usize,
    pub payload_bytes: usize,
    /// `None` until a large row's body has been read.
    pub body: Option<Body>,
}

/// What the table contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    Empty,
    OnlyHeldRows,
    UnmarkedRows,
}

/// The first unmarked rows and the source's token, from one snapshot.
#[derive(Debug)]
pub struct UnmarkedRows {
    pub token: i64,
    /// The held row with the highest `seq`.
    pub highest_held: Option<RowKey>,
    pub rows: Vec<SourceRow>,
    /// Whether the read has flushed the commits of these rows to disk.
    pub is_flushed: bool,
}

/// Some held rows and the source's token, from one snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldRows {
    pub token: i64,
    /// The highest `seq` of all held rows.
    pub highest: Option<i64>,
    pub rows: Vec<RowKey>,
    /// Some rows of any `seq` whose `held` is neither 0 nor 1.
    pub invalid: Vec<RowKey>,
}

/// The row of `outbox_reader`.
#[derive(Clone, Debug)]
pub struct ReaderRow {
    pub token: i64,
    pub holder: Option<String>,
    /// The end of the lease, in a unit that depends on the engine.
    pub lease_until: i64,
    /// Whether the lease ends within the next minute. A later end was written by a server with a wrong clock.
    pub is_leased: bool,
}

/// The ends of the table and the row of `outbox_reader`, from one snapshot.
#[derive(Clone, Debug)]
pub struct Extent {
    /// A database that was created from a dump of the schema lacks this row.
    pub reader: Option<ReaderRow>,
    pub first_unmarked: Option<i64>,
    pub highest: Option<i64>,
}

/// An outbox table whose rows the relay copies, marks as held, and deletes. Any call may be cancelled.
#[async_trait]
pub trait Source: Send {
    /// Returns the share of the tenants' common budget that the next turn takes. With zero, it does not wait for that budget.
    fn look_interval(&self, is_idle: bool) -> Duration {
        if is_idle { IDLE_LOOK_INTERVAL } else { Duration::ZERO }
    }

    /// Reads the first index entry.
    async fn look(&mut self) -> Result<Contents, SourceError>;

    async fn extent(&mut self) -> Result<Extent, SourceError>;

    /// Inserts the row of `outbox_reader`, if the first row of the table is unmarked and less than a minute old. Other rows may belong
    /// to a restore that has not reached `outbox_reader` yet.
    async fn insert_reader(&mut self) -> Result<(), SourceError>;

    /// Takes or renews the lease, and flushes all earlier commits to disk. Returns `false` and changes nothing unless the last holder
    /// is `previous`.
    async fn lease(
        &mut self,
        holder: &str,
        previous: Option<&str>,
        duration: Duration,
    ) -> Result<bool, SourceError>;

    async fn release(&mut self, holder: &str) -> Result<(), SourceError>;

    /// Returns the first unmarked rows in `seq` order, or `None` if there are none. It may omit large bodies.
    async fn unmarked(&mut self, limit: usize) -> Result<Option<UnmarkedRows>, SourceError>;

    /// Returns the bodies of those rows that still exist.
    async fn bodies(&mut self, rows: &[RowKey]) -> Result<HashMap<RowKey, Body>, SourceError>;

    /// Returns the first held rows above the `seq` `after`, in order.
    async fn held(&mut self, after: i64, limit: usize) -> Result<HeldRows, SourceError>;

    /// Sets the rows' marks, and the token to `token`. Returns `false` and changes nothing unless the token is `seen` or `token`, and
    /// one of the rows exists. Clearing marks may take several transactions.
    async fn set_held(
        &mut self,
        rows: &[RowKey],
        is_held: bool,
        seen: i64,
        token: i64,
    ) -> Result<bool, SourceError>;

    /// Replaces the token. Returns `false` and changes nothing unless it is `seen`, and `holder` was the last to get the lease.
    async fn set_token(&mut self, holder: &str, seen: i64, token: i64) -> Result<bool, SourceError>;

    /// Leaves out the rows that a transaction has locked.
    async fn unlocked(&mut self, rows: &[RowKey]) -> Result<Vec<RowKey>, SourceError>;

    async fn delete(&mut self, rows: &[RowKey]) -> Result<(), SourceError>;
}
