//! Diagnoses why events are not being delivered, for `outbox why`, `outbox check` and the web console.
//!
//! The diagnosis is a pure function of a [`View`]. Each reason code has a section in
//! `docs/troubleshooting.md`.

use std::time::Duration;

use anyhow::anyhow;
use outbox_sinks::ErrorKind;
use outbox_store::{BlockedKey, EventState, QueueStats, Session};

use super::format::{counted, duration, events_are, events_waiting, number, sentence, since};
use super::job_details::is_error;
use super::job_queue::JobQueueView;
use super::job_reasons::{job_reasons, work_command};
use super::reason::{Reason, Remedy, Severity};
use super::relay_view::RelayView;
use super::view::{MAX_BLOCKED_KEYS, View};
use crate::command::CommandLine;
use crate::status_report::error_kind_name;

/// How long events must wait before a missing relay is reported. This allows time for a restart.
const NO_RELAY_THRESHOLD: Duration = Duration::from_secs(30);

/// An open transaction is reported only if both the transaction and the oldest waiting event are at least
/// this old.
const OPEN_TRANSACTION_THRESHOLD: Duration = Duration::from_secs(10);

/// How long events must wait before a backlog is reported. A key that is still blocked by a deleted event is
/// reported after the same delay.
const BACKLOG_THRESHOLD: Duration = Duration::from_secs(60);

/// An event that is still being retried after this long is reported as a problem.
const RETRY_THRESHOLD: Duration = Duration::from_secs(5 * 60);

/// Maximum number of blocked keys that are reported individually. The rest are summarized.
const MAX_LISTED_KEYS: usize = 5;

/// Returns all problems that affect delivery, most severe first.
pub(crate) fn reasons(view: &View) -> Vec<Reason> {
    let mut reasons: Vec<Reason> = view.sessions.iter().filter_map(table_lock).collect();
    if view.is_locked && reasons.is_empty() {
        let text = "A query on the outbox tables timed out after 5 s. No blocking session was found. On PostgreSQL, your role may need pg_read_all_stats to see other sessions.";
        let title = "The database is slow or locked".to_owned();
        reasons.push(Reason::new("slow-database", Severity::Stopped, title, text.to_owned()));
    }
    reasons.extend(keys(view));
    for queue in &view.queues {
        let own = queue_reasons(view, queue);
        let is_late = |at_least| queue.oldest_pending_age.is_some_and(|age| age >= at_least);
        let is_explained =
            !own.is_empty() || reasons.iter().any(|reason| reason.queue.as_ref() == Some(&queue.queue));
        reasons.extend(own);
        if is_explained || view.jobs.contains_key(&queue.queue) || !is_late(OPEN_TRANSACTION_THRESHOLD) {
            continue;
        }
        match long_transaction(view) {
            Some(session) => reasons.push(open_transaction(queue, session)),
            None if is_late(BACKLOG_THRESHOLD) && !is_retried(view, queue) => reasons.push(behind(queue)),
            None => {}
        }
    }
    advise_move_before_resume(&mut reasons);
    reasons.extend(stalled(view));
    reasons.extend(failed(view));
    reasons.sort_by_key(|reason| (reason.severity, std::cmp::Reverse(reason.waiting)));
    reasons
}

impl View {
    /// Fails if the outbox tables are locked. The error describes the session that holds the lock.
    pub(crate) fn require_unlocked(&self) -> anyhow::Result<()> {
        if !self.is_locked {
            return Ok(());
        }
        let reason = reasons(self).into_iter().next();
        let text = reason.as_ref().map_or_else(String::new, Reason::paragraph);
        Err(anyhow!("the database query timed out. {text}"))
    }
}

/// Advises the operator to move events into a paused queue before resuming that queue. Resuming first would
/// let the queue's newer events overtake the moved events.
fn advise_move_before_resume(reasons: &mut [Reason]) {
    let remedies: Vec<Remedy> = reasons.iter().filter_map(|reason| reason.remedy.clone()).collect();
    for remedy in remedies {
        if let Remedy::Move { queue, to, .. } = remedy
            && let Some(paused) = reasons
                .iter_mut()
                .find(|reason| reason.code == "paused" && reason.queue.as_ref() == Some(&to))
        {
            paused.text = format!(
                "{} If the events in queue {queue:?} belong in the paused queue, move them before you resume the paused queue.",
                paused.text
            );
        }
    }
}

