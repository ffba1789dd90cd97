//! Entries of the audit log, which records operator actions.

use serde::Serialize;
use time::OffsetDateTime;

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
    /// The command-line arguments that selected the affected events or queue, such as `--queue default`.
    pub filter: String,
    /// The number of events that the action changed.
    pub events: u64,
    /// When the action was undone, if it was.
    #[serde(with = "time::serde::rfc3339::option")]
    pub undone_at: Option<OffsetDateTime>,
}

impl Action {
    /// Creates an audit log entry with `events` set to 0 and no `undone_at`. The store fills in both fields.
    #[must_use]
    pub fn new(no: i64, at: OffsetDateTime, who: String, what: String, filter: String) -> Self {
        Self { no, at, who, what, filter, events: 0, undone_at: None }
    }
}
