//! Why events wait, and what to do about it: one rule a cause.

use std::time::Duration;

use anyhow::anyhow;
use outbox_store::{BlockedKey, EventState, QueueStats, Session};
use serde::Serialize;

use super::format::{duration, events, events_are, events_waiting, number, sentence, since};
use super::view::{RelayView, View};
use crate::command::CommandLine;

/// An event that waits for less is on its way.
const NO_RELAY_THRESHOLD: Duration = Duration::from_secs(30);

/// A transaction that is open for less is at work.
const OPEN_TRANSACTION_THRESHOLD: Duration = Duration::from_secs(10);

/// One that waits for more needs an explanation.
const BACKLOG_THRESHOLD: Duration = Duration::from_secs(60);

/// An event that has been tried again for so long may need a person.
const RETRY_THRESHOLD: Duration = Duration::from_secs(5 * 60);

/// Keys that are told one by one.
const MAX_LISTED_KEYS: usize = 5;

/// How much it matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Severity {
    /// Events do not go out.
    Stopped,
    /// Some wait for a person.
    #[serde(rename = "needs-you")]
    NeedsAttention,
    /// Nothing waits for it.
    #[serde(rename = "can-wait")]
    Notice,
}

/// What a click, or a command, does about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub(crate) enum Remedy {
    Resume { queue: String },
    Move { queue: String, to: String, events: u64 },
    Retry { id: uuid::Uuid },
}

/// One cause, with what it holds up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Reason {
    /// Stays the same from version to version.
    pub(crate) code: &'static str,
    pub(crate) severity: Severity,
    pub(crate) queue: Option<String>,
    /// What, in a few words.
    pub(crate) title: String,
    /// Why, and what to do.
    pub(crate) text: String,
    /// Events that wait for it.
    pub(crate) waiting: u64,
    /// What mends it, or says more.
    pub(crate) command: Option<String>,
    /// The same for a page's button, where a click can do it.
    pub(crate) remedy: Option<Remedy>,
}

impl Reason {
    fn new(code: &'static str, severity: Severity, title: String, text: String) -> Self {
        Self { code, severity, queue: None, title, text, waiting: 0, command: None, remedy: None }
    }

    fn of(self, queue: &QueueStats) -> Self {
        Self { queue: Some(queue.queue.clone()), waiting: queue.pending + queue.processing, ..self }
    }

    fn command(self, command: &CommandLine) -> Self {
        Self { command: Some(command.to_string()), ..self }
    }

    fn remedy(self, remedy: Remedy) -> Self {
        let command = match &remedy {
            Remedy::Resume { queue } => CommandLine::new("resume").operand(queue),
            Remedy::Move { queue, to, .. } => {
                CommandLine::new("move").option("queue", queue).option("to", to)
            }
            Remedy::Retry { id } => CommandLine::new("failed retry").option("id", id),
        };
        Self { remedy: Some(remedy), ..self.command(&command) }
    }
}

