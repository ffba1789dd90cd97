//! Diagnoses events and jobs that wait for another attempt, because they failed, they snoozed themselves, their
//! destination is unavailable or their queue is misconfigured.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outbox_runtime::stalls::{Stall, Symptom};
use outbox_store::stored_error::StoredError;
use outbox_store::{BlockedKey, ChangeKind, EventState, PostponedEvents, QueueStats, StoredEvent};

use super::causes::{Cause, at_least, by_error};
use super::code::ReasonCode;
use super::job_details::is_error;
use super::reason::{Reason, Severity};
use super::sink::with_pause;
use super::types::{suggest_backlog, type_name};
use super::worker::failing_host;
use crate::command_line::CommandLine;
use crate::format::{
    capitalized, counted, counted_are, counted_waiting, duration, events_are, number, one, sentence,
};
use crate::status::error_text::without_numbers;
use crate::status::groups::{group_id_of, is_retry};
use crate::status::view::View;

/// Retries are routine for jobs, so they get a notice only after this time.
pub(super) const RETRY_THRESHOLD: Duration = Duration::from_mins(5);

/// More retries with one error get a notice at once.
const MAX_ROUTINE_RETRIES: u64 = 9;

/// Maximum number of destinations that one reason names.
const MAX_NAMED_DESTINATIONS: usize = 3;

#[derive(Clone, Copy)]
enum Evidence<'a> {
    Events(&'a PostponedEvents),
    /// A key whose blocking event waits for another attempt.
    Key(&'a BlockedKey),
}

/// The totals of the events that have one cause.
#[derive(Default)]
struct Totals<'a> {
    events: u64,
    /// The number of later events that wait for them.
    behind: u64,
    is_capped: bool,
    attempts: u32,
    waited: Duration,
    due_in: Option<Duration>,
    /// The key that has been blocked the longest.
    key: Option<&'a BlockedKey>,
    destinations: BTreeSet<&'a str>,
    /// The number of events of each type.
    types: BTreeMap<&'a str, u64>,
    /// One of the events, if any was read.
    example: Option<&'a StoredEvent>,
}

impl<'a> Totals<'a> {
    fn of(view: &'a View, items: &[Evidence<'a>]) -> Self {
        let (mut totals, mut keys) = (Self::default(), 0);
        for item in items {
            match *item {
                Evidence::Events(group) => {
                    totals.events += group.events;
                    totals.is_capped |= group.is_capped;
                    totals.attempts = totals.attempts.max(group.attempts);
                    totals.waited = totals.waited.max(group.waited);
                    // Deliveries in a line have no due time. They get here if their queue has lost its endpoints.
                    if StoredError::parse(&group.error) != StoredError::WaitingForEndpoint {
                        totals.due_in = Some(totals.due_in.map_or(group.due_in, |due| due.min(group.due_in)));
                    }
                    for (name, count) in &group.types {
                        if let Some(name) = name {
                            *totals.types.entry(name).or_default() += count;
                        }
                    }
                    totals.example = totals.example.or_else(|| view.examples.get(&group.example?));
                    totals.destinations.extend(view.destination(&group.queue, group.destination.as_deref()));
                }
                Evidence::Key(key) => {
                    (keys, totals.behind) = (keys + 1, totals.behind + key.waiting);
                    totals.is_capped |= key.is_capped;
                    totals.key = totals.key.filter(|other| other.held_for >= key.held_for).or(Some(key));
                }
            }
        }
        totals.events = totals.events.max(keys);
        totals
    }

    /// Returns a sentence about the later events, with a leading space, if there are any.
    fn describe_behind(&self, noun: &str) -> String {
        match self.behind {
            0 => String::new(),
            count => {
                let waiting = format!("{}{}", at_least(self.is_capped), counted_waiting(count, noun));
                format!(" {} behind {}.", capitalized(&waiting), if self.events == 1 { "it" } else { "them" })
            }
        }
    }

    /// Names the destinations, as in `destination "a"` or `destinations "a", "b", "c" and 2 more`.
    fn describe_destinations(&self) -> Option<String> {
        let names = self.destinations.iter().take(MAX_NAMED_DESTINATIONS).map(|name| format!("{name:?}"));
        let names = names.collect::<Vec<_>>().join(", ");
        match self.destinations.len() {
            0 => None,
            1 => Some(format!("destination {names}")),
            2..=MAX_NAMED_DESTINATIONS => Some(format!("destinations {names}")),
            count => Some(format!("destinations {names} and {} more", count - MAX_NAMED_DESTINATIONS)),
        }
    }
}