/// Returns whether any running relay has a version that predates heartbeats. The queues of such a relay are
/// unknown, so it could be serving any queue.
fn has_legacy_relay(view: &View) -> bool {
    view.relays.iter().any(|relay| relay.heartbeat.version.is_none() && relay.is_alive())
}

/// Returns whether any key in the queue has been blocked for less than `RETRY_THRESHOLD`. If so, an ordinary
/// retry probably explains the queue's delay.
fn is_retried(view: &View, queue: &QueueStats) -> bool {
    view.blocked.iter().any(|key| key.queue == queue.queue && key.held_for < RETRY_THRESHOLD)
}

fn long_transaction(view: &View) -> Option<&Session> {
    view.sessions
        .iter()
        .find(|session| !session.locks_table && session.open_for >= OPEN_TRANSACTION_THRESHOLD)
}

fn queue_reasons(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let (name, waiting) = (queue.queue.as_str(), queue.pending + queue.processing);
    let mut reasons = Vec::new();
    if queue.paused {
        let by = view.pauses.get(name).map_or_else(String::new, |(who, at)| {
            format!("Paused {} ago by {who}. ", duration(since(view.now, *at)))
        });
        let text = format!("{by}{}. Resume the queue to continue delivery.", events_waiting(waiting));
        let reason =
            Reason::new("paused", Severity::NeedsAttention, format!("Queue {name:?} is paused"), text);
        reasons.push(reason.of(queue).remedy(Remedy::Resume { queue: name.to_owned() }));
    }
    if let Some(jobs) = view.jobs.get(name) {
        reasons.extend(job_queue_reasons(view, queue, jobs));
        return reasons;
    }
    let relays: Vec<&RelayView> = view.serving(name).collect();
    if relays.is_empty() {
        if waiting > 0 && !queue.paused && !has_legacy_relay(view) {
            reasons.extend(unserved(view, queue));
        }
    } else if waiting > 0 {
        reasons.extend(sink_down(view, queue, &relays));
    }
    reasons.extend(alarms(view, queue));
    reasons
}

fn job_queue_reasons(view: &View, queue: &QueueStats, jobs: &JobQueueView) -> Vec<Reason> {
    let is_known = jobs.is_stored || view.configured.queues.contains(&queue.queue);
    if !is_known
        && !queue.paused
        && let Some(reason) = misspelt(view, queue)
    {
        return vec![reason];
    }
    let mut reasons = job_reasons(view, queue, jobs);
    // Running jobs often keep transactions open, so suspect a transaction only if the workers are idle.
    if let Some(idle) = reasons.iter_mut().find(|reason| reason.code == "workers-idle")
        && let Some(session) = long_transaction(view)
    {
        *idle = open_transaction(queue, session);
    }
    reasons
}

/// Treats `name` as a typo and returns the closest name in `served`. The maximum edit distance is 1, or 2 for
/// long names.
fn similar_queue<'n>(name: &str, served: &[&'n str]) -> Option<&'n str> {
    let distance = |other: &str| strsim::damerau_levenshtein(name, other);
    let max_distance = (name.chars().count() / 6).clamp(1, 2);
    served.iter().copied().filter(|other| distance(other) <= max_distance).min_by_key(|other| distance(other))
}

