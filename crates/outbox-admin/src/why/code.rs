//! The codes of `outbox why`, and their classification.
//!
//! The matches on [`ReasonCode`] have no wildcard, so that a new code does not compile until it is classified.

use outbox_runtime::stalls::Symptom;
use serde::Serialize;

/// The kind of a problem. Its serialized name is stable across releases, and has a section in
/// `docs/troubleshooting.md`.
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
    Limited,
    LongRunning,
    Misconfigured,
    MissingTenant,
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
    Stalled,
    TableLock,
    UnfinishedAction,
    UnknownQueue,
    UnresponsiveRelay,
    Unserved,
    WorkersBusy,
    WorkersIdle,
}

/// What a problem holds up, even while it is too recent to need an operator's attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Impact {
    WholeQueue,
    SomeEvents,
    Nothing,
}

impl ReasonCode {
    pub(super) fn impact(self) -> Impact {
        use ReasonCode::*;
        match self {
            Paused | UnknownQueue | Unserved | NoRelay | NoWorker | SinkDown | ActionRunning | Stalled
            | SlowDatabase | EndpointOutage => Impact::WholeQueue,
            Behind | BlockedKey | DatabaseError | Destination | ExpiredClaims | HeadlessKey | Limited
            | Misconfigured | MixedConsumers | NoProgress | OpenTransaction | RetriedKey | SinkPartlyDown
            | TableLock | UnresponsiveRelay => Impact::SomeEvents,
            RejectedTokens | WorkersIdle | WorkersBusy | LastAttempt | LongRunning | PriorityIgnored
            | Failed | ScheduleAhead | ScheduleConflict | ScheduleLate | SchedulePaused
            | ScheduleSkipping | ScheduleNotStarted | Snoozed | BrokenAdoption | UnfinishedAction
            | EndpointDeadLetters | EndpointDelayed | EndpointDisabled | EndpointFailing | MissingTenant => {
                Impact::Nothing
            }
        }
    }

    /// Returns whether the problem accounts for a stall in its queue, which then needs no report of its own.
    pub(super) fn explains(self, symptom: Symptom) -> bool {
        use ReasonCode::*;
        let is_unclaimed = matches!(symptom, Symptom::Waiting | Symptom::Skipped | Symptom::Behind);
        let is_postponed = matches!(symptom, Symptom::KeyBlocked | Symptom::Snoozing | Symptom::IdleLine);
        match self {
            UnknownQueue | Unserved | NoRelay | NoWorker | SinkDown | Stalled | SlowDatabase | TableLock
            | Destination | Misconfigured => is_unclaimed || is_postponed,
            ExpiredClaims | OpenTransaction | UnresponsiveRelay => {
                is_unclaimed || matches!(symptom, Symptom::KeyBlocked | Symptom::KeyBehindRun)
            }
            DatabaseError => is_unclaimed || is_postponed || symptom == Symptom::KeyBehindRun,
            Snoozed => is_postponed,
            EndpointOutage => symptom == Symptom::EndpointOutage,
            Failed => symptom == Symptom::DeadLetters,
            RetriedKey => matches!(symptom, Symptom::KeyBlocked | Symptom::Failing),
            BlockedKey => symptom == Symptom::KeyBehindFailure,
            HeadlessKey => symptom == Symptom::KeyBlocked,
            ScheduleLate => symptom == Symptom::ScheduleLate,
            ScheduleSkipping => symptom == Symptom::ScheduleSkipping,
            Behind | Limited | WorkersBusy => symptom == Symptom::Behind,
            // These describe a stall without giving its cause.
            LongRunning | NoProgress | WorkersIdle => false,
            ActionRunning | BrokenAdoption | LastAttempt | MixedConsumers | Paused | PriorityIgnored
            | ScheduleAhead | ScheduleConflict | ScheduleNotStarted | SchedulePaused | SinkPartlyDown
            | UnfinishedAction | RejectedTokens | EndpointDeadLetters | EndpointDelayed
            | EndpointDisabled | EndpointFailing | MissingTenant => false,
        }
    }

    /// Returns whether a table lock can cause the problem. For example, a relay cannot send heartbeats while SQLite is
    /// locked.
    pub(super) fn is_lock_symptom(self) -> bool {
        use ReasonCode::*;
        match self {
            NoRelay | UnresponsiveRelay | DatabaseError | Stalled | ExpiredClaims | OpenTransaction
            | NoProgress | Behind | NoWorker | WorkersIdle | WorkersBusy | ScheduleLate => true,
            ActionRunning | BlockedKey | Destination | Failed | HeadlessKey | LastAttempt | Limited
            | LongRunning | Misconfigured | MixedConsumers | Paused | PriorityIgnored | RetriedKey
            | SinkDown | SinkPartlyDown | SlowDatabase | TableLock | UnfinishedAction | UnknownQueue
            | Unserved | ScheduleAhead | ScheduleConflict | SchedulePaused | ScheduleSkipping
            | ScheduleNotStarted | Snoozed | BrokenAdoption | RejectedTokens | EndpointDeadLetters
            | EndpointDelayed | EndpointDisabled | EndpointFailing | EndpointOutage | MissingTenant => false,
        }
    }
}
