//! Reports that explain why delivery is stuck: ordering keys that wait for an undelivered event, and database
//! sessions that hold locks or long transactions.

use std::time::Duration;

use serde::Serialize;
use uuid::Uuid;

use crate::EventState;

/// An ordering key whose later events are waiting because one event (the blocking event) could not be
/// delivered.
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
    /// Creates a report entry for a blocked key. The store fills in the details of the blocking event.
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
    /// Creates a report entry for a session whose transaction has been open for `open_for`. The store fills
    /// in the other fields.
    #[must_use]
    pub fn new(pid: i64, open_for: Duration) -> Self {
        let (application, user, query) = (String::new(), String::new(), String::new());
        Self { pid, application, user, open_for, query, locks_table: false }
    }
}
