//! Diagnoses queues whose events wait for `max_in_flight`, `max_in_flight_per_key` or `rate_limit`.

use std::time::Duration;

use outbox_store::QueueStats;
use outbox_store::limits::LimitedQueue;

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::format::{counted_are, counted_waiting, duration, number};
use crate::status::job_tables::limited_keys;
use crate::status::view::View;

fn limits<'v>(view: &'v View, queue: &str) -> Option<&'v LimitedQueue> {
    view.survey.limits.iter().find(|limited| limited.queue == queue)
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
    let (name, LimitedQueue { limits, .. }) = (&queue.queue, limits(view, &queue.queue)?);
    let is_at_rate_limit = view.survey.queues.get(name).is_some_and(|progress| progress.is_at_rate_limit);
    let due_for = view.jobs.get(name).map_or(queue.oldest_pending_age, |jobs| jobs.stats.due_for);
    if queue.paused || queue.pending == 0 || due_for.is_none() {
        return None;
    }
    let claims = || view.claims.iter().filter(|claims| claims.queue == *name);
    let in_flight: u64 = claims().map(|claims| claims.events).sum();
    let (setting, cause, unresponsive) = match (limits.max_in_flight, limits.rate_limit) {
        (Some(max), _) if in_flight >= max.into() => {
            let mut cause = format!("The limit is {}, and it has been reached.", number(max.into()));
            if view.jobs.contains_key(name) {
                cause += " A cancelled job keeps its slot until its worker has stopped it.";
            }
            let mut silent =
                view.relays.iter().filter(|relay| !relay.is_alive()).map(|relay| &relay.heartbeat.relay);
            ("max_in_flight", cause, silent.find(|relay| claims().any(|claims| claims.relay == **relay)))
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
            ("rate_limit", cause, None)
        }
        _ => return None,
    };
    let advice = match unresponsive {
        Some(relay) => {
            format!("Process {relay} is not responding, and keeps its slots until their leases expire.")
        }
        None => format!(
            "To go faster, raise the queue's {setting}, and restart a process that configures the queue. More workers or relays do not help."
        ),
    };
    let title = format!("Queue {name:?} is waiting for its {setting}");
    let text = format!("{}. {cause} {advice}", counted_waiting(queue.pending, view.noun(name)));
    Some(Reason::new(ReasonCode::Limited, Severity::Notice, title, text).holding(name, queue.pending))
}

/// Adds the queue's limits to a reason for a backlog. They may be its cause even if the snapshot was taken at a moment
/// when they were not reached.
pub(super) fn mention_limits(view: &View, queue: &str, mut reason: Reason) -> Reason {
    if let Some(LimitedQueue { limits, .. }) = limits(view, queue) {
        reason.text += &format!(" The queue also has {limits}, which may be the cause.");
    }
    reason
}
