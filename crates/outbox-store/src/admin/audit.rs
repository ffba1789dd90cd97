//! Entries of the audit log, which records operator actions.

use std::time::Duration;

use serde::Serialize;
use time::OffsetDateTime;

/// An operator action, as recorded in the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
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
    /// Whether the action is still running, and if not, how it ended.
    pub state: ActionState,
    /// The number of selected events. `None` if the action has no recorded selection, such as a pause.
    pub total: Option<u64>,
    /// The number of selected events that could not be changed.
    pub skipped: u64,
    /// The error that ended a failed action.
    pub error: Option<String>,
    /// Whether the action is unfinished and still has its selection, so that it can be resumed or aborted.
    pub can_resume: bool,
    /// The time per event, if the rate is limited.
    #[serde(skip)]
    pub interval: Option<Duration>,
}

/// The state of an operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ActionState {
    /// A process is working on the action.
    Running,
    /// Every selected event was changed or skipped.
    Done,
    /// The action was stopped, or its process died.
    Interrupted,
    /// An error ended the action.
    Failed,
}

impl ActionState {
    /// Returns the name that the database and all output use for this state.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Done => "done",
            Self::Interrupted => "interrupted",
            Self::Failed => "failed",
        }
    }

    /// Parses a stored state. An action without one is done.
    #[must_use]
    pub fn of(name: Option<&str>) -> Self {
        let unfinished = [Self::Running, Self::Interrupted, Self::Failed];
        unfinished.into_iter().find(|state| Some(state.name()) == name).unwrap_or(Self::Done)
    }
}

impl Action {
    /// Creates an audit log entry for a finished action that changed no events. The store fills in the other fields.
    #[must_use]
    pub fn new(no: i64, at: OffsetDateTime, who: String, what: String, filter: String) -> Self {
        Self {
            no,
            at,
            who,
            what,
            filter,
            events: 0,
            undone_at: None,
            state: ActionState::Done,
            total: None,
            skipped: 0,
            error: None,
            can_resume: false,
            interval: None,
        }
    }
}
