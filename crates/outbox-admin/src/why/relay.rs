//! Diagnoses relays that are missing, unresponsive, stalled or unable to use the database.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_runtime::process::database_errors::{CLAIMING, SETTLING};
use outbox_runtime::status::DatabaseErrorReport;
use outbox_store::QueueStats;

use super::code::ReasonCode;
use super::job::work_command;
use super::reason::{Reason, Remedy, Severity};
use super::worker::{process_name, process_subject};
use crate::command_line::CommandLine;
use crate::format::{counted, counted_waiting, duration, events, events_waiting, sentence};
use crate::status::view::View;
use outbox_runtime::status::{RelayState, RelayView};

/// A relay has missed a heartbeat if it has been silent for this long.
const MISSED_HEARTBEAT_THRESHOLD: Duration = Duration::from_secs(15);

/// An idle relay claims an event well within this time.
pub(super) const CLAIM_THRESHOLD: Duration = Duration::from_secs(3);

/// Reports a queue that has no responsive relay.
pub(super) fn missing_relay(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    if queue.paused || view.has_relay_without_heartbeat() {
        return None;
    }
    let (count, age) = (queue.pending + queue.processing, queue.oldest_pending_age.unwrap_or_default());
    let is_configured = view.configured.queues.iter().any(|one| one == name);
    let relays = view.relays.iter().filter(|relay| relay.serves(name));
    let last = relays.min_by_key(|relay| (!relay.is_alive(), relay.heartbeat.silent_for));
    let (title, shared_title, advice) = match last {
        Some(relay) if !relay.heartbeat.has_stopped => {
            let is_missed =
                relay.heartbeat.silent_for >= MISSED_HEARTBEAT_THRESHOLD && age >= CLAIM_THRESHOLD;
            // An empty queue that was removed from the configuration no longer needs a relay.
            let is_needed = count > 0 || is_configured || view.configured.queues.is_empty();
            return (is_needed && (is_missed || !relay.is_alive())).then(|| unresponsive(queue, relay));
        }
        None if count > 0 && !is_configured => {
            return Some(misspelt(view, queue).unwrap_or_else(|| unserved(view, queue)));
        }
        _ if queue.oldest_pending_age.is_none() => return None,
        Some(relay) => (
            format!("Queue {name:?}: its relay was shut down"),
            format!("Relay {} was shut down", relay.heartbeat.relay),
            format!(
                "Relay {} shut down normally {} ago. Start the relay again.",
                relay.heartbeat.relay,
                duration(relay.heartbeat.silent_for)
            ),
        ),
        None if view.relays.iter().any(|relay| relay.is_alive() && !relay.is_worker()) => (
            format!("No relay serves queue {name:?}"),
            "No relay serves some of the queues".to_owned(),
            "The running relays have another configuration. Restart a relay with the current one.".to_owned(),
        ),
        None => (
            format!("Queue {name:?}: no relay is running"),
            "No relay is running".to_owned(),
            "Start a relay.".to_owned(),
        ),
    };
    let text = format!("{} (oldest: {}). {advice}", events_waiting(count), duration(age));
    let reason = Reason::new(ReasonCode::NoRelay, Severity::Notice, title, text)
        .of(queue)
        .command(&CommandLine::new("run"));
    Some(Reason { shared_cause: Some((shared_title, advice)), ..reason })
}

fn describe_silence(relay: &RelayView) -> String {
    format!(
        "Relay {} on {} has sent no heartbeat for {}. It has crashed or hung, or it cannot write to the database, for example because the disk is full. It cannot report its errors without heartbeats, so check its log.",
        relay.heartbeat.relay,
        relay.heartbeat.host,
        duration(relay.heartbeat.silent_for)
    )
}

