//! Diagnoses the queues that deliver to customers' endpoints.
//!
//! A customer's server being down is normal, so these reasons are notices. Only faults on the operator's side
//! are more serious.

use std::collections::{BTreeMap, HashSet};

use outbox_runtime::stalls::{MAX_COUNTED_DELIVERIES, Symptom};
use outbox_runtime::status::{EndpointSummary, SinkReport};
use outbox_store::lines::Line;
use outbox_store::routing::{ENDPOINT_KEY_PREFIX, EndpointCounts, EndpointHealth, EndpointState};
use outbox_store::stored_error::StoredError;
use outbox_store::{ChangeKind, EventState, QueueStats, StoredEvent, storable};
use serde_json::json;

use super::causes::{at_least, names};
use super::code::ReasonCode;
use super::dead_letters::{count_failed, describe_errors};
use super::reason::{Explanation, Reason, Severity};
use super::relay::similar_queue;
use crate::command_line::CommandLine;
use crate::format::{capitalized, counted, counted_are, duration, number, sentence, since};
use crate::status::view::{Configured, MAX_NAMED_ENDPOINTS, View};

/// Applications can write `last_error` too, so its length has no other limit.
const MAX_ERROR_BYTES: usize = 300;

const HOW_TO_ENABLE: &str = "set its disabled_at to NULL in outbox_endpoints";

fn replay_command(id: &str) -> CommandLine {
    CommandLine::new("replay").option("queue", "SOURCE").option("endpoint", id).option("since", "TIME")
}

/// Retrying is not the whole repair, because a disabled endpoint gets no deliveries that could be retried.
pub(crate) fn missed_events_advice(configured: &Configured, endpoint: Option<&EndpointHealth>) -> String {
    let filters =
        endpoint.map(|endpoint| configured.backfills(endpoint, endpoint.disabled_at)).unwrap_or_default();
    let commands =
        filters.iter().map(|filter| format!("`{}`", CommandLine::new("replay").filter(filter, None)));
    let run = commands.reduce(|first, second| format!("{first} and {second}")).unwrap_or_else(|| {
        format!(
            "`{}` with the queue that fans out",
            replay_command(endpoint.map_or("ID", |endpoint| &endpoint.id))
        )
    });
    format!(
        "To send the events that it missed while it was disabled, also run {run}. \
         If their order matters, pause the queue that fans out before you enable the endpoint, and resume it after the replay."
    )
}

