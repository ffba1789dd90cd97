//! What people see and do by hand, beyond the counts and the FAILED rows of [`Store`](crate::Store).

use std::time::Duration;

use async_trait::async_trait;
use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::{EventFilter, EventHistory, EventState, FoundEvents, StoreError};

/// What is done to events by hand. Each only fits events in some states: others are left alone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Failed ones are delivered again, with both counts at 0.
    Retry,
    /// Failed ones are given up for good.
    Discard,
    /// Waiting ones are given up for good.
    Cancel,
    /// What was discarded has failed again; what was cancelled waits again.
    Restore,
    /// Delivered ones are delivered again, as they are.
    Replay,
    /// Delivered ones are delivered again as new events, with ids of their own.
    Copy,
    /// Waiting and failed ones go to another queue.
    Move {
        /// Its name.
        to: String,
    },
}

impl Change {
    /// Its name, in SQL and in the record of actions.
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

    /// The queue that events go to.
    #[must_use]
    pub fn to(&self) -> Option<&str> {
        match self {
            Self::Move { to } => Some(to),
            _ => None,
        }
    }
}

/// What somebody has done by hand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Action {
    /// Its number.
    pub no: i64,
    /// When.
    #[serde(with = "time::serde::rfc3339")]
    pub at: OffsetDateTime,
    /// Who: a user and a machine.
    pub who: String,
    /// What: the name of a [`Change`], or `pause`, `resume`.
    pub what: String,
    /// To which events or queue, as one would write it on the command line.
    pub filter: String,
    /// To how many events.
    pub events: u64,
    /// When it was taken back.
    #[serde(with = "time::serde::rfc3339::option")]
    pub undone_at: Option<OffsetDateTime>,
}

impl Action {
    /// An action that stands. For stores to fill in.
    #[must_use]
    pub fn new(no: i64, at: OffsetDateTime, who: String, what: String, filter: String) -> Self {
        Self { no, at, who, what, filter, events: 0, undone_at: None }
    }
}

/// What a relay says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RelayHeartbeat {
    /// Its name.
    pub relay: String,
    /// Its version; `None` of one that says nothing and is only known by its claims: a version before this was said.
    pub version: Option<String>,
    /// The machine.
    pub host: String,
    /// When it started.
    pub started_at: OffsetDateTime,
    /// How long ago it last gave a sign of life, by the database's clock.
    pub silent_for: Duration,
    /// It has ended as it should.
    pub has_stopped: bool,
    /// How its queues and sinks are, as JSON.
    pub report: String,
}

/// A relay says every 10 seconds how it is: one that has said nothing for so long is gone, or stands still.
const SILENT: Duration = Duration::from_secs(30);

impl RelayHeartbeat {
    /// It runs, as far as anybody can tell.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        !self.has_stopped && self.silent_for < SILENT
    }

    /// A relay that runs.
    #[must_use]
    pub fn new(relay: String, host: String, started_at: OffsetDateTime) -> Self {
        let (silent_for, report) = (Duration::ZERO, "{}".to_owned());
        Self { relay, version: None, host, started_at, silent_for, has_stopped: false, report }
    }
}

/// A key whose events wait for one of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BlockedKey {
    /// The queue.
    pub queue: String,
    /// The aggregate: type and id.
    pub key: (String, String),
    /// For how long.
    pub held_for: Duration,
    /// Why the event was not taken.
    pub reason: Option<String>,
    /// The event, with its type and how it stands; `None` when it is gone.
    pub head: Option<(Uuid, Option<String>, EventState)>,
    /// How many wait behind it, counted up to 1,000.
    pub waiting: u64,
}

impl BlockedKey {
    /// A key that waits for an event that is gone.
    #[must_use]
    pub fn new(queue: String, key: (String, String), held_for: Duration) -> Self {
        Self { queue, key, held_for, reason: None, head: None, waiting: 0 }
    }
}

/// A session of the database that others may wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Session {
    /// Its process; 0 where the database does not tell.
    pub pid: i64,
    /// Who it says it is.
    pub application: String,
    /// The database's user.
    pub user: String,
    /// How long its transaction has been open.
    pub open_for: Duration,
    /// Its last statement.
    pub query: String,
    /// It keeps everybody from the table.
    pub locks_table: bool,
}

impl Session {
    /// A session with an open transaction.
    #[must_use]
    pub fn new(pid: i64, open_for: Duration) -> Self {
        let (application, user, query) = (String::new(), String::new(), String::new());
        Self { pid, application, user, open_for, query, locks_table: false }
    }
}

/// The work of operators. Nothing here is needed to deliver events.
#[async_trait]
pub trait AdminStore: Send + Sync {
    /// The latest events that fit, at most `limit`. Where no index leads to them, only the latest `window` events of each queue and
    /// kind are looked at.
    async fn find(&self, filter: &EventFilter, window: u32, limit: u32) -> Result<FoundEvents, StoreError>;

    /// The ids of all events that fit, in the order of their `seq`. May take long.
    async fn ids(&self, filter: &EventFilter) -> Result<Vec<Uuid>, StoreError>;

    /// All that is known of one event.
    async fn story(&self, id: Uuid) -> Result<Option<EventHistory>, StoreError>;

    /// Changes those of the events that it fits, in one transaction: give it a few hundred at a time, in their order. Claims of their
    /// queues wait meanwhile. Says how many it has changed, and notes them with the action, if there is one.
    async fn change(&self, change: &Change, ids: &[Uuid], action: Option<i64>) -> Result<u64, StoreError>;

    /// Notes that somebody does something; returns the action's number.
    async fn begin_action(&self, who: &str, what: &str, filter: &str) -> Result<i64, StoreError>;

    /// What was done by hand, the latest first.
    async fn actions(&self, limit: u32) -> Result<Vec<Action>, StoreError>;

    /// The events of an action in the order of their `seq`, with the queue that each was in.
    async fn events_of(&self, action: i64) -> Result<Vec<(Uuid, String)>, StoreError>;

    /// Notes that an action was taken back. False when it has been before.
    async fn undone(&self, action: i64) -> Result<bool, StoreError>;

    /// Writes down how a relay is.
    async fn tell(&self, relay: &RelayHeartbeat) -> Result<(), StoreError>;

    /// The relays of the last day, by name.
    async fn relays(&self) -> Result<Vec<RelayHeartbeat>, StoreError>;

    /// Forgets a queue without events. False when it has some.
    async fn forget_queue(&self, queue: &str) -> Result<bool, StoreError>;

    /// Keys whose events wait for one of them, at most `limit`.
    async fn blocked_keys(&self, limit: u32) -> Result<Vec<BlockedKey>, StoreError>;

    /// Sessions that hold events back: with a lock on the table, or a transaction that has been open for long and has written to
    /// it. Never waits for a lock.
    async fn sessions(&self) -> Result<Vec<Session>, StoreError> {
        Ok(Vec::new())
    }

    /// Deletes what was noted long ago: a bounded part. True when there may be more.
    async fn tidy(&self) -> Result<bool, StoreError>;
}

/// How long the claims of a queue have it for themselves after a part of its events was changed, which took so long: twice that in the
/// mean. `random` draws from 0 to 1, for whoever claims at a steady beat could meet each part.
#[must_use]
pub fn turn_of_claims(took: Duration, random: f64) -> Duration {
    took.mul_f64(1.0 + 2.0 * random)
}
