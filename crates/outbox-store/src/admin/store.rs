//! The [`AdminStore`] trait, which provides the database operations behind the CLI and the web console.

use std::time::Duration;

use async_trait::async_trait;
use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::{EventFilter, EventHistory, EventState, FoundEvents, StoreError};

/// A change that an operator makes to events. Each change skips events whose state it does not apply to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Queues dead letters for delivery again, and resets `retry_count` and `lost_count` to 0.
    Retry,
    /// Discards dead letters, which unblocks their keys.
    Discard,
    /// Cancels waiting events, so that they are not delivered.
    Cancel,
    /// Turns discarded events back into dead letters, and cancelled events back into waiting events.
    Restore,
    /// Queues delivered events for delivery again, with their original ids.
    Replay,
    /// Queues copies of delivered events, with new ids.
    Copy,
    /// Moves waiting events and dead letters to another queue.
    Move {
        /// The name of the target queue.
        to: String,
    },
}

impl Change {
    /// Returns the name that SQL statements and the audit log use for this change.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::Discard => "discard",
            Self::Cancel => "cancel",
            Self::Restore => "restore",
            Self::Replay => "replay",
            Self::Copy => "copy",
            Self::Move { .. } => "move",
        }
    }

    /// Returns the target queue of a move, or `None` for any other change.
    #[must_use]
    pub fn to(&self) -> Option<&str> {
        match self {
            Self::Move { to } => Some(to),
            _ => None,
        }
    }
}

/// An operator action, as recorded in the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Action {
    /// The number that identifies the action.
    pub no: i64,
    /// When the action started.
    #[serde(with = "time::serde::rfc3339")]
    pub at: OffsetDateTime,
    /// The user and host that performed the action.
    pub who: String,
    /// The kind of action, such as `pause`, `resume` or the name of a [`Change`](crate::Change).
    pub what: String,
    /// The selected events or queue, in command-line syntax.
    pub filter: String,
    /// The number of events that the action changed.
    pub events: u64,
    /// When the action was undone, if it was.
    #[serde(with = "time::serde::rfc3339::option")]
    pub undone_at: Option<OffsetDateTime>,
}

impl Action {
    /// Creates an action that has changed no events and has not been undone, for a store to fill in.
    #[must_use]
    pub fn new(no: i64, at: OffsetDateTime, who: String, what: String, filter: String) -> Self {
        Self { no, at, who, what, filter, events: 0, undone_at: None }
    }
}

/// The status that a relay periodically writes to the database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RelayHeartbeat {
    /// The relay's name.
    pub relay: String,
    /// The relay's version. `None` if the relay is known only from its claims, as with releases that predate
    /// heartbeats.
    pub version: Option<String>,
    /// The host that the relay runs on.
    pub host: String,
    /// When the relay started.
    pub started_at: OffsetDateTime,
    /// The time since the last heartbeat, by the database clock.
    pub silent_for: Duration,
    /// Whether the relay has shut down cleanly.
    pub has_stopped: bool,
    /// The status of the relay's queues and sinks, as JSON.
    pub report: String,
}

/// A relay that has sent no heartbeat for this long is assumed to have crashed or hung. Relays send one every
/// 10 seconds.
const SILENT: Duration = Duration::from_secs(30);

impl RelayHeartbeat {
    /// Returns `true` if the relay has not shut down and its last heartbeat is less than 30 seconds old.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        !self.has_stopped && self.silent_for < SILENT
    }

    /// Creates the heartbeat of a running relay, with no version and an empty report.
    #[must_use]
    pub fn new(relay: String, host: String, started_at: OffsetDateTime) -> Self {
        let (silent_for, report) = (Duration::ZERO, "{}".to_owned());
        Self { relay, version: None, host, started_at, silent_for, has_stopped: false, report }
    }
}

/// An ordering key whose later events are waiting for a blocking event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BlockedKey {
    /// The queue in which the key is blocked.
    pub queue: String,
    /// The aggregate type and the aggregate id.
    pub key: (String, String),
    /// How long the key has been blocked.
    pub held_for: Duration,
    /// Why the blocking event could not be delivered.
    pub reason: Option<String>,
    /// The id, type and state of the blocking event. `None` if that event no longer exists.
    pub head: Option<(Uuid, Option<String>, EventState)>,
    /// The number of events waiting behind the blocking event, capped at 1,000.
    pub waiting: u64,
}

