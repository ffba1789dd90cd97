//! Types for background maintenance: recovering expired claims and orphaned rows, and WAL checkpoints.

use uuid::Uuid;

/// An event that became a dead letter because its lease expired too often.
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
    /// The highest `lost_count` among the recovered events, after this sweep incremented their counts.
    pub most_lost: u32,
    /// The event that became a dead letter, if any. A sweep creates a dead letter only if the expired claim
    /// had exactly one event.
    pub failed: Option<SweptRow>,
}

/// The [`OrphansFrom::step`] value for the last step of orphan recovery. That step unblocks keys that are
/// waiting for a deleted event.
///
/// This step reads only the blocked keys, so it is cheap to run on its own.
pub const HEADLESS_KEYS: i32 = 2;

/// A cursor for resuming a scan for orphans, which are PROCESSING rows without a claim. Each store defines
/// its own scan order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrphansFrom {
    /// The current step of the scan. Each step reads a different category of rows.
    pub step: i32,
    /// The aggregate type of the last row scanned. Used only if the current `step` scans by ordering key.
    pub aggregate_type: String,
    /// The aggregate id of the last row scanned. Used only if the current `step` scans by ordering key.
    pub aggregate_id: String,
    /// The `seq` of the last row scanned.
    pub seq: i64,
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