/// All that keeps events from going out, the worst first.
pub(crate) fn reasons(view: &View) -> Vec<Reason> {
    let mut reasons: Vec<Reason> = view.sessions.iter().filter_map(table_lock).collect();
    if view.is_locked && reasons.is_empty() {
        let text = "The tables of the outbox do not answer within 5 s. Who locks them cannot be seen: the role may lack pg_read_all_stats.";
        let title = "the database is slow, or locked".to_owned();
        reasons.push(Reason::new("slow-database", Severity::Stopped, title, text.to_owned()));
    }
    reasons.extend(keys(view));
    for queue in &view.queues {
        let own = queue_reasons(view, queue);
        let is_late = |at_least| queue.oldest_pending_age.is_some_and(|age| age >= at_least);
        let is_explained =
            !own.is_empty() || reasons.iter().any(|reason| reason.queue.as_ref() == Some(&queue.queue));
        reasons.extend(own);
        if is_explained || !is_late(OPEN_TRANSACTION_THRESHOLD) {
            continue;
        }
        match view
            .sessions
            .iter()
            .find(|session| !session.locks_table && session.open_for >= OPEN_TRANSACTION_THRESHOLD)
        {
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
    /// Fails where the tables are locked, with who locks them.
    pub(crate) fn require_unlocked(&self) -> anyhow::Result<()> {
        if !self.is_locked {
            return Ok(());
        }
        let reason = reasons(self).into_iter().next();
        let text = reason.map_or_else(String::new, |reason| format!("{}: {}", reason.title, reason.text));
        Err(anyhow!("the database does not answer in time: {text}"))
    }
}

/// Resuming the target of a pending move would let its newer events overtake the moved ones.
fn advise_move_before_resume(reasons: &mut [Reason]) {
    let remedies: Vec<Remedy> = reasons.iter().filter_map(|reason| reason.remedy.clone()).collect();
    for remedy in remedies {
        if let Remedy::Move { queue, to, .. } = remedy
            && let Some(paused) = reasons
                .iter_mut()
                .find(|reason| reason.code == "paused" && reason.queue.as_ref() == Some(&to))
        {
            paused.text =
                format!("{} If the events in {queue} belong here, move them before you resume.", paused.text);
        }
    }
}

/// Whether a relay older than those that say what they serve may serve it.
fn has_legacy_relay(view: &View) -> bool {
    view.relays.iter().any(|relay| relay.heartbeat.version.is_none() && relay.is_alive())
}

/// Whether its oldest event waits for a retry that is not long in coming.
fn is_retried(view: &View, queue: &QueueStats) -> bool {
    view.blocked.iter().any(|key| key.queue == queue.queue && key.held_for < RETRY_THRESHOLD)
}

fn queue_reasons(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let (name, waiting) = (queue.queue.as_str(), queue.pending + queue.processing);
    let mut reasons = Vec::new();
    if queue.paused {
        let by = view.pauses.get(name).map_or_else(String::new, |(who, at)| {
            format!("{who} paused it {} ago. ", duration(since(view.now, *at)))
        });
        let text = format!("{by}{} until it is resumed.", events_waiting(waiting));
        let reason = Reason::new("paused", Severity::NeedsAttention, format!("{name} is paused"), text);
        reasons.push(reason.of(queue).remedy(Remedy::Resume { queue: name.to_owned() }));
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

/// The served name that is almost this one: a transposed, missing or wrong letter, and a second one in long names.
fn intended<'n>(name: &str, served: &[&'n str]) -> Option<&'n str> {
    let distance = |other: &str| strsim::damerau_levenshtein(name, other);
    let max_distance = (name.chars().count() / 6).clamp(1, 2);
    served.iter().copied().filter(|other| distance(other) <= max_distance).min_by_key(|other| distance(other))
}

/// No relay reads the queue.
fn unserved(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let count = queue.pending + queue.processing;
    let (held, waiting) = (events(count), events_waiting(count));
    // One that died tells more than one that was stopped.
    let previous = view.relays.iter().filter(|relay| relay.serves(name));
    let previous = previous.min_by_key(|relay| (relay.heartbeat.has_stopped, relay.heartbeat.silent_for));
    let is_configured = view.configured.queues.iter().any(|one| one == name);
    if previous.is_none() && !is_configured {
        let reports = view.relays.iter().flat_map(|relay| relay.report.queues.keys()).map(String::as_str);
        let served: Vec<&str> = reports.chain(view.configured.queues.iter().map(String::as_str)).collect();
        if let Some(intended) = similar_queue(name, &served) {
            let title = format!("{name}: no relay reads this queue. Is it \"{intended}\"?");
            let text = format!(
                "It holds {held}. To keep each key's events in order: (1) pause the target queue with `{}`, (2) correct the name in \
                 the application, (3) move the events with the command shown, (4) resume the target queue with `{}`.",
                CommandLine::new("pause").operand(intended),
                CommandLine::new("resume").operand(intended)
            );
            let moved =
                Remedy::Move { queue: name.to_owned(), to: intended.to_owned(), events: queue.pending };
            return Some(
                Reason::new("unknown-queue", Severity::NeedsAttention, title, text).of(queue).remedy(moved),
            );
        }
        let text = format!(
            "It holds {held}, and is not served by any relay: add [queues.{name}] to a relay's configuration, or move them."
        );
        let reason =
            Reason::new("unserved", Severity::Stopped, format!("{name}: no relay reads this queue"), text);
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
            format!("{name}: its relay has been stopped"),
            format!(
                "{} ended {} ago, as it was told to. {waiting}. Start it again.",
                relay.heartbeat.relay,
                duration(relay.heartbeat.silent_for)
            ),
        ),
        Some(relay) => (
            format!("{name}: its relay is gone"),
            format!(
                "{} on {} has been silent for {}: it died, stands still, or cannot reach the database. {waiting}. Look at it there, or start it again.",
                relay.heartbeat.relay,
                relay.heartbeat.host,
                duration(relay.heartbeat.silent_for)
            ),
        ),
        None if view.relays.iter().any(RelayView::is_alive) => (
            format!("{name}: no relay serves it"),
            format!(
                "{waiting}, the oldest for {}. Those that run know nothing of it: restart one with this configuration.",
                duration(age)
            ),
        ),
        None => (
            format!("{name}: no relay runs"),
            format!("{waiting}, the oldest for {}. Start one.", duration(age)),
        ),
    };
    Some(Reason::new("no-relay", Severity::Stopped, title, text).of(queue).command(&CommandLine::new("run")))
}