/// Reports an unknown queue whose name is almost that of a known queue.
fn misspelt(view: &View, queue: &QueueStats) -> Option<Reason> {
    let (name, waiting) = (queue.queue.as_str(), events_waiting(queue.pending + queue.processing));
    let reported = view.relays.iter().flat_map(|relay| relay.report.queues.keys());
    let stored = view.jobs.values().filter(|jobs| jobs.is_stored).map(|jobs| &jobs.stats.queue);
    let known = reported.chain(&view.configured.queues).chain(stored).map(String::as_str);
    let intended = similar_queue(name, &known.collect::<Vec<_>>()).filter(|intended| *intended != name)?;
    let consumer = if view.jobs.contains_key(intended) { "worker" } else { "relay" };
    let title = format!("No {consumer} serves queue {name:?}. Did you mean {intended:?}?");
    let text = format!(
        "{waiting}. To keep each key's events in order: (1) pause the target queue with `{}`, (2) correct the queue name in \
         the application, (3) move the events with the command shown, (4) resume the target queue with `{}`.",
        CommandLine::new("pause").operand(intended),
        CommandLine::new("resume").operand(intended)
    );
    let moved = Remedy::Move { queue: name.to_owned(), to: intended.to_owned(), events: queue.pending };
    Some(Reason::new("unknown-queue", Severity::NeedsAttention, title, text).of(queue).remedy(moved))
}

/// Explains why no running relay serves the queue.
fn unserved(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let count = queue.pending + queue.processing;
    let waiting = events_waiting(count);
    // If several relays used to serve this queue, report an unresponsive relay first. It is a likelier cause
    // than a relay that shut down normally.
    let previous = view.relays.iter().filter(|relay| relay.serves(name));
    let previous = previous.min_by_key(|relay| (relay.heartbeat.has_stopped, relay.heartbeat.silent_for));
    let is_configured = view.configured.queues.iter().any(|one| one == name);
    if previous.is_none() && !is_configured {
        if let Some(reason) = misspelt(view, queue) {
            return Some(reason);
        }
        let mut text = format!(
            "{waiting}. Add [queues.{name}] to a relay's configuration, or move the events to another queue."
        );
        // Jobs that have a key look like any other event until their first worker starts.
        if !view.uses_sinks() {
            text += &format!(
                " If the events are background jobs, you only need a worker: `{}`.",
                work_command(name)
            );
        }
        let reason =
            Reason::new("unserved", Severity::Stopped, format!("No relay serves queue {name:?}"), text);
        return Some(
            reason.of(queue).command(&CommandLine::new("move").option("queue", name).option("to", "QUEUE")),
        );
    }
    let age = queue.oldest_pending_age.unwrap_or_default();
    if age < NO_RELAY_THRESHOLD {
        return None;
    }
    let (title, text) = match previous {
        Some(relay) if relay.heartbeat.has_stopped => (
            format!("Queue {name:?}: its relay was shut down"),
            format!(
                "Relay {} shut down normally {} ago. {waiting}. Start the relay again.",
                relay.heartbeat.relay,
                duration(relay.heartbeat.silent_for)
            ),
        ),
        Some(relay) => (
            format!("Queue {name:?}: its relay is unresponsive"),
            format!(
                "Relay {} on {} has sent no heartbeat for {}. It has crashed, hung or lost its database connection. {waiting}. Restart the relay or check its log.",
                relay.heartbeat.relay,
                relay.heartbeat.host,
                duration(relay.heartbeat.silent_for)
            ),
        ),
        None if view.relays.iter().any(|relay| relay.is_alive() && !relay.report.is_worker) => (
            format!("No relay serves queue {name:?}"),
            format!(
                "{waiting} (oldest: {}). The running relays are not configured for this queue. Restart a relay with the current configuration.",
                duration(age)
            ),
        ),
        None => (
            format!("Queue {name:?}: no relay is running"),
            format!("{waiting} (oldest: {}). Start a relay.", duration(age)),
        ),
    };
    Some(Reason::new("no-relay", Severity::Stopped, title, text).of(queue).command(&CommandLine::new("run")))
}

/// Lowercase fragments of sink errors that indicate an authentication failure. They apply only to the
/// heartbeats of older relays, which have no error kind.
const REFUSED_LOGINS: [&str; 10] = [
    "http 401",
    "http 403",
    "unauthorized",
    "authentication failed",
    "authentication failure",
    "authorization violation",
    "access_refused",
    "access refused",
    "wrongpass",
    "noauth",
];

