//! The codes of `outbox why`, and their classification.
//!
//! A new code explains no stall until it is listed here, so it cannot hide one.

use outbox_runtime::stalls::Symptom;
use serde::Serialize;

/// The kind of a problem. Its serialized name is stable across releases, and has a section in
/// `docs/reference/diagnosis.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
#[serde(rename_all = "kebab-case")]
pub enum ReasonCode {
    ActionRunning,
    Behind,
    BlockedKey,
    BrokenAdoption,
    DatabaseError,
    Destination,
    EndpointDeadLetters,
    EndpointDelayed,
    EndpointDisabled,
    EndpointFailing,
    EndpointOutage,
    ExpiredClaims,
    Failed,
    HeadlessKey,
    LastAttempt,
    LimitOverride,
    Limited,
    LongRunning,
    Misconfigured,
    MissingStandby,
    MixedConsumers,
    NoProgress,
    NoRelay,
    NoWorker,
    OpenTransaction,
    Paused,
    PriorityIgnored,
    RejectedTokens,
    RetriedKey,
    ScheduleAhead,
    ScheduleConflict,
    ScheduleLate,
    ScheduleNotStarted,
    SchedulePaused,
    ScheduleSkipping,
    SinkDown,
    SinkPartlyDown,
    SlowDatabase,
    Snoozed,
    SourceStalled,
    Stalled,
    TableLock,
    UnfinishedAction,
    UnknownQueue,
    UnresponsiveRelay,
    Unserved,
    WorkersBusy,
    WorkersIdle,
}

impl ReasonCode {
    /// Returns whether the problem holds up a whole queue, even while it is too recent to need an operator's attention.
    pub(super) fn stops_queue(self) -> bool {
        use ReasonCode::*;
        matches!(
            self,
            Paused | UnknownQueue | Unserved | NoRelay | NoWorker | SinkDown | ActionRunning | Stalled
        )
    }

    /// Returns whether the problem concerns a relay, or its connection to a sink or a database.
    pub fn is_about_relays(self) -> bool {
        use ReasonCode::*;
        let is_about_sink = matches!(self, SinkDown | SinkPartlyDown | Destination | Misconfigured);
        let is_about_database =
            matches!(self, DatabaseError | TableLock | SlowDatabase | MissingStandby | SourceStalled);
        is_about_sink
            || is_about_database
            || matches!(self, NoRelay | Unserved | UnresponsiveRelay | Stalled | ExpiredClaims)
    }

    /// Returns whether the problem accounts for a stall in its queue, which then needs no report of its own.
    pub(super) fn explains(self, symptom: Symptom) -> bool {
        use ReasonCode::*;
        use Symptom::{DeadLetters, IdleLine, KeyBehindFailure, KeyBehindRun, KeyBlocked, Waiting};
        let is_backlog = matches!(symptom, Waiting | Symptom::Behind);
        match self {
            UnknownQueue | Unserved | NoRelay | NoWorker | SinkDown | Stalled | Destination
            | Misconfigured | UnfinishedAction => is_backlog || matches!(symptom, KeyBlocked | IdleLine),
            DatabaseError | ExpiredClaims | OpenTransaction | UnresponsiveRelay => {
                is_backlog || matches!(symptom, KeyBlocked | KeyBehindRun)
            }
            BlockedKey => symptom == KeyBehindFailure,
            HeadlessKey => symptom == KeyBlocked,
            Failed => symptom == DeadLetters,
            EndpointOutage => symptom == Symptom::EndpointOutage,
            _ => false,
        }
    }

    /// Returns whether a table lock or a missing standby can cause the problem. For example, a relay cannot
    /// send heartbeats while SQLite is locked.
    pub(super) fn is_lock_symptom(self) -> bool {
        use ReasonCode::*;
        let is_about_process = matches!(
            self,
            NoRelay | NoWorker | UnresponsiveRelay | DatabaseError | Stalled | ScheduleLate | SourceStalled
        );
        is_about_process
            || matches!(
                self,
                ExpiredClaims | OpenTransaction | NoProgress | Behind | WorkersIdle | WorkersBusy
            )
    }
}
