//! The state of one database's schema, as `outbox migrate status` prints it.

use outbox_admin::command_line::CommandLine;
use outbox_store::SchemaState;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::out;

/// From the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Current,
    Behind,
    Missing,
    Newer,
    /// A tenant's schema cannot be read.
    Error,
}

#[derive(Clone)]
pub(crate) struct SchemaStatus {
    pub(crate) state: State,
    applied: Option<i64>,
    known: Option<i64>,
    next_step: String,
}

impl SchemaStatus {
    pub(crate) fn of(state: &SchemaState) -> Self {
        let run_up = format!("run: {}", CommandLine::new("migrate up"));
        let (state, applied, known, next_step) = match *state {
            SchemaState::Missing => (State::Missing, None, None, run_up),
            SchemaState::Behind { applied, needed } => (State::Behind, Some(applied), Some(needed), run_up),
            SchemaState::Current { applied } => (State::Current, Some(applied), Some(applied), String::new()),
            SchemaState::Newer { applied, known } => {
                (State::Newer, Some(applied), Some(known), "use a newer outbox version".to_owned())
            }
        };
        Self { state, applied, known, next_step }
    }

    pub(crate) fn unreadable(error: String) -> Self {
        Self { state: State::Error, applied: None, known: None, next_step: error }
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        let mut json =
            serde_json::json!({ "state": self.state, "applied": self.applied, "known": self.known });
        if self.state == State::Error {
            json["error"] = self.next_step.as_str().into();
        }
        json
    }

    /// Returns the state, the two versions and the next step.
    pub(crate) fn cells(&self) -> [String; 4] {
        let version = |version: Option<i64>| version.map_or_else(|| "-".to_owned(), |v| v.to_string());
        let state = serde_json::json!(self.state).as_str().unwrap_or_default().to_owned();
        [state, version(self.applied), version(self.known), self.next_step.clone()]
    }

    pub(crate) fn print(&self, heading: &str) -> Result<(), Failure> {
        out::table([heading, "APPLIED", "LATEST KNOWN", "NEXT STEP"], &[self.cells()])
    }
}