/// Returns the reasons that replace the retry rules in a queue that delivers to endpoints.
pub(super) fn endpoint_reasons(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let name = queue.queue.as_str();
    let Some(endpoints) = view.survey.endpoints(name) else { return Vec::new() };
    let summary = endpoints.summary.unwrap_or_default();
    [
        rejected_types(view, name),
        failing(view, queue, summary),
        in_line(view, name),
        delayed(view, name),
        removed(view, name),
        disabled(view, name, summary),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Reports the enabled endpoints that get no events, because their queue does not deliver to endpoints.
pub(super) fn unserved_endpoints(view: &View) -> Vec<Reason> {
    let mut served = view.known_queues();
    served.retain(|queue| view.sink_kind(queue) == Some(SinkReport::ENDPOINTS));
    let reason = |counts: &EndpointCounts| {
        let (queue, enabled) = (&counts.queue, counts.healthy + counts.failing);
        let awaits_relay = view.configured.queues.contains(queue)
            && view.sink_kind(queue).is_none()
            && !view.jobs.contains_key(queue);
        if enabled == 0 || awaits_relay || served.contains(&queue.as_str()) {
            return None;
        }
        let mut title = format!(
            "{} in queue {queue:?}, which no relay delivers to endpoints",
            counted_are(enabled, "endpoint")
        );
        title.extend(similar_queue(queue, &served).map(|intended| format!(". Did you mean {intended:?}?")));
        let text = format!(
            "If the name is right, start that queue's relay. Otherwise, these endpoints get no events, although those count as delivered. Correct their queue column in outbox_endpoints, or disable them. To send the events that one has missed, run `{}` with the queue that fans out.",
            replay_command("ID")
        );
        // The queue may belong to a stopped relay that has another configuration.
        let reason = Reason::new(ReasonCode::Misconfigured, Severity::Notice, title, text);
        Some(reason.command(&CommandLine::new("endpoints").option("queue", queue)))
    };
    view.survey.endpoint_counts.iter().filter_map(reason).collect()
}

fn rejected_types(view: &View, queue: &str) -> Option<Reason> {
    let types = view.rejected_types.get(queue)?;
    let (worst, total) = (types.iter().max_by_key(|one| one.endpoints)?, types.len() as u64);
    let title = format!(
        "Queue {queue:?}: several endpoints reject {}{}",
        counted(total, "event type"),
        names(types.iter().map(|one| one.name.as_str()), total)
    );
    let of_type = |command| CommandLine::new(command).option("queue", queue).option("type", &worst.name);
    let text = format!(
        "The latest event of type {} has failed at {}. Last error: {} Check whether your application has changed these events. If the endpoints can accept them later, run `{}` then.",
        worst.name,
        counted(worst.endpoints, "endpoint"),
        sentence(&storable(&worst.error, MAX_ERROR_BYTES)),
        of_type("retry")
    );
    let reason = Reason::new(ReasonCode::EndpointFailing, Severity::Notice, title, text);
    Some(reason.holding(queue, 0).command(&of_type("list")))
}

/// Returns whether the queue's oldest event waits in the line of a healthy endpoint, which has its own notice.
pub(super) fn is_oldest_in_line(view: &View, queue: &QueueStats) -> bool {
    let endpoints = view.survey.endpoints(&queue.queue).into_iter();
    let mut lines = endpoints.flat_map(|endpoints| endpoints.lines.of_healthy_endpoints());
    lines.any(|(line, _)| Some(since(view.now, line.created_at)) >= queue.oldest_pending_age)
}

/// Returns a line for `outbox status` about each queue that has failing or disabled endpoints.
pub fn status_notes(reasons: &[Reason]) -> impl Iterator<Item = String> {
    let codes = [ReasonCode::EndpointOutage, ReasonCode::EndpointFailing, ReasonCode::EndpointDisabled];
    reasons.iter().filter(move |reason| codes.contains(&reason.code)).filter_map(|reason| {
        let why = CommandLine::new("why").operand(reason.queue.as_ref()?);
        Some(format!("{}. For the errors, run `{why}`.", reason.title))
    })
}

/// Returns the number of the queue's endpoints in each state, or null if the queue does not deliver to endpoints.
pub fn counts_json(view: &View, queue: &str) -> serde_json::Value {
    let summary = view.survey.endpoints(queue).map(|endpoints| endpoints.summary.unwrap_or_default());
    let count = |summary: EndpointSummary, state: EndpointState| (state.name(), summary.count(state));
    json!(summary.map(|summary| BTreeMap::from(EndpointState::ALL.map(|state| count(summary, state)))))
}

fn summary(view: &View, queue: &str) -> Option<EndpointSummary> {
    view.survey.endpoints(queue)?.summary
}

fn in_state<'v>(view: &'v View, queue: &str, state: EndpointState) -> Vec<&'v EndpointHealth> {
    view.unhealthy_endpoints.iter().filter(|one| one.queue == queue && one.state() == state).collect()
}

fn list_command(queue: &str, state: EndpointState) -> CommandLine {
    CommandLine::new("endpoints").option("queue", queue).option("status", state.name())
}

/// Returns the value of `--endpoint` in advice about `total` endpoints.
fn id_or_placeholder<'e>(endpoints: &[&'e EndpointHealth], total: u64) -> &'e str {
    match endpoints {
        [only] if total == 1 => &only.id,
        _ => "ID",
    }
}

