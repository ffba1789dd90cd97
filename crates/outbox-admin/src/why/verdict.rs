//! Summarizes a diagnosis: the overall verdict, the total of delayed events, and the state of each queue.

use outbox_runtime::stalls::QueueProgress;
use outbox_store::QueueStats;

use super::code::ReasonCode;
use super::reason::{Reason, Severity, merge_repeated};
use super::sink::sink_error;
use crate::format::{counted, counted_are, sentence};
use crate::status::view::View;

/// Accompanies the headline of [`Verdict::Noted`].
pub const NOT_STALLED: &str = "Nothing has stalled yet.";

/// The overall result of a diagnosis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every queue has a running relay that is making progress or has nothing to do.
    Healthy,
    /// There is no problem yet, but work is held up, a sink or a schedule does not run, or an operator has overridden a
    /// limit. This has the note's title.
    Noted(String),
    /// There is no problem yet, but these queues have no relay.
    NoRelay(Vec<String>),
    /// An operator has to act, and `outbox check` fails. The severity is a notice only for dead letters.
    Problems { severity: Severity, headline: String },
}

impl Verdict {
    /// Returns the verdict on one queue, or on all queues if `only` is `None`.
    pub fn of(view: &View, reasons: &[Reason], only: Option<&str>) -> Self {
        let in_scope = |name: &str| only.is_none_or(|only| only == name);
        let relevant = reasons.iter().filter(|reason| only.is_none_or(|only| view.affects(reason, only)));
        let (delays, notes): (Vec<&Reason>, Vec<_>) = relevant.partition(|reason| reason.is_problem());
        let Some(severity) = delays.iter().map(|reason| reason.severity).min() else {
            let reported = view.queues.iter().map(|queue| &queue.queue).filter(|name| {
                view.configured.queues.is_empty() && view.relays.iter().any(|relay| relay.serves(name))
            });
            let names = view.configured.queues.iter().chain(reported);
            let unserved: Vec<String> =
                names.filter(|name| in_scope(name) && lacks_relay(view, name)).cloned().collect();
            if !unserved.is_empty() {
                return Self::NoRelay(unserved);
            }
            let notes = notes.into_iter().filter(|note| is_headline(view, note));
            let largest = notes.min_by_key(|note| std::cmp::Reverse(note.waiting));
            return largest.map_or(Self::Healthy, |note| Self::Noted(note.title.clone()));
        };
        // Several problems can delay the same events, so a queue's sum is limited to the events that it has.
        let delayed = |queue: &QueueStats| {
            let own = delays.iter().filter(|reason| view.affects(reason, &queue.queue));
            own.map(|reason| reason.waiting).sum::<u64>().min(queue.pending + queue.processing)
        };
        let queues = || view.queues.iter().filter(|queue| in_scope(&queue.queue));
        let affected = || queues().filter(|queue| delayed(queue) > 0).map(|queue| queue.queue.as_str());
        let waiting: u64 = queues().map(delayed).sum();
        let noun = if affected().all(|queue| view.jobs.contains_key(queue)) { "job" } else { "event" };
        let about = if affected().any(|queue| view.is_estimate(queue)) { "About " } else { "" };
        let state = if waiting < queues().map(|queue| queue.pending).sum() { "held up" } else { "waiting" };
        let delays = merge_repeated(delays);
        let problems = counted(delays.len() as u64, "problem");
        let headline = match (waiting, &delays[..]) {
            (0, [one]) => sentence(&one.title),
            (0, _) => format!("{problems} found."),
            _ => format!("{about}{} {state}. {problems} found.", counted_are(waiting, noun)),
        };
        Self::Problems { severity, headline }
    }

    /// Returns the verdict in one or two sentences.
    pub fn headline(&self) -> String {
        match self {
            Self::Healthy => "No delivery problems found.".to_owned(),
            Self::Noted(title) => sentence(title),
            Self::NoRelay(queues) => match &queues[..] {
                [one] => format!("No relay is running for queue {one:?}."),
                _ => format!("No relay is running for {}.", counted(queues.len() as u64, "queue")),
            },
            Self::Problems { headline, .. } => headline.clone(),
        }
    }
}

/// Returns whether a note shows that not all is well. Short waits are normal in a busy queue, also at its limit.
fn is_headline(view: &View, note: &Reason) -> bool {
    let has_waited = |queue: &String| {
        view.survey.queues.get(queue).is_some_and(QueueProgress::has_backlog)
            || view.survey.holdups_of(queue).next().is_some()
    };
    match note.code {
        ReasonCode::LimitOverride
        | ReasonCode::SinkDown
        | ReasonCode::SinkPartlyDown
        | ReasonCode::ScheduleNotStarted => true,
        ReasonCode::Limited | ReasonCode::NoProgress => note.waiting > 0 && note.queue.iter().any(has_waited),
        _ => note.waiting > 0,
    }
}