/// What receivers and brokers say to a login that they refuse.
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

/// The relays cannot use the queue's sink.
fn sink_down(view: &View, queue: &QueueStats, relays: &[&RelayView]) -> Option<Reason> {
    let name = queue.queue.as_str();
    let down: Vec<_> = relays
        .iter()
        .filter_map(|relay| relay.sink_of(name))
        .filter_map(|(sink, report)| report.error.as_deref().map(|error| (sink, error, report.since)))
        .collect();
    let (sink, error, since) = down.first()?;
    let outage = duration(view.elapsed_since(*since));
    if down.len() < relays.len() {
        let title = format!("{name}: {} of {} relays cannot use {sink}", down.len(), relays.len());
        let text = format!("For {outage}: {} The others deliver.", sentence(error));
        let reason = Reason::new("sink-partly-down", Severity::NeedsAttention, title, text);
        return Some(Reason { waiting: 0, ..reason.of(queue).command(&CommandLine::new("relays")) });
    }
    let lowercase = error.to_lowercase();
    let is_auth_failure = REFUSED_LOGINS.iter().any(|words| lowercase.contains(words));
    let (title, hint) = match is_auth_failure {
        true => (
            format!("{name}: {sink} refuses the relay's login"),
            "Put valid credentials where the relay reads them: it tries them by itself.",
        ),
        false => (
            format!("{name}: {sink} takes nothing"),
            "It is asked again and again, and goes on by itself once it answers.",
        ),
    };
    let text = format!(
        "For {outage}: {} {} in order, and no try is lost. {hint}",
        sentence(error),
        events_waiting(queue.pending + queue.processing)
    );
    Some(
        Reason::new("sink-down", Severity::Stopped, title, text)
            .of(queue)
            .command(&CommandLine::new("check")),
    )
}

