//! Parses the states that lists accept.

use outbox_store::{EventFilter, EventState, Phase};

use super::filter;

/// A value of `--status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    State(EventState),
    Phase(Phase),
    /// The discarded events that were cancelled instead of being dead letters.
    Cancelled,
}

impl Status {
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.trim().to_lowercase().as_str() {
            "cancelled" | "canceled" => Ok(Self::Cancelled),
            "completed" => Ok(Self::State(EventState::Delivered)),
            _ => phase(text).map(Self::Phase).or_else(|_| filter::state(text).map(Self::State)),
        }
    }

    /// Limits `filter` to this status. The stores do not distinguish cancelled from discarded events.
    pub fn narrow(self, filter: &mut EventFilter) {
        match self {
            Self::State(state) => filter.states = vec![state],
            Self::Phase(phase) => filter.phase = Some(phase),
            Self::Cancelled => filter.states = vec![EventState::Discarded],
        }
    }
}

/// Parses the states that `outbox retry` applies to.
pub fn retryable(text: &str) -> Result<Status, &'static str> {
    let is_retryable = |status: &Status| {
        matches!(status, Status::State(EventState::Failed) | Status::Phase(Phase::Retrying | Phase::Snoozed))
    };
    Status::parse(text).ok().filter(is_retryable).ok_or("expected failed, retrying or snoozed")
}

/// Parses the name of a phase.
pub fn phase(text: &str) -> Result<Phase, &'static str> {
    let found = Phase::ALL.into_iter().find(|phase| phase.name().eq_ignore_ascii_case(text.trim()));
    found.ok_or("expected ready, delayed, retrying, snoozed or running")
}
