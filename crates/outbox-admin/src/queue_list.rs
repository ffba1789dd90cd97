//! The list of queues in `outbox status`, as a table and as JSON.

use outbox_runtime::status::{MINUTES, WORKERS_SINK};
use outbox_store::QueueStats;
use serde_json::json;
use time::OffsetDateTime;

use crate::format::{duration, number};
use crate::status::job_json::add_figures;
use crate::status::view::View;
use crate::vocabulary::{Vocabulary, used_queues};
use crate::why::endpoint::counts_json;
use crate::why::sink::sink_error;
use crate::why::verdict::QueueState;

/// The queue that the first migration registers.
const DEFAULT_QUEUE: &str = "default";

/// Returns whether the table omits the queue, because it exists only as the default and nothing uses it.
pub fn is_unused_default(view: &View, stats: &QueueStats, state: QueueState) -> bool {
    stats.queue == DEFAULT_QUEUE
        && state == QueueState::NoRelay
        && !view.configured.queues.contains(&stats.queue)
        && used_queues(view).all(|used| used.queue != stats.queue)
}

/// Returns the headings for a table of these queues.
pub fn headings(view: &View, queues: &[&str]) -> [String; 11] {
    let words = Vocabulary::of(view, queues);
    let consumers = match words {
        Vocabulary::Job => "WORKERS",
        Vocabulary::Event if queues.iter().any(|queue| view.jobs.contains_key(*queue)) => "RELAYS/WORKERS",
        Vocabulary::Event => "RELAYS",
    };
    [
        "QUEUE",
        "WAITING",
        "IN FLIGHT",
        "DELIVERED",
        "FAILED",
        "BLOCKED KEYS",
        "OLDEST",
        "RATE/MIN",
        consumers,
        "SINK",
        "STATE",
    ]
    .map(|heading| words.heading(heading))
}

/// A queue's delivery status, aggregated from relay heartbeats.
struct DeliveryStatus {
    delivered: u64,
    /// The number of events delivered in the last complete minute.
    rate: u64,
    relays: usize,
    sink: Option<String>,
}

fn served(view: &View, queue: &str) -> DeliveryStatus {
    let minute = OffsetDateTime::now_utc().unix_timestamp() / 60;
    let reports = || view.relays.iter().filter_map(|relay| relay.report.queues.get(queue));
    let sinks: Vec<_> = view.serving(queue).filter_map(|relay| relay.sink_of(queue)).collect();
    DeliveryStatus {
        delivered: reports().map(|report| report.delivered).sum(),
        rate: reports().map(|report| report.hour(minute - 1)[MINUTES - 1].0).sum(),
        relays: view.serving(queue).count(),
        sink: match view.jobs.contains_key(queue) {
            true => Some(WORKERS_SINK.to_owned()),
            false => sinks.first().map(|(name, _)| (*name).to_owned()),
        },
    }
}

/// Returns a queue as `--format json` prints it. Its keys are stable across releases.
pub fn as_json(view: &View, stats: &QueueStats, state: QueueState) -> serde_json::Value {
    let served = served(view, &stats.queue);
    let mut value = json!(stats);
    value["is_estimate"] = json!(view.is_estimate(&stats.queue));
    value["failed_is_capped"] = json!(view.is_undercounted(&stats.queue));
    value["delivered"] = json!(served.delivered);
    value["delivered_last_minute"] = json!(served.rate);
    value["relays"] = json!(served.relays);
    value["sink"] = json!(served.sink);
    value["sink_error"] = json!(sink_error(view, &stats.queue));
    value["stalled_seconds"] = json!(view.survey.stalled_for(&stats.queue).map(|time| time.as_secs_f64()));
    value["endpoints"] = counts_json(view, &stats.queue);
    value["state"] = json!(state.label());
    if let Some(queue) = view.jobs.get(&stats.queue) {
        add_figures(&mut value, queue);
    }
    value
}

/// Returns the cells for [`headings`].
pub fn row(view: &View, stats: &QueueStats, state: QueueState) -> [String; 11] {
    let served = served(view, &stats.queue);
    [
        stats.queue.clone(),
        format!("{}{}", if view.is_estimate(&stats.queue) { "~" } else { "" }, number(stats.pending)),
        number(stats.processing),
        number(served.delivered),
        view.failed_count(Some(&stats.queue)),
        number(stats.blocked_keys),
        stats.oldest_pending_age.map_or_else(|| "-".to_owned(), duration),
        number(served.rate),
        view.jobs.get(&stats.queue).map_or(served.relays, |jobs| jobs.workers.len()).to_string(),
        served.sink.unwrap_or_else(|| "-".to_owned()),
        match view.survey.stalled_for(&stats.queue) {
            Some(_) if state != QueueState::Stalled => format!("{}, stalled", state.label()),
            _ => state.label().to_owned(),
        },
    ]
}