fn is_authentication_failure(error: &str, kind: Option<&str>) -> bool {
    let Some(kind) = kind else {
        let lowercase = error.to_lowercase();
        return REFUSED_LOGINS.iter().any(|words| lowercase.contains(words));
    };
    // An access error causes a sink outage only if all events get it, which points to the credentials.
    [ErrorKind::Authentication, ErrorKind::Access]
        .into_iter()
        .any(|known| kind == error_kind_name(Some(known)))
}

/// Reports a sink that is unavailable to some or all of the queue's relays.
fn sink_down(view: &View, queue: &QueueStats, relays: &[&RelayView]) -> Option<Reason> {
    let name = queue.queue.as_str();
    let down: Vec<_> = relays
        .iter()
        .filter_map(|relay| relay.sink_of(name))
        .filter_map(|(sink, report)| report.error.as_deref().map(|error| (sink, error, report)))
        .collect();
    let (sink, error, report) = down.first()?;
    let outage = duration(view.elapsed_since(report.since));
    if down.len() < relays.len() {
        let title = format!(
            "Queue {name:?}: sink {sink:?} is unavailable to {} of {} relays",
            down.len(),
            relays.len()
        );
        let text = format!("Failing for {outage}: {} The other relays report no error.", sentence(error));
        let reason = Reason::new("sink-partly-down", Severity::NeedsAttention, title, text);
        return Some(Reason { waiting: 0, ..reason.of(queue).command(&CommandLine::new("relays")) });
    }
    let (title, hint) = match is_authentication_failure(error, report.error_kind.as_deref()) {
        true => (
            format!("Queue {name:?}: authentication to sink {sink:?} failed"),
            "Update the credentials. The relay reloads secret files automatically. If the credentials are not in a secret file, restart the relay.",
        ),
        false => (
            format!("Queue {name:?}: sink {sink:?} is unavailable"),
            "Delivery resumes automatically when the sink recovers.",
        ),
    };
    let text = format!(
        "Failing for {outage}: {} {}. The outage does not use up retries. {hint}",
        sentence(error),
        events_waiting(queue.pending + queue.processing)
    );
    Some(
        Reason::new("sink-down", Severity::Stopped, title, text)
            .of(queue)
            .command(&CommandLine::new("check")),
    )
}

/// Reports two problems: events postponed because their destination is unavailable, and expired claims that
/// have not been recovered.
fn alarms(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let mut reasons = Vec::new();
    let Some(alarm) = view.alarms.iter().find(|alarm| alarm.queue == queue.queue) else { return reasons };
    let name = queue.queue.as_str();
    if alarm.snoozed > 0 {
        let error = alarm.reason.as_deref().unwrap_or("no error was recorded");
        let text = format!(
            "{} snoozed. Last error: {} The relay keeps retrying, and delivery resumes automatically once the destination is available.",
            events_are(alarm.snoozed),
            sentence(error)
        );
        let title = format!("Queue {name:?}: a destination is unavailable or slow");
        let reason = Reason::new("destination", Severity::NeedsAttention, title, text);
        let command = CommandLine::new("list").option("queue", name).option("status", "waiting");
        reasons.push(Reason { waiting: alarm.snoozed, ..reason.of(queue).command(&command) });
    }
    if alarm.expired_claims > 0 {
        let text = format!(
            "{} expired without being recovered. Either no running relay sweeps this queue, or another session has locked one of the claimed events.",
            counted(alarm.expired_claims, "claim")
        );
        let title = format!("Queue {name:?}: events are stuck in expired claims");
        let reason = Reason::new("expired-claims", Severity::NeedsAttention, title, text);
        reasons.push(Reason {
            waiting: queue.processing,
            ..reason.of(queue).command(&CommandLine::new("sweep"))
        });
    }
    reasons
}