/// Returns the names of the first few endpoints, and a sentence about each.
fn describe(view: &View, endpoints: &[&EndpointHealth], total: u64) -> (String, String) {
    if endpoints.is_empty() {
        return (
            String::new(),
            "This role cannot read outbox_endpoints, so the errors are unknown.".to_owned(),
        );
    }
    let one = |endpoint: &&EndpointHealth| {
        let state = match endpoint.disabled_at {
            Some(at) => format!("was disabled {} ago", duration(view.elapsed_since(Some(at)))),
            None => format!("has been failing for {}", duration(view.elapsed_since(endpoint.failing_since))),
        };
        let error = endpoint.last_error.iter().map(|error| format!(": {}", storable(error, MAX_ERROR_BYTES)));
        let state = sentence(&format!("Endpoint {} {state}{}", endpoint.id, error.collect::<String>()));
        let next = endpoint
            .paused_until
            .map(|end| format!("gets its next request in {}", duration(since(end, view.now))));
        let waiting = waiting(view, endpoint).map(|count| format!("has {count} waiting"));
        match Vec::from_iter(waiting.into_iter().chain(next)).join(", and ") {
            more if more.is_empty() => state,
            more => format!("{state} It {more}."),
        }
    };
    let details: Vec<_> = endpoints.iter().take(MAX_NAMED_ENDPOINTS).map(one).collect();
    (names(endpoints.iter().map(|endpoint| endpoint.id.as_str()), total), details.join(" "))
}

/// Returns the number of an endpoint's waiting deliveries, as in `3 deliveries`, if it is known and above 0.
fn waiting(view: &View, endpoint: &EndpointHealth) -> Option<String> {
    let count = *view.waiting_deliveries.get(&endpoint.id).filter(|count| **count > 0)?;
    let noun = if count == 1 { "delivery" } else { "deliveries" };
    Some(format!("{}{} {noun}", at_least(count >= MAX_COUNTED_DELIVERIES.into()), number(count)))
}

fn failing(view: &View, queue: &QueueStats, summary: EndpointSummary) -> Option<Reason> {
    let (name, EndpointSummary { healthy, failing, .. }) = (queue.queue.as_str(), summary);
    if failing == 0 {
        return None;
    }
    let mut endpoints = in_state(view, name, EndpointState::Failing);
    // The latest failures are the news, and during an outage they have its error.
    endpoints.reverse();
    let (names, details) = describe(view, &endpoints, failing);
    let verb = if failing == 1 { "is" } else { "are" };
    let count =
        format!("{} of {} {verb} failing", number(failing), counted(healthy + failing, "enabled endpoint"));
    let reason = match view.survey.stall(name, Symptom::EndpointOutage) {
        Some(stall) => {
            let title = format!("Queue {name:?}: no endpoint succeeds, and {count}{names}");
            let text = format!(
                "The endpoints of several tenants have been failing together for {}, so check the relays' network, DNS, proxy and CA certificates. {details} Failures use up retries. To save them, run `{}`. Once you have fixed the cause, run `{}` and `{}`.",
                duration(stall.duration),
                CommandLine::new("pause").operand(name),
                CommandLine::new("resume").operand(name),
                CommandLine::for_change(ChangeKind::RetryNow).option("queue", name)
            );
            Reason::new(ReasonCode::EndpointOutage, Severity::Stopped, title, text).of(queue)
        }
        None => {
            let mut sinks = view.serving(name).filter_map(|relay| relay.sink_of(name));
            let scope =
                match sinks.any(|(_, sink)| sink.error_kind.as_deref() == Some(SinkReport::NETWORK_FAULT)) {
                    true => "The cause may be a relay that cannot reach them.",
                    false => "The relay keeps retrying, and other endpoints are not affected.",
                };
            let text = format!(
                "{details} {scope} Event types that have not failed go first, and the other waiting deliveries are sent after the next successful request. To try again at once, run `{}`.",
                CommandLine::for_change(ChangeKind::RetryNow)
                    .option("endpoint", id_or_placeholder(&endpoints, failing))
            );
            let title = format!("Queue {name:?}: {count}{names}");
            Reason::new(ReasonCode::EndpointFailing, Severity::Notice, title, text).holding(name, 0)
        }
    };
    Some(reason.command(&list_command(name, EndpointState::Failing)))
}