/// Events whose destination takes none, and claims that nobody sweeps.
fn alarms(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let mut reasons = Vec::new();
    let Some(alarm) = view.alarms.iter().find(|alarm| alarm.queue == queue.queue) else { return reasons };
    let name = queue.queue.as_str();
    if alarm.snoozed > 0 {
        let error = alarm.reason.as_deref().unwrap_or("no reason is known");
        let text = format!(
            "{} snoozed, to be tried again: {} Mend that; they go on by themselves, and others go on meanwhile.",
            events_are(alarm.snoozed, "event"),
            sentence(error)
        );
        let title = format!("{name}: a destination takes nothing");
        let reason = Reason::new("destination", Severity::NeedsAttention, title, text);
        let command = CommandLine::new("list").option("queue", name).option("status", "waiting");
        reasons.push(Reason { waiting: alarm.snoozed, ..reason.of(queue).command(&command) });
    }
    if alarm.expired_claims > 0 {
        let text = format!(
            "Claims past their lease that nobody has swept: {}. Their relay died, and no other one sweeps the queue, or somebody has locked one of their events.",
            number(alarm.expired_claims)
        );
        let title = format!("{name}: events are in the hands of a relay that is gone");
        let reason = Reason::new("expired-claims", Severity::NeedsAttention, title, text);
        reasons.push(Reason {
            waiting: queue.processing,
            ..reason.of(queue).command(&CommandLine::new("sweep"))
        });
    }
    reasons
}

/// Keys that wait for an event that a person must see to.
fn keys(view: &View) -> Vec<Reason> {
    let needs_attention = |key: &&BlockedKey| match &key.head {
        Some((_, _, EventState::Failed)) => true,
        // While a sink is down nothing else can be said of the events that are tried again for it.
        Some(_) => {
            let is_down =
                |relay: &RelayView| relay.sink_of(&key.queue).is_some_and(|(_, sink)| sink.error.is_some());
            key.held_for >= RETRY_THRESHOLD && !view.serving(&key.queue).any(is_down)
        }
        None => key.held_for >= BACKLOG_THRESHOLD,
    };
    let keys: Vec<&BlockedKey> = view.blocked.iter().filter(needs_attention).collect();
    let mut reasons: Vec<Reason> = keys.iter().take(MAX_LISTED_KEYS).map(|key| blocked(key)).collect();
    if keys.len() > MAX_LISTED_KEYS {
        let more = (keys.len() - MAX_LISTED_KEYS) as u64;
        let (title, text) = match more {
            1 => ("one more key waits".to_owned(), "It waits for an event that is not taken.".to_owned()),
            more => (
                format!("{} more keys wait", number(more)),
                "Each waits for an event that is not taken.".to_owned(),
            ),
        };
        let reason = Reason::new("blocked-key", Severity::NeedsAttention, title, text)
            .command(&CommandLine::new("failed groups"));
        reasons
            .push(Reason { waiting: keys[MAX_LISTED_KEYS..].iter().map(|key| key.waiting).sum(), ..reason });
    }
    reasons
}

fn blocked(key: &BlockedKey) -> Reason {
    let name = format!("{}/{}", key.key.0, key.key.1);
    let error = sentence(key.reason.as_deref().unwrap_or("no reason is known"));
    let waiting = events_waiting(key.waiting);
    let reason = match &key.head {
        Some((id, event_type, state)) => {
            let head = event_type.as_deref().unwrap_or("An event");
            match state {
                EventState::Failed => {
                    let title = format!("{name}: {waiting} behind one that failed");
                    let text = format!(
                        "{head} in {} was given up: {error} The rest of its key waits, so that nothing arrives out of order. Retry it once the cause is mended, or discard it.",
                        key.queue
                    );
                    Reason::new("blocked-key", Severity::NeedsAttention, title, text)
                        .remedy(Remedy::Retry { id: *id })
                }
                _ => {
                    let title = match key.waiting {
                        0 => format!("{name}: an event is tried again and again"),
                        _ => format!("{name}: {waiting} behind one that is tried again"),
                    };
                    let text = format!(
                        "{head} in {} has not been taken for {}: {error}",
                        key.queue,
                        duration(key.held_for)
                    );
                    let command = CommandLine::new("show").operand(id);
                    Reason::new("retried-key", Severity::NeedsAttention, title, text).command(&command)
                }
            }
        }
        None => {
            let title = format!("{name}: {waiting} for one that is gone");
            let text = format!(
                "Somebody has deleted the event that the key in {} waits for. It goes on within a minute, or by a sweep.",
                key.queue
            );
            Reason::new("headless-key", Severity::NeedsAttention, title, text)
                .command(&CommandLine::new("sweep"))
        }
    };
    Reason { queue: Some(key.queue.clone()), waiting: key.waiting, ..reason }
}