fn lacks_relay(view: &View, queue: &str) -> bool {
    !view.jobs.contains_key(queue)
        && view.serving(queue).next().is_none()
        && !view.has_relay_without_heartbeat()
}

/// The most important fact about one queue's delivery. The more important states come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QueueState {
    Paused,
    Locked,
    DatabaseError,
    NoRelay,
    NoWorker,
    SinkUnavailable,
    DestinationUnavailable,
    KeysBlocked,
    Retrying,
    /// Work does not finish, and none of the states above is the cause.
    Stalled,
    Limited,
    Delayed,
    /// The queue is being served, and nothing delays its events.
    Enabled,
}

impl QueueState {
    pub fn of(view: &View, reasons: &[Reason], queue: &QueueStats) -> Self {
        let name = queue.queue.as_str();
        let stall = view.survey.stalled_for(name).map(|_| Self::Stalled);
        // An unfinished action or a lock on an auxiliary table does not delay a queue's events.
        let own = || {
            reasons.iter().filter(|reason| {
                // A notice must not replace the state of a stall.
                (stall.is_none() || reason.is_problem())
                    && view.affects(reason, name)
                    && (reason.queue.is_some() || reason.severity == Severity::Stopped)
            })
        };
        let implies = |reason: &Reason, state| Self::implied_by(reason.code) == state;
        let has = |state| own().any(|reason| implies(reason, state));
        match () {
            () if queue.paused || has(Self::Paused) => Self::Paused,
            // A locked table explains every other problem, but a locked row does not.
            () if own().any(|reason| reason.queue.is_none() && implies(reason, Self::Locked)) => Self::Locked,
            () if has(Self::DatabaseError) => Self::DatabaseError,
            () if lacks_relay(view, name) || has(Self::NoRelay) => Self::NoRelay,
            () if view.jobs.get(name).is_some_and(|jobs| jobs.workers.is_empty()) => Self::NoWorker,
            () if sink_error(view, name).is_some() => Self::SinkUnavailable,
            () => {
                own().map(|reason| Self::implied_by(reason.code)).chain(stall).min().unwrap_or(Self::Enabled)
            }
        }
    }

    /// Returns the state of a queue whose only problem has this code, unless [`Self::of`] finds a more specific one.
    fn implied_by(code: ReasonCode) -> Self {
        use ReasonCode::*;
        match code {
            TableLock | SlowDatabase | OpenTransaction => Self::Locked,
            DatabaseError | MissingStandby => Self::DatabaseError,
            NoRelay => Self::NoRelay,
            UnfinishedAction => Self::Paused,
            Destination | Misconfigured => Self::DestinationUnavailable,
            BlockedKey | HeadlessKey => Self::KeysBlocked,
            RetriedKey => Self::Retrying,
            EndpointOutage | SourceStalled => Self::Stalled,
            Limited => Self::Limited,
            ScheduleAhead | ScheduleConflict | ScheduleLate | SchedulePaused | ScheduleSkipping
            | ScheduleNotStarted | BrokenAdoption | RejectedTokens | EndpointDeadLetters
            | EndpointDelayed | EndpointDisabled | EndpointFailing | Failed | LastAttempt | LimitOverride
            | LongRunning | PriorityIgnored | Snoozed | WorkersBusy | WorkersIdle => Self::Enabled,
            ActionRunning | Behind | ExpiredClaims | MixedConsumers | NoProgress | NoWorker | Paused
            | SinkDown | SinkPartlyDown | Stalled | UnknownQueue | UnresponsiveRelay | Unserved => {
                Self::Delayed
            }
        }
    }

    /// Returns the state as `outbox status` prints it. These values are stable across releases.
    pub fn label(self) -> &'static str {
        match self {
            Self::Paused => "paused",
            Self::Locked => "locked",
            Self::DatabaseError => "database error",
            Self::NoRelay => "no relay",
            Self::NoWorker => "no worker",
            Self::SinkUnavailable => "sink unavailable",
            Self::DestinationUnavailable => "destination unavailable",
            Self::KeysBlocked => "keys blocked",
            Self::Retrying => "retrying",
            Self::Stalled => "stalled",
            Self::Limited => "limited",
            Self::Delayed => "delayed",
            Self::Enabled => "enabled",
        }
    }
}