fn disabled(view: &View, queue: &str, summary: EndpointSummary) -> Option<Reason> {
    if summary.disabled == 0 {
        return None;
    }
    let mut endpoints = in_state(view, queue, EndpointState::Disabled);
    endpoints.sort_by_key(|endpoint| std::cmp::Reverse(endpoint.disabled_at));
    let (names, details) = describe(view, &endpoints, summary.disabled);
    let id = id_or_placeholder(&endpoints, summary.disabled);
    let title = format!("Queue {queue:?}: {} disabled{names}", counted_are(summary.disabled, "endpoint"));
    let text = format!(
        "{details} A disabled endpoint gets no new events. To enable one, {HOW_TO_ENABLE}. Then retry its failed deliveries with `{}`. {}",
        CommandLine::new("failed retry").option("endpoint", id),
        missed_events_advice(&view.configured, endpoints.first().copied().filter(|_| summary.disabled == 1))
    );
    let reason = Reason::new(ReasonCode::EndpointDisabled, Severity::Notice, title, text);
    Some(reason.holding(queue, 0).command(&list_command(queue, EndpointState::Disabled)))
}

/// Reports the healthy endpoints that get deliveries faster than they can take them.
fn in_line(view: &View, queue: &str) -> Option<Reason> {
    let lines: Vec<_> = view.survey.endpoints(queue)?.lines.of_healthy_endpoints().collect();
    let (_, oldest) = lines.first()?;
    let one = |(line, endpoint): &&(Line, EndpointHealth)| {
        let age = duration(view.elapsed_since(Some(line.created_at)));
        Some(format!(
            "Endpoint {} has {} waiting in line. The oldest was written {age} ago. ",
            endpoint.id,
            waiting(view, endpoint)?
        ))
    };
    let total = lines.len() as u64;
    let names = names(lines.iter().map(|(_, endpoint)| endpoint.id.as_str()), total);
    let title = format!(
        "Queue {queue:?}: deliveries are waiting for their turn at {}{names}",
        counted(total, "healthy endpoint")
    );
    let details: String = lines.iter().take(MAX_NAMED_ENDPOINTS).filter_map(one).collect();
    let text = format!(
        "{details}The relay sends them as fast as each endpoint responds, within any limits on the queue."
    );
    let reason = Reason::new(ReasonCode::EndpointDelayed, Severity::Notice, title, text);
    Some(reason.holding(queue, 0).command(&CommandLine::new("endpoints").option("id", &oldest.id)))
}

/// Explains a delivery that waits in its endpoint's line.
pub(super) fn why_in_line(event: &StoredEvent, name: &str) -> Explanation {
    let endpoint = event.endpoint().unwrap_or_default();
    Explanation {
        title: format!("{name} is waiting for its turn at endpoint {endpoint}"),
        text: "The endpoint was busy or paused, or its tenant had used its share of the queue's rate limit. Relays send its deliveries, oldest first, as soon as it can take them. Event types whose latest request failed go last. Waiting uses no attempts.".to_owned(),
        command: Some(CommandLine::new("endpoints").option("id", endpoint).to_string()),
    }
}

/// Reports the retries of healthy endpoints. Those have failed briefly, or reject only some events.
fn delayed(view: &View, queue: &str) -> Option<Reason> {
    let unhealthy = view.unhealthy_endpoints.iter().filter(|endpoint| endpoint.queue == queue);
    let unhealthy: HashSet<&str> =
        unhealthy.map(|endpoint| endpoint.id.as_str()).chain(removed_ids(view, queue)).collect();
    // Without the whole list, any endpoint could be a failing one.
    if summary(view, queue)?.failing > in_state(view, queue, EndpointState::Failing).len() as u64 {
        return None;
    }
    let (mut errors, mut events, mut is_capped) = (BTreeMap::new(), 0, false);
    for group in view.postponed.iter().filter(|group| group.queue == queue && !is_relay_error(&group.error)) {
        if let Some(id) = group.destination.as_deref().filter(|id| !unhealthy.contains(id)) {
            errors.insert(id, group.error.as_str());
            (events, is_capped) = (events + group.events, is_capped || group.is_capped);
        }
    }
    let (id, error) = errors.first_key_value()?;
    let title = format!(
        "Queue {queue:?}: {}{} postponed for {}{}",
        at_least(is_capped),
        counted_are(events, "event"),
        counted(errors.len() as u64, "healthy endpoint"),
        names(errors.keys().copied(), errors.len() as u64)
    );
    let text = format!(
        "Such an endpoint has failed briefly, or rejects only some events. Last error for {id}: {} The relay keeps retrying.",
        sentence(error)
    );
    let reason = Reason::new(ReasonCode::EndpointDelayed, Severity::Notice, title, text);
    Some(
        reason
            .holding(queue, 0)
            .command(&CommandLine::new("list").option("endpoint", id).option("status", "waiting")),
    )
}