fn describe_session(session: &Session) -> String {
    match session.application.as_str() {
        "" => format!("pid {} of {}", session.pid, session.user),
        application => format!("pid {} ({application}, {})", session.pid, session.user),
    }
}

/// A session's last statement, in a line, and how it is ended.
fn session_statements(session: &Session) -> (String, String) {
    let query = session.query.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(200).collect();
    (query, format!("SELECT pg_terminate_backend({})", session.pid))
}

/// A session that keeps everybody from a table.
pub(crate) fn table_lock(session: &Session) -> Option<Reason> {
    session.locks_table.then(|| {
        if session.pid == 0 {
            let text = "Another process holds the file's write lock: a transaction that is not committed, such as in a sqlite3 shell. Events wait until it ends.";
            let title = "the database is locked".to_owned();
            return Reason::new("table-lock", Severity::Stopped, title, text.to_owned());
        }
        let (query, end) = session_statements(session);
        let text = format!(
            "{} has had a transaction open for {} that everybody waits for. Its last statement: {query}. It ends by itself, or by: {end}",
            describe_session(session),
            duration(session.open_for)
        );
        Reason::new("table-lock", Severity::Stopped, "a table of the outbox is locked".to_owned(), text)
    })
}

/// One that may have events in its hands, where nothing else explains why they wait.
fn open_transaction(queue: &QueueStats, session: &Session) -> Reason {
    let (query, end) = session_statements(session);
    let text = format!(
        "{} has had a transaction open for {}, and has written to the outbox or locked events in it: these, and what comes after them in their keys, wait. Its last statement: {query}. Commit it, or: {end}",
        describe_session(session),
        duration(session.open_for)
    );
    let title = format!("{}: an open transaction holds events", queue.queue);
    Reason::new("open-transaction", Severity::NeedsAttention, title, text).of(queue)
}

/// Nothing is wrong, and yet events wait.
fn behind(queue: &QueueStats) -> Reason {
    let text = format!(
        "{}, the oldest for {}. A relay serves the queue and its sink answers: they may just be many.",
        events_waiting(queue.pending + queue.processing),
        duration(queue.oldest_pending_age.unwrap_or_default())
    );
    let reason = Reason::new("behind", Severity::NeedsAttention, format!("{} is behind", queue.queue), text);
    reason.of(queue).command(&CommandLine::new("status --watch"))
}

/// Relays that run and stand still.
fn stalled(view: &View) -> Vec<Reason> {
    let stalled = view.relays.iter().filter(|relay| relay.is_alive() && !relay.report.stalled.is_empty());
    stalled
        .map(|relay| {
            let text = format!(
                "No progress in: {}. Restart it, and please report it.",
                relay.report.stalled.join(", ")
            );
            let title = format!("{} makes no progress", relay.heartbeat.relay);
            Reason::new("stalled", Severity::Stopped, title, text)
        })
        .collect()
}

/// Failed events that nothing waits for.
fn failed(view: &View) -> Option<Reason> {
    let queues: Vec<&QueueStats> = view.queues.iter().filter(|queue| queue.failed > 0).collect();
    let count: u64 = queues.iter().map(|queue| queue.failed).sum();
    (count > 0).then(|| {
        let names: Vec<String> =
            queues.iter().map(|queue| format!("{} in {}", number(queue.failed), queue.queue)).collect();
        let title = format!("{} FAILED event{}", number(count), if count == 1 { "" } else { "s" });
        let text =
            format!("{}. What failed is kept until somebody retries or discards it.", names.join(", "));
        Reason::new("failed", Severity::Notice, title, text).command(&CommandLine::new("failed groups"))
    })
}

#[cfg(test)]
#[path = "reasons_tests.rs"]
mod tests;