fn unresponsive(queue: &QueueStats, relay: &RelayView) -> Reason {
    let title = format!("Queue {:?}: its relay is unresponsive", queue.queue);
    let waiting = match queue.pending + queue.processing {
        0 => "No events are waiting yet".to_owned(),
        count => events_waiting(count),
    };
    let (silence, advice) = (describe_silence(relay), "If the relay has exited, start it again.");
    let shared_cause =
        (format!("Relay {} is unresponsive", relay.heartbeat.relay), format!("{silence} {advice}"));
    let reason =
        Reason::new(ReasonCode::NoRelay, Severity::Stopped, title, format!("{silence} {waiting}. {advice}"));
    Reason { shared_cause: Some(shared_cause), ..reason.of(queue).command(&CommandLine::new("run")) }
}

/// Reports a queue that is in no known configuration.
fn unserved(view: &View, queue: &QueueStats) -> Reason {
    let name = queue.queue.as_str();
    let mut text = format!(
        "{}. Add [queues.{name}] to a relay's configuration, or move the events to another queue.",
        events_waiting(queue.pending + queue.processing)
    );
    // Jobs that have a key look like any other event until their first worker starts.
    if !view.uses_sinks() {
        text +=
            &format!(" If the events are background jobs, you only need a worker: `{}`.", work_command(name));
    }
    let reason =
        Reason::new(ReasonCode::Unserved, Severity::Stopped, format!("No relay serves queue {name:?}"), text);
    reason.of(queue).command(&CommandLine::new("move").option("queue", name).option("to", "QUEUE"))
}

/// Treats `name` as a typo and returns the closest name in `served`. The maximum edit distance is 1, or 2 for
/// long names.
pub(super) fn similar_queue<'n>(name: &str, served: &[&'n str]) -> Option<&'n str> {
    let distance = |other: &str| strsim::damerau_levenshtein(name, other);
    let max_distance = (name.chars().count() / 6).clamp(1, 2);
    served.iter().copied().filter(|other| distance(other) <= max_distance).min_by_key(|other| distance(other))
}

/// Reports an unknown queue whose name is almost that of a known queue.
pub(super) fn misspelt(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let intended = similar_queue(name, &view.known_queues()).filter(|intended| *intended != name)?;
    let consumer = if view.jobs.contains_key(intended) { "worker" } else { "relay" };
    let (noun, count) = (view.noun(intended), queue.pending + queue.processing);
    let title = format!("No {consumer} serves queue {name:?}. Did you mean {intended:?}?");
    let text = format!(
        "{}. To keep each key's {noun}s in order: (1) pause the target queue with `{}`, (2) correct the queue name in \
         the application, (3) move the {noun}s with the command shown, (4) resume the target queue with `{}`.",
        counted_waiting(count, noun),
        CommandLine::new("pause").operand(intended),
        CommandLine::new("resume").operand(intended)
    );
    let moved = Remedy::Move { queue: name.to_owned(), to: intended.to_owned(), events: queue.pending };
    Some(Reason::new(ReasonCode::UnknownQueue, Severity::NeedsAttention, title, text).of(queue).remedy(moved))
}

/// Reports expired claims that have not been recovered, and the claims of unresponsive relays that are about to
/// expire.
pub(super) fn stuck_claims(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let name = queue.queue.as_str();
    let overdue = view.sweepable_claims(name);
    if overdue > 0 {
        let text = format!(
            "{} expired without being recovered. Either no running relay sweeps this queue, or another session has locked one of the claimed events.",
            counted(overdue, "claim")
        );
        let title = format!("Queue {name:?}: events are stuck in expired claims");
        let reason = Reason::new(ReasonCode::ExpiredClaims, Severity::NeedsAttention, title, text);
        return vec![reason.holding(name, queue.processing).command(&CommandLine::new("sweep"))];
    }
    // Without another relay, the queue's missing relay is the problem to report.
    let claims =
        view.claims.iter().filter(|claims| claims.queue == name && view.serving(name).next().is_some());
    claims
        .filter_map(|claims| {
            let relay = view.relays.iter().find(|relay| relay.heartbeat.relay == claims.relay)?;
            (relay.state() == RelayState::Unresponsive && relay.heartbeat.version.is_some())
                .then_some((claims, relay))
        })
        .map(|(claims, relay)| {
            let title = format!("Queue {name:?}: an unresponsive relay holds {}", events(claims.events));
            let when = match claims.expires_in.is_zero() {
                true => "at the next sweep".to_owned(),
                false => format!("once their lease expires in {}", duration(claims.expires_in)),
            };
            let text =
                format!("{} Another relay takes over the claimed events {when}.", describe_silence(relay));
            let reason = Reason::new(ReasonCode::UnresponsiveRelay, Severity::NeedsAttention, title, text);
            reason.holding(name, claims.events).command(&CommandLine::new("relays"))
        })
        .collect()
}