fn removed_ids<'v>(view: &'v View, queue: &str) -> Vec<&'v str> {
    view.removed_endpoints.iter().filter(|(own, _)| own == queue).map(|(_, id)| id.as_str()).collect()
}

/// Reports the retries of endpoints that no longer exist in this queue.
fn removed(view: &View, queue: &str) -> Option<Reason> {
    let ids = removed_ids(view, queue);
    let (first, total) = (*ids.first()?, ids.len() as u64);
    let title = format!(
        "Queue {queue:?}: deliveries are postponed for {}{}",
        counted(total, "deleted or reassigned endpoint"),
        names(ids.into_iter(), total)
    );
    let text = "They become dead letters when they are due, unless you cancel them.".to_owned();
    let command = CommandLine::new("cancel").option("queue", queue).option("endpoint", first);
    Some(
        Reason::new(ReasonCode::EndpointDelayed, Severity::Notice, title, text)
            .holding(queue, 0)
            .command(&command),
    )
}

/// Returns whether an event was postponed by its endpoint's line, or the relay's sink or configuration. Other rules report those.
fn is_relay_error(error: &str) -> bool {
    matches!(
        StoredError::parse(error),
        StoredError::WaitingForEndpoint
            | StoredError::SinkIsDown { .. }
            | StoredError::InvalidConfiguration { .. }
    )
}

/// Reports dead letters that are all for endpoints. Unlike other dead letters, they do not make `outbox check` fail.
pub(super) fn failed_deliveries(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    view.survey.endpoints(name).filter(|endpoints| queue.failed > 0 && !endpoints.has_other_dead_letters)?;
    let title = format!("{} for endpoints in queue {name:?}", count_failed(view, queue));
    let text = format!(
        "{}They have used up their retries, or their endpoint was disabled, deleted or reassigned. To send an endpoint's events again, run `{}`. Otherwise discard them.",
        describe_errors(view, name),
        CommandLine::new("failed retry").option("endpoint", "ID")
    );
    let reason = Reason::new(ReasonCode::EndpointDeadLetters, Severity::Notice, title, text);
    Some(reason.holding(name, 0).command(&CommandLine::new("failed groups").option("queue", name)))
}

/// Adds the state of an undelivered event's endpoint to its explanation, if the endpoint is failing or disabled.
pub(super) fn mention_endpoint(
    view: &View,
    event: &StoredEvent,
    mut explanation: Explanation,
) -> Explanation {
    let id = event.aggregate_type.strip_prefix(ENDPOINT_KEY_PREFIX);
    let mut endpoints = view.unhealthy_endpoints.iter();
    let endpoint =
        endpoints.find(|endpoint| Some(endpoint.id.as_str()) == id && endpoint.queue == event.queue);
    if let Some(endpoint) =
        endpoint.filter(|_| matches!(event.state, EventState::Waiting | EventState::Failed))
    {
        let last_error = endpoint.last_error.clone().filter(|error| !explanation.text.contains(error));
        let (_, details) = describe(view, &[&EndpointHealth { last_error, ..endpoint.clone() }], 1);
        let command = match event.state {
            EventState::Failed => CommandLine::new("failed retry"),
            _ => CommandLine::for_change(ChangeKind::RetryNow),
        };
        let first = match endpoint.state() {
            EndpointState::Disabled => format!("to enable it, {HOW_TO_ENABLE}. Then"),
            _ => "once it works again,".to_owned(),
        };
        explanation.text += &format!(
            " {details} {} `{}` retries all such events of this endpoint.",
            capitalized(&first),
            command.option("endpoint", &endpoint.id)
        );
    }
    explanation
}