/// Returns one reason per error of the queue's postponed events. Events that wait for an unavailable sink are
/// left out, because the outage is reported separately.
pub(super) fn retry_reasons(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let name = queue.queue.as_str();
    let is_own =
        |error: &str| is_error(error) && !matches!(StoredError::parse(error), StoredError::SinkIsDown { .. });
    let groups = view.postponed.iter().filter(|group| group.queue == name && is_own(&group.error));
    let (snoozed, retried): (Vec<_>, Vec<_>) = groups.partition(|group| group.is_snoozed);
    let snooze_errors: BTreeSet<String> = snoozed.iter().map(|group| without_numbers(&group.error)).collect();
    let [mut snoozed, mut retried] = [snoozed, retried].map(|groups| {
        groups.into_iter().map(|group| (group.error.as_str(), Evidence::Events(group))).collect::<Vec<_>>()
    });
    let is_jobs = view.jobs.contains_key(name);
    for key in view.blocked.iter().filter(|key| key.queue == name) {
        let Some(error) = key.reason.as_deref().filter(|error| is_own(error)) else { continue };
        match key.head {
            // A job holds its key while it runs, however long that takes.
            Some((_, _, EventState::InFlight)) if is_jobs => {}
            Some((_, _, EventState::Waiting | EventState::InFlight)) => {
                let is_snoozed = snooze_errors.contains(&without_numbers(error));
                if is_snoozed { &mut snoozed } else { &mut retried }.push((error, Evidence::Key(key)));
            }
            _ => {}
        }
    }
    let weight = |item: &Evidence<'_>| match item {
        Evidence::Events(group) => group.events,
        Evidence::Key(key) => key.waiting,
    };
    let is_misconfigured = |(error, _): &mut (&str, _)| {
        matches!(StoredError::parse(error), StoredError::InvalidConfiguration { .. })
    };
    let waiting: Vec<_> =
        snoozed.extract_if(.., is_misconfigured).chain(retried.extract_if(.., is_misconfigured)).collect();
    let mut reasons = Vec::from_iter(misconfigured(view, name, &waiting));
    // The rules for endpoints report their retries and snoozes.
    if view.survey.endpoints(name).is_none() {
        reasons.extend(by_error(retried, weight).iter().filter_map(|cause| rejected(view, name, cause)));
        reasons.extend(
            by_error(snoozed, weight).iter().filter(|_| !is_jobs).map(|cause| unavailable(view, name, cause)),
        );
    }
    reasons
}

/// Returns whether a stall consists of retries, or of a key that waits for one.
pub(super) fn is_about_retries(view: &View, stall: &Stall) -> bool {
    let is_retried = |key: &BlockedKey| {
        (&key.queue, &key.key) == (&stall.queue, &stall.row.key)
            && key.reason.as_deref().is_some_and(is_error)
    };
    matches!(stall.symptom, Symptom::Failing | Symptom::Retrying)
        || stall.symptom == Symptom::KeyBlocked && view.blocked.iter().any(is_retried)
}