impl BlockedKey {
    /// Creates a blocked key with no details about its blocking event, for a store to fill in.
    #[must_use]
    pub fn new(queue: String, key: (String, String), held_for: Duration) -> Self {
        Self { queue, key, held_for, reason: None, head: None, waiting: 0 }
    }
}

/// A database session that may be blocking delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Session {
    /// The session's process id, or 0 if the database does not report one.
    pub pid: i64,
    /// The application name that the client reported.
    pub application: String,
    /// The database user that the session runs as.
    pub user: String,
    /// How long the session's transaction has been open.
    pub open_for: Duration,
    /// The session's most recent statement.
    pub query: String,
    /// Whether the session holds a lock that blocks other sessions from using the outbox table.
    pub locks_table: bool,
}

impl Session {
    /// Creates a session whose transaction has been open for `open_for`. The store fills in the other fields.
    #[must_use]
    pub fn new(pid: i64, open_for: Duration) -> Self {
        let (application, user, query) = (String::new(), String::new(), String::new());
        Self { pid, application, user, open_for, query, locks_table: false }
    }
}

/// The administrative operations of a store. Event delivery does not depend on any of them.
#[async_trait]
pub trait AdminStore: Send + Sync {
    /// Returns up to `limit` events that match `filter`, newest first.
    ///
    /// If no index covers the filter, the search scans only the latest `window` events of each queue and
    /// [`RowKind`](crate::RowKind).
    async fn find(&self, filter: &EventFilter, window: u32, limit: u32) -> Result<FoundEvents, StoreError>;

    /// Returns the ids of all events that match `filter`, in `seq` order. This can be slow on a large table.
    async fn ids(&self, filter: &EventFilter) -> Result<Vec<Uuid>, StoreError>;

    /// Returns the history of an event, or `None` if the event does not exist.
    async fn story(&self, id: Uuid) -> Result<Option<EventHistory>, StoreError>;

    /// Applies `change` to the given events in one transaction, and returns how many it changed.
    ///
    /// Events that the change does not apply to are skipped. If `action` is set, the changed events are
    /// recorded under that audit log entry.
    ///
    /// The transaction blocks claims on the affected queues, so pass a few hundred ids at a time, in `seq`
    /// order.
    async fn change(&self, change: &Change, ids: &[Uuid], action: Option<i64>) -> Result<u64, StoreError>;

    /// Adds an entry to the audit log and returns its number. The arguments become the [`Action`] fields of
    /// the same names.
    async fn begin_action(&self, who: &str, what: &str, filter: &str) -> Result<i64, StoreError>;

    /// Returns up to `limit` audit log entries, newest first.
    async fn actions(&self, limit: u32) -> Result<Vec<Action>, StoreError>;

    /// Returns the id and original queue of each event that an action changed, in `seq` order.
    async fn events_of(&self, action: i64) -> Result<Vec<(Uuid, String)>, StoreError>;

    /// Marks an action as undone. Returns `false` if it was already marked.
    async fn undone(&self, action: i64) -> Result<bool, StoreError>;

    /// Records a relay's heartbeat, replacing its previous one.
    async fn tell(&self, relay: &RelayHeartbeat) -> Result<(), StoreError>;

    /// Returns the relays seen in the last day, sorted by name.
    async fn relays(&self) -> Result<Vec<RelayHeartbeat>, StoreError>;

    /// Unregisters an empty queue. Returns `false` if the queue still has events.
    async fn forget_queue(&self, queue: &str) -> Result<bool, StoreError>;

    /// Returns up to `limit` blocked ordering keys.
    async fn blocked_keys(&self, limit: u32) -> Result<Vec<BlockedKey>, StoreError>;

    /// Returns the database sessions that are delaying events. Never waits indefinitely for a lock.
    ///
    /// A session is included if it has locked the outbox table, or has written to it in a long-running
    /// transaction. The default implementation returns an empty list.
    async fn sessions(&self) -> Result<Vec<Session>, StoreError> {
        Ok(Vec::new())
    }

    /// Deletes one batch of old heartbeats, attempt history and audit log data. Returns `true` if more may
    /// remain.
    async fn tidy(&self) -> Result<bool, StoreError>;
}

/// Returns how long to pause between the batches of a bulk change, so that claims are not starved.
///
/// `took` is the duration of the last batch, and the pause averages twice that. `random` is a number from 0
/// to 1 that adds jitter. Without it, a relay that claims at a fixed interval could collide with every batch.
#[must_use]
pub fn turn_of_claims(took: Duration, random: f64) -> Duration {
    took.mul_f64(1.0 + 2.0 * random)
}