/// Reports the blocked keys that need an operator's attention.
fn keys(view: &View) -> Vec<Reason> {
    let needs_attention = |key: &&BlockedKey| match &key.head {
        Some((_, _, EventState::Failed)) => true,
        // A job holds its key while it runs or is snoozed, however long that takes.
        Some((_, _, state)) if view.jobs.contains_key(&key.queue) => {
            *state == EventState::Waiting
                && key.held_for >= RETRY_THRESHOLD
                && key.reason.as_deref().is_some_and(is_error)
        }
        // Do not report retries during a sink outage, because the outage is reported separately.
        Some(_) => {
            let is_down =
                |relay: &RelayView| relay.sink_of(&key.queue).is_some_and(|(_, sink)| sink.error.is_some());
            key.held_for >= RETRY_THRESHOLD && !view.serving(&key.queue).any(is_down)
        }
        None => key.held_for >= BACKLOG_THRESHOLD,
    };
    let keys: Vec<&BlockedKey> = view.blocked.iter().filter(needs_attention).collect();
    let mut reasons: Vec<Reason> = keys.iter().take(MAX_LISTED_KEYS).map(|key| blocked(view, key)).collect();
    if keys.len() > MAX_LISTED_KEYS {
        reasons.push(remaining_keys(view, &keys[MAX_LISTED_KEYS..]));
    }
    reasons
}

/// Summarizes the blocked keys that are not reported individually.
fn remaining_keys(view: &View, keys: &[&BlockedKey]) -> Reason {
    let is_truncated = view.blocked.len() >= MAX_BLOCKED_KEYS as usize;
    let all_failed = keys.iter().all(|key| matches!(key.head, Some((_, _, EventState::Failed))));
    let title = format!(
        "{}{} blocked{}",
        if is_truncated { "At least " } else { "" },
        counted(keys.len() as u64, "more key"),
        if all_failed { " by failed events" } else { "" }
    );
    let total: u64 = view.queues.iter().map(|queue| queue.blocked_keys).sum();
    let mut text = format!("In total, {} keys are blocked.", number(total.max(view.blocked.len() as u64)));
    if let Some(error) = keys.iter().find_map(|key| key_error(view, key)) {
        text += &format!(" Example error: {}", sentence(error));
    }
    let reason = Reason::new("blocked-key", Severity::NeedsAttention, title, text)
        .command(&CommandLine::new("failed groups"));
    Reason { waiting: keys.iter().map(|key| key.waiting).sum(), ..reason }
}

fn key_error<'k>(view: &View, key: &'k BlockedKey) -> Option<&'k str> {
    key.reason.as_deref().filter(|reason| is_error(reason) || !view.jobs.contains_key(&key.queue))
}

fn blocked(view: &View, key: &BlockedKey) -> Reason {
    let name = format!("{}/{}", key.key.0, key.key.1);
    let error = sentence(key_error(view, key).unwrap_or("no error was recorded"));
    let waiting = events_waiting(key.waiting);
    let reason = match &key.head {
        Some((id, event_type, state)) => {
            let head = event_type.as_deref().unwrap_or("An event");
            match state {
                EventState::Failed => {
                    let title = format!("Key {name}: {waiting} behind a failed event");
                    let text = format!(
                        "{head} in queue {:?} failed: {error} Later events with this key are blocked to keep them in order. Fix the cause and retry the event, or discard it.",
                        key.queue
                    );
                    Reason::new("blocked-key", Severity::NeedsAttention, title, text)
                        .remedy(Remedy::Retry { id: *id })
                }
                _ => {
                    let title = match key.waiting {
                        0 => format!("Key {name}: an event is being retried repeatedly"),
                        _ => format!("Key {name}: {waiting} behind an event that is being retried"),
                    };
                    let text = format!(
                        "{head} in queue {:?} has been failing for {}. Last error: {error}",
                        key.queue,
                        duration(key.held_for)
                    );
                    let command = CommandLine::new("show").operand(id);
                    Reason::new("retried-key", Severity::NeedsAttention, title, text).command(&command)
                }
            }
        }
        None => {
            let title = format!("Key {name}: {waiting} behind a deleted event");
            let text = format!(
                "The event that blocked this key in queue {:?} was deleted. A running {} unblocks the key within a minute, or you can run a sweep now.",
                key.queue,
                if view.jobs.contains_key(&key.queue) { "worker" } else { "relay" }
            );
            Reason::new("headless-key", Severity::NeedsAttention, title, text)
                .command(&CommandLine::new("sweep"))
        }
    };
    Reason { queue: Some(key.queue.clone()), waiting: key.waiting, ..reason }
}