fn rejected(view: &View, queue: &str, cause: &Cause<'_, Evidence<'_>>) -> Option<Reason> {
    let totals = Totals::of(view, &cause.items);
    // A key is the only evidence if its event lies beyond the scanned rows, or has just been requeued.
    let is_routine =
        (view.jobs.contains_key(queue) || totals.due_in.is_none()) && totals.events <= MAX_ROUTINE_RETRIES;
    let waited = totals.waited.max(totals.key.map(|key| key.held_for).unwrap_or_default());
    let is_stalled = view.survey.holdups_of(queue).any(|stall| is_about_retries(view, stall));
    let advice = failing_advice(view, queue);
    if is_routine && waited < RETRY_THRESHOLD && !is_stalled && advice.is_none() {
        return None;
    }
    let noun = view.noun(queue);
    let retry_now = CommandLine::for_change(ChangeKind::RetryNow);
    let mut text = cause.describe();
    let (title, command) = match totals.key.and_then(|key| Some((&key.key, key.head.as_ref()?))) {
        Some(((kind, key), (id, event_type, _))) if totals.events == 1 => {
            text.extend(
                event_type.iter().map(|name| format!(" The {noun} has the type {}.", type_name(name))),
            );
            let title = format!("Key {kind}/{key}: {} in queue {queue:?} is being retried", one(noun));
            (title, retry_now.option("id", id))
        }
        _ => {
            let mut noun = noun.to_owned();
            match totals.types.iter().max_by_key(|(_, count)| **count) {
                Some((name, count)) if *count == totals.events => {
                    noun = format!("{} {noun}", type_name(name));
                }
                Some((name, _)) => text += &format!(" The most common type is {}.", type_name(name)),
                None => {}
            }
            let count = format!("{}{}", at_least(totals.is_capped), counted_are(totals.events, &noun));
            (format!("Queue {queue:?}: {count} being retried"), cause.select(retry_now, queue))
        }
    };
    if let Some(destinations) = totals.describe_destinations() {
        text += &format!(" Sent to {destinations}.");
    }
    if let Some(due_in) = totals.due_in {
        let up_to = if totals.events == 1 { "" } else { "up to " };
        let due = if due_in.is_zero() { "now".to_owned() } else { format!("in {}", duration(due_in)) };
        text += &format!(
            " Failed attempts: {up_to}{}. The next attempt is due {due}.",
            number(totals.attempts.into())
        );
    }
    text += &totals.describe_behind(noun);
    text.extend(advice.map(|advice| format!(" {advice}")));
    text += " Once you have fixed the cause, you can end the backoff and retry now.";
    if let Some(cancel) = cancel_command(queue, &totals).filter(|_| cause.errors == 1) {
        let them = if totals.events == 1 { "it" } else { "they" };
        text += &format!(" If {them} cannot succeed, run `{cancel}`.");
    }
    text += &suggest_backlog(queue);
    let reason = Reason::new(ReasonCode::RetriedKey, Severity::Notice, title, text);
    Some(reason.holding(queue, totals.events + totals.behind).command(&command))
}

/// Returns a command that cancels only these retries. A filter on the error's text could match others, so it is not used.
fn cancel_command(queue: &str, totals: &Totals<'_>) -> Option<CommandLine> {
    let cancel = CommandLine::for_change(ChangeKind::Cancel);
    if totals.events == 1 {
        let head = || Some(totals.key?.head.as_ref()?.0);
        return Some(cancel.option("id", totals.example.map(|event| event.id).or_else(head)?));
    }
    let example = totals.example.filter(|event| is_retry(event) && totals.types.len() <= 1)?;
    Some(cancel.option("queue", queue).option("group", group_id_of(example)))
}

/// Returns advice if every attempt fails, or every attempt on one host, or if stalled work loses its leases.
pub(super) fn failing_advice(view: &View, queue: &str) -> Option<String> {
    let pause = CommandLine::new("pause").operand(queue);
    let advice = format!(
        "No attempt in this queue has succeeded since. To save the remaining attempts, run `{pause}`."
    );
    let advice =
        view.survey.holdup(queue, Symptom::Failing).map(|_| advice).or_else(|| failing_host(view, queue));
    lost_leases(view, queue).into_iter().chain(advice).reduce(|first, second| format!("{first} {second}"))
}

