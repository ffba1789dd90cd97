//! Diagnoses queues whose events wait for `max_in_flight`, `max_in_flight_per_key` or `rate_limit`, and reports overrides.

use std::time::Duration;

use outbox_store::QueueStats;
use outbox_store::limits::{LimitOverride, LimitedQueue};

use super::code::ReasonCode;
use super::reason::{Reason, Remedy, Severity};
use super::types::describe_contents;
use crate::command_line::CommandLine;
use crate::format::{capitalized, counted_are, counted_waiting, duration, number, sentence, since};
use crate::limit_text::compare;
use crate::status::job_tables::limited_keys;
use crate::status::view::View;

/// Reports an operator's override, even in an idle queue, because it lasts until someone resets it.
pub fn overridden(view: &View, queue: &str) -> Option<Reason> {
    let stored = view.survey.limits_of(queue)?;
    let LimitOverride { limits, who, at, .. } = stored.overridden.as_ref()?;
    let title = format!("Queue {queue:?} has an override of its limits");
    let mut text = format!(
        "In force: {}. Set {} ago by {who}. It stays after restarts and deployments, until you reset it.",
        compare(*limits, "configured:", stored.configured()),
        duration(since(view.now, *at))
    );
    let warning = view.survey.endpoints(queue).and(stored.limits.fairness_warning());
    text.extend(warning.map(|warning| format!(" {}", sentence(&capitalized(warning)))));
    let reason = Reason::new(ReasonCode::LimitOverride, Severity::Notice, title, text);
    Some(reason.holding(queue, 0).remedy(Remedy::ResetLimit { queue: queue.to_owned() }))
}

/// Reports a queue in which due events wait for one of its limits.
pub fn limited(view: &View, queue: &QueueStats) -> Option<Reason> {
    queue_limit(view, queue).or_else(|| key_limit(view, queue))
}

/// Reports the keys whose jobs wait for `max_in_flight_per_key`. Other keys may be waiting for workers at the same time.
pub(super) fn key_limit(view: &View, queue: &QueueStats) -> Option<Reason> {
    let (name, jobs) = (&queue.queue, view.jobs.get(&queue.queue).filter(|_| !queue.paused)?);
    let (keys, max) = (limited_keys(jobs)?, jobs.stats.max_in_flight_per_key()?);
    let count = counted_are(jobs.stats.limited_keys.len() as u64, "key");
    let title = format!("Queue {name:?}: {count} waiting for max_in_flight_per_key");
    let text = format!(
        "The limit is {}, and these keys have reached it: {keys}. A cancelled job or a crashed worker keeps its slot until the job stops or its lease expires. If you have idle workers, a higher limit makes these keys faster.",
        number(max.into())
    );
    Some(Reason::new(ReasonCode::Limited, Severity::Notice, title, text).holding(name, 0))
}

/// Reports a limit that holds up all events of the queue.
pub(super) fn queue_limit(view: &View, queue: &QueueStats) -> Option<Reason> {
    let (name, LimitedQueue { limits, .. }) = (&queue.queue, view.survey.limits_of(&queue.queue)?);
    let is_at_rate_limit = view.survey.queues.get(name).is_some_and(|progress| progress.is_at_rate_limit);
    let due_for = view.jobs.get(name).map_or(queue.oldest_pending_age, |jobs| jobs.stats.due_for);
    if queue.paused || queue.pending == 0 || due_for.is_none() {
        return None;
    }
    let claims = || view.claims.iter().filter(|claims| claims.queue == *name);
    let in_flight: u64 = claims().map(|claims| claims.events).sum();
    let (setting, option, cause, unresponsive) = match (limits.max_in_flight, limits.rate_limit) {
        (Some(max), _) if in_flight >= max.into() => {
            let mut cause = format!("The limit is {}, and it has been reached.", number(max.into()));
            if view.jobs.contains_key(name) {
                cause +=
                    " A job keeps its slot until it has stopped, even if you cancel it or lower the limit.";
            }
            let mut silent =
                view.relays.iter().filter(|relay| !relay.is_alive()).map(|relay| &relay.heartbeat.relay);
            let unresponsive = silent.find(|relay| claims().any(|claims| claims.relay == **relay));
            ("max_in_flight", ("max-in-flight", "N"), cause, unresponsive)
        }
        (_, Some(limit)) if is_at_rate_limit => {
            let burst =
                limits.rate_burst.map(|burst| format!(", with a rate_burst of {}", number(burst.into())));
            let time = duration(
                Duration::try_from_secs_f64(queue.pending as f64 / limit.rate()).unwrap_or_default(),
            );
            let cause = format!(
                "They are claimed at {limit}{}, which takes about {time} if no more arrive.",
                burst.unwrap_or_default()
            );
            ("rate_limit", ("rate", "RATE"), cause, None)
        }
        _ => return None,
    };
    let advice = match unresponsive {
        Some(relay) => {
            format!("Process {relay} is not responding, and keeps its slots until their leases expire.")
        }
        None => format!(
            "To go faster, raise the queue's {setting} with `{}`. More workers or relays do not help.",
            CommandLine::new("limit").operand(name).option(option.0, option.1)
        ),
    };
    let title = format!("Queue {name:?} is waiting for its {setting}");
    let (waiting, contents) =
        (counted_waiting(queue.pending, view.noun(name)), describe_contents(view, name));
    let text = format!("{waiting}. {cause} {advice}{contents}");
    Some(Reason::new(ReasonCode::Limited, Severity::Notice, title, text).holding(name, queue.pending))
}

/// Adds the queue's limits to a reason for a backlog. They may be its cause even if the snapshot was taken at a moment
/// when they were not reached.
pub(super) fn mention_limits(view: &View, queue: &str, mut reason: Reason) -> Reason {
    if let Some(LimitedQueue { limits, .. }) = view.survey.limits_of(queue) {
        reason.text += &format!(" The queue also has {limits}, which may be the cause.");
    }
    reason
}