fn describe_session(session: &Session) -> String {
    match session.application.as_str() {
        "" => format!("pid {} (user {})", session.pid, session.user),
        application => format!("pid {} ({application}, user {})", session.pid, session.user),
    }
}

/// Returns a session's last statement, shortened to one line, and the SQL that terminates the session.
fn session_statements(session: &Session) -> (String, String) {
    let query = session.query.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(200).collect();
    (query, format!("SELECT pg_terminate_backend({})", session.pid))
}

/// Reports the session if it has locked an outbox table.
pub(crate) fn table_lock(session: &Session) -> Option<Reason> {
    session.locks_table.then(|| {
        if session.pid == 0 {
            let text = "Another process holds the SQLite write lock, for example a sqlite3 shell with an open transaction. Commit or roll back that transaction.";
            let title = "Delivery has stopped: the database is locked".to_owned();
            return Reason::new("table-lock", Severity::Stopped, title, text.to_owned());
        }
        let (query, end) = session_statements(session);
        let text = format!(
            "The lock is held by {}, whose transaction has been open for {}. Its last statement was `{query}`. Commit or roll back the transaction, or terminate the session with `{end}`.",
            describe_session(session),
            duration(session.open_for)
        );
        Reason::new("table-lock", Severity::Stopped, "Delivery has stopped: an outbox table is locked".to_owned(), text)
    })
}

/// Reports an open transaction as the likely cause of a delay that nothing else explains.
fn open_transaction(queue: &QueueStats, session: &Session) -> Reason {
    let (query, end) = session_statements(session);
    let text = format!(
        "The session with {} has a transaction that has been open for {} and has written or locked outbox rows. The transaction blocks any events that it has locked, and later events with the same keys. Its last statement was `{query}`. Commit or roll back the transaction, or terminate the session with `{end}`.",
        describe_session(session),
        duration(session.open_for)
    );
    let title = format!("Queue {:?}: an open transaction may be blocking events", queue.queue);
    Reason::new("open-transaction", Severity::NeedsAttention, title, text).of(queue)
}

/// Reports a backlog for which no cause was found.
fn behind(queue: &QueueStats) -> Reason {
    let text = format!(
        "{} (oldest: {}). No relay or sink problem was found, so this may be a normal backlog.",
        events_waiting(queue.pending + queue.processing),
        duration(queue.oldest_pending_age.unwrap_or_default())
    );
    let reason = Reason::new(
        "behind",
        Severity::NeedsAttention,
        format!("Queue {:?} has a backlog", queue.queue),
        text,
    );
    reason.of(queue).command(&CommandLine::new("status --watch"))
}

/// Reports relays that still send heartbeats but have stopped making progress.
fn stalled(view: &View) -> Vec<Reason> {
    let stalled = view.relays.iter().filter(|relay| relay.is_alive() && !relay.report.stalled.is_empty());
    stalled
        .map(|relay| {
            let text = format!(
                "These tasks are not making progress: {}. Restart the relay, and please report this as a bug.",
                relay.report.stalled.join(", ")
            );
            let title = format!("Relay {} has stalled", relay.heartbeat.relay);
            Reason::new("stalled", Severity::Stopped, title, text)
        })
        .collect()
}

/// Reports the number of dead letters. Events that wait behind a dead letter are reported separately.
fn failed(view: &View) -> Option<Reason> {
    let queues: Vec<&QueueStats> = view.queues.iter().filter(|queue| queue.failed > 0).collect();
    let count: u64 = queues.iter().map(|queue| queue.failed).sum();
    (count > 0).then(|| {
        let names: Vec<String> = queues
            .iter()
            .map(|queue| format!("{} in queue {:?}", number(queue.failed), queue.queue))
            .collect();
        let title = counted(count, "failed event");
        let text = format!("{}. Review the errors, then retry or discard the events.", names.join(", "));
        Reason::new("failed", Severity::Notice, title, text).command(&CommandLine::new("failed groups"))
    })
}

#[cfg(test)]
#[path = "reasons_tests.rs"]
mod tests;