fn lost_leases(view: &View, queue: &str) -> Option<String> {
    view.survey.holdup(queue, Symptom::Failing).or(view.survey.holdup(queue, Symptom::Retrying))?;
    let rows = counted(view.survey.queues.get(queue)?.work.lost.as_ref()?.count, view.noun(queue));
    let cause = match view.jobs.contains_key(queue) {
        true => "workers crash, or send neither a result nor a heartbeat within the queue's lease",
        false => "relays crash or freeze",
    };
    Some(format!("Leases have expired for {rows}. Check whether the {cause}."))
}

fn unavailable(view: &View, queue: &str, cause: &Cause<'_, Evidence<'_>>) -> Reason {
    let totals = Totals::of(view, &cause.items);
    let sink = view.relays.iter().find_map(|relay| relay.sink_of(queue));
    let sink = sink.map_or_else(|| "its sink".to_owned(), |(name, _)| format!("sink {name:?}"));
    let subject = totals.describe_destinations().map(|destinations| format!(" for {destinations}"));
    let title = format!("Queue {queue:?}: {sink} is unavailable or slow{}", subject.unwrap_or_default());
    let text = format!(
        "{} snoozed. {}{} The relay keeps retrying, and delivery resumes automatically once the destination is available.{}",
        capitalized(&format!("{}{}", at_least(totals.is_capped), events_are(totals.events))),
        cause.describe(),
        totals.describe_behind("event"),
        poison_advice(view, queue, &totals).unwrap_or_default()
    );
    let command = CommandLine::new("list").option("queue", queue).option("status", "waiting");
    let reason = Reason::new(ReasonCode::Destination, Severity::NeedsAttention, title, text);
    with_pause(view, queue, reason.holding(queue, totals.events + totals.behind).command(&command))
}

/// Returns advice, with a leading space, if each event may be the only one that is sent to its destination. The
/// relay then cannot tell a poison event from an outage. Without destinations, an outage is the likely cause at first.
fn poison_advice(view: &View, queue: &str, totals: &Totals<'_>) -> Option<String> {
    let has_template = totals.destinations.is_empty() && view.configured.destinations.contains_key(queue);
    if totals.events > totals.destinations.len().max(1) as u64 && !has_template {
        return None;
    }
    let snoozed_for =
        view.survey.queues.get(queue).and_then(|progress| Some(progress.work.snoozed.as_ref()?.age));
    if totals.destinations.is_empty()
        && !has_template
        && snoozed_for.is_none_or(|time| time < RETRY_THRESHOLD)
    {
        return None;
    }
    let head = totals.key.and_then(|key| key.head.as_ref()).filter(|_| totals.events == 1);
    let id = head.map_or_else(|| "ID".to_owned(), |(id, ..)| id.to_string());
    let cancel = CommandLine::new("cancel").option("id", id);
    Some(format!(
        " If an event keeps failing although its destination works, the event itself may be the cause. It uses no attempts until the same destination accepts another event. To give up on it, run `{cancel}`."
    ))
}

/// Reports the events that wait for a corrected configuration. They get one reason, although each error may name
/// another destination.
fn misconfigured(view: &View, queue: &str, waiting: &[(&str, Evidence<'_>)]) -> Option<Reason> {
    let StoredError::InvalidConfiguration { mistake: error } = StoredError::parse(waiting.first()?.0) else {
        return None;
    };
    let items: Vec<_> = waiting.iter().map(|(_, item)| *item).collect();
    let totals = Totals::of(view, &items);
    let title = format!("Queue {queue:?}: a mistake in the configuration holds up events");
    let text = format!(
        "{} snoozed without using up retries. Last error: {}{} Correct the configuration and restart the relay. Delivery then resumes within about a minute.",
        capitalized(&format!("{}{}", at_least(totals.is_capped), events_are(totals.events))),
        sentence(error),
        totals.describe_behind("event")
    );
    let reason = Reason::new(ReasonCode::Misconfigured, Severity::NeedsAttention, title, text);
    Some(reason.holding(queue, totals.events + totals.behind).command(&CommandLine::new("check")))
}