/// The relays on which one operation fails, each with its error.
type RelayErrors<'a> = Vec<(&'a RelayView, &'a DatabaseErrorReport)>;

/// Reports the database errors in the relays' heartbeats, once per queue and operation.
pub(super) fn database_errors(view: &View) -> Vec<Reason> {
    let mut failing: BTreeMap<_, RelayErrors<'_>> = BTreeMap::new();
    for relay in view.relays.iter().filter(|relay| relay.is_alive()) {
        for error in &relay.report.database_errors {
            let key = (error.queue.as_deref(), error.operation.as_str());
            failing.entry(key).or_default().push((relay, error));
        }
    }
    let reason = |((queue, operation), relays): ((Option<&str>, &str), RelayErrors<'_>)| {
        let (relay, error) = relays[0];
        let has_jobs = queue.is_some_and(|queue| view.jobs.contains_key(queue));
        let (noun, process) = (if has_jobs { "job" } else { "event" }, relay.kind());
        let problem = match operation {
            CLAIMING => format!("cannot claim {noun}s"),
            SETTLING if has_jobs => "cannot record the outcomes of jobs".to_owned(),
            SETTLING => "cannot record delivery results".to_owned(),
            _ => format!("gets a database error while {operation}"),
        };
        let others = match relays.len() as u64 - 1 {
            0 => String::new(),
            count => format!(
                " The same operation fails on {}.",
                counted(count, if has_jobs { "other worker" } else { "other relay" })
            ),
        };
        let repeats = match operation {
            SETTLING if has_jobs => " Jobs whose outcomes are lost run again.",
            SETTLING => " Events whose results are lost are delivered again.",
            _ => "",
        };
        let text = format!(
            "Failing for {}: {}{others}{repeats} The {process} keeps retrying. Fix the error in the database.",
            duration(Duration::from_secs(error.failing_for.max(1))),
            sentence(&error.error)
        );
        let queue = queue.and_then(|queue| view.queue(queue));
        let is_stopped = queue
            .is_some_and(|queue| operation == CLAIMING && view.serving(&queue.queue).count() <= relays.len());
        let severity = match queue {
            _ if is_stopped => Severity::Stopped,
            Some(_) => Severity::NeedsAttention,
            // Delivery does not depend on relay-wide operations, such as counting rows.
            None => Severity::Notice,
        };
        let title = match queue {
            Some(queue) => format!("Queue {:?}: {} {problem}", queue.queue, process_name(relay)),
            None => format!("{} {problem}", process_subject(relay)),
        };
        let reason = Reason::new(ReasonCode::DatabaseError, severity, title, text);
        match queue {
            Some(queue) if is_stopped => reason.of(queue),
            Some(queue) => reason.holding(&queue.queue, queue.processing),
            None => Reason { relay: Some(relay.heartbeat.relay.clone()), ..reason },
        }
    };
    failing.into_iter().map(reason).collect()
}

/// Reports relays that still send heartbeats but have stopped making progress.
pub(crate) fn stalled(view: &View) -> Vec<Reason> {
    let stalled = view.relays.iter().filter(|relay| relay.is_alive() && !relay.report.stalled.is_empty());
    stalled
        .map(|relay| {
            let text = format!(
                "These tasks are not making progress: {}. Restart the {}, and please report this as a bug.",
                relay.report.stalled.join(", "),
                relay.kind()
            );
            let title = format!("{} has stalled", process_subject(relay));
            let reason = Reason::new(ReasonCode::Stalled, Severity::Stopped, title, text);
            Reason { relay: Some(relay.heartbeat.relay.clone()), ..reason }
        })
        .collect()
}
