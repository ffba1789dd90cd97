//! The kinds of operator action, and what each of them applies to.
//!
//! The matches here have no wildcard, so that a new kind does not compile until it is classified.

use outbox_runtime::jobs::policy::POLICY_ACTION;
use outbox_runtime::stalls::Survey;
use outbox_store::{Action, Change, ChangeKind, EventState};

use crate::command_line::CommandLine;

/// The kind of an entry in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionKind {
    /// A bulk action that changes events.
    Change(ChangeKind),
    /// Both steps of `outbox retry` in one action.
    RetryAll,
    Pause,
    Resume,
    Forget,
    ForgetTenant,
    AdvanceSeq,
    Policy,
    /// A change or a reset of an override.
    Limit,
    Schedule(ScheduleAction),
    /// A kind that a later release has recorded.
    Unknown,
}

impl ActionKind {
    pub(crate) const CANCEL: Self = Self::Change(ChangeKind::Cancel);
    pub(crate) const MOVE: Self = Self::Change(ChangeKind::Move);

    pub fn of(action: &Action) -> Self {
        let others = [
            Self::RetryAll,
            Self::Pause,
            Self::Resume,
            Self::Forget,
            Self::ForgetTenant,
            Self::AdvanceSeq,
            Self::Policy,
            Self::Limit,
        ];
        let change = Change::named(&action.what, Some("")).map(|change| Self::Change(change.kind()));
        change
            .or_else(|| ScheduleAction::named(&action.what).map(Self::Schedule))
            .or_else(|| others.into_iter().find(|kind| kind.name() == action.what))
            .unwrap_or(Self::Unknown)
    }

    /// Returns the name that the audit log stores.
    pub fn name(self) -> &'static str {
        match self {
            Self::Change(change) => change.recorded().name(),
            Self::Pause => Survey::PAUSE_ACTION,
            Self::Resume => Survey::RESUME_ACTION,
            Self::RetryAll => "retry-all",
            Self::Forget => "forget",
            Self::ForgetTenant => "forget-tenant",
            Self::AdvanceSeq => "advance-seq",
            Self::Policy => POLICY_ACTION,
            Self::Limit => "limit",
            Self::Schedule(action) => action.name(),
            Self::Unknown => "unknown",
        }
    }

    pub(crate) fn can_undo(self) -> bool {
        use ChangeKind::*;
        match self {
            Self::Change(Discard | Cancel | CancelRunning | Move) => true,
            Self::Change(Retry | RetryNow | Release | Restore | Replay | Copy)
            | Self::RetryAll
            | Self::Pause
            | Self::Resume
            | Self::Forget
            | Self::ForgetTenant
            | Self::AdvanceSeq
            | Self::Policy
            | Self::Limit
            | Self::Schedule(_)
            | Self::Unknown => false,
        }
    }
}

/// What an operator can do with a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleAction {
    Run,
    Pause,
    Resume,
}

impl ScheduleAction {
    pub fn named(name: &str) -> Option<Self> {
        [Self::Run, Self::Pause, Self::Resume].into_iter().find(|action| action.name() == name)
    }

    /// Returns the name that the audit log stores.
    pub fn name(self) -> &'static str {
        match self {
            Self::Run => "run-schedule",
            Self::Pause => "pause-schedule",
            Self::Resume => "resume-schedule",
        }
    }

    pub(crate) fn verb(self) -> &'static str {
        self.name().trim_end_matches("-schedule")
    }

    pub fn command(self, schedule: &str) -> CommandLine {
        CommandLine::new(&format!("schedules {}", self.verb())).operand(schedule)
    }
}

/// Returns the event states that a change applies to.
pub(crate) fn eligible_states(change: ChangeKind) -> &'static [EventState] {
    match change {
        ChangeKind::Retry | ChangeKind::Discard => &[EventState::Failed],
        // An event that cannot be cancelled in flight returns to the queue if its delivery fails.
        ChangeKind::Cancel | ChangeKind::CancelRunning => &[EventState::Waiting, EventState::InFlight],
        ChangeKind::RetryNow | ChangeKind::Release => &[EventState::Waiting],
        ChangeKind::Restore => &[EventState::Discarded],
        ChangeKind::Replay | ChangeKind::Copy => &[EventState::Delivered],
        ChangeKind::Move => &[EventState::Waiting, EventState::Failed],
    }
}
