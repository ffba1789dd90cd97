//! Reports that explain why delivery is stuck: blocked ordering keys, postponed events, open claims, and
//! database sessions that hold locks.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use uuid::Uuid;

use crate::EventState;

/// An ordering key whose later events are waiting because one event (the blocking event) could not be
/// delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BlockedKey {
    /// The queue in which the key is blocked.
    pub queue: String,
    /// The aggregate type and the aggregate id.
    pub key: (String, String),
    /// How long the key has been blocked, including the time that the blocking event waited for its first attempt.
    pub held_for: Duration,
    /// Why the blocking event could not be delivered.
    pub reason: Option<String>,
    /// The id, type and state of the blocking event. `None` if that event no longer exists.
    pub head: Option<(Uuid, Option<String>, EventState)>,
    /// The number of events waiting behind the blocking event, capped at 1,000. The cap is lower if more than
    /// 100 keys are returned.
    pub waiting: u64,
    /// Whether `waiting` has reached its cap, so that more events may be waiting.
    pub is_capped: bool,
}

impl BlockedKey {
    /// Creates a report entry for a blocked key. The store fills in the details of the blocking event.
    #[must_use]
    pub fn new(queue: String, key: (String, String), held_for: Duration) -> Self {
        Self { queue, key, held_for, reason: None, head: None, waiting: 0, is_capped: false }
    }
}

/// A database session that may be blocking delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Session {
    /// The session's process id, or 0 if the database does not report one.
    pub pid: i64,
    /// The application name that the client reported.
    pub application: String,
    /// The database user that the session runs as.
    pub user: String,
    /// How long the session's transaction has been open, or zero if `is_hidden` is set.
    pub open_for: Duration,
    /// The session's most recent statement.
    pub query: String,
    /// Whether the session holds a lock that blocks other sessions from using the outbox table.
    pub locks_table: bool,
    /// Whether the lock also blocks queries that only read.
    pub blocks_reads: bool,
    /// Whether the lock affects only tables that delivery does not need, such as the audit log.
    pub spares_delivery: bool,
    /// Whether the database hides the session's statement and transaction age from the current role.
    pub is_hidden: bool,
    /// The process id and the statement of the first session that waits for this one in order to lock a table. It is
    /// set only if this session's own locks would block nothing else.
    #[serde(skip)]
    pub waiter: Option<(i64, String)>,
}

impl Session {
    /// Creates a report entry for a session whose transaction has been open for `open_for`. The store fills
    /// in the other fields.
    #[must_use]
    pub fn new(pid: i64, open_for: Duration) -> Self {
        let (application, user, query) = (String::new(), String::new(), String::new());
        Self {
            pid,
            application,
            user,
            open_for,
            query,
            locks_table: false,
            blocks_reads: false,
            spares_delivery: false,
            is_hidden: false,
            waiter: None,
        }
    }
}

/// A transaction whose row locks keep events of a queue from being claimed or recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowLock {
    /// The affected queue.
    pub queue: String,
    /// The session that holds the locks.
    pub session: Session,
    /// The number of locked events that were found, or `None` if the whole queue is locked.
    pub events: Option<u64>,
}

impl RowLock {
    /// Creates a report entry for a session that has locked the whole queue.
    #[must_use]
    pub fn new(queue: String, session: Session) -> Self {
        Self { queue, session, events: None }
    }
}

/// The events of a queue that wait for another attempt after the same error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PostponedEvents {
    /// The events' queue.
    pub queue: String,
    /// The error of their last attempt.
    pub error: String,
    /// The value of their `destination` column.
    pub destination: Option<String>,
    /// Whether they are snoozed, which means that their last attempt did not count toward `max_retries`.
    pub is_snoozed: bool,
    /// The number of events.
    pub events: u64,
    /// The highest number of failed attempts among them.
    pub attempts: u32,
    /// The longest time that any of them has waited since its last attempt.
    pub waited: Duration,
    /// The time until the first of them is due.
    pub due_in: Duration,
    /// Whether the scan of the queue reached its limit, so that there may be more such events.
    pub is_capped: bool,
    /// The number of events of each type.
    pub types: BTreeMap<Option<String>, u64>,
    /// The id of one of the events.
    pub example: Option<Uuid>,
}

impl PostponedEvents {
    /// Combines the adjacent rows of a store's `postponed.sql` that differ only in their type.
    #[must_use]
    pub fn combine_types(mut rows: Vec<Self>) -> Vec<Self> {
        rows.dedup_by(|row, group| {
            let is_same = (&row.queue, row.is_snoozed, &row.error, &row.destination)
                == (&group.queue, group.is_snoozed, &group.error, &group.destination);
            if is_same {
                group.events += row.events;
                group.attempts = group.attempts.max(row.attempts);
                (group.waited, group.due_in) = (group.waited.max(row.waited), group.due_in.min(row.due_in));
                group.types.append(&mut row.types);
            }
            is_same
        });
        rows
    }
}

/// An unfinished action's hold on a queue, which prevents claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The queue's name.
    pub queue: String,
    /// The action's number.
    pub action: i64,
    /// Whether a process works on the action. Only a move that has changed some of its events keeps its hold without one.
    pub is_running: bool,
}

/// The open claims of one relay or worker process in one queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenClaims {
    /// The claims' queue.
    pub queue: String,
    /// The name of the process that holds them.
    pub relay: String,
    /// The number of claimed events.
    pub events: u64,
    /// The number of expired claims that a sweep should already have recovered.
    pub overdue: u64,
    /// The time until the last lease expires.
    pub expires_in: Duration,
}
