//! Formats workers, job types and policies for the tables of the command line and the web console.

use std::time::Duration;

use outbox_store::{Action, JobPolicy};
use serde_json::{Value, json};

use super::job_queue::{JobQueueView, WorkerView};
use crate::action_kind::ActionKind;
use crate::format::{duration, latency, number};
use crate::input::filter::key_text;

const MAX_NAMED_KEYS: usize = 5;

pub const WORKER_HEADINGS: [&str; 7] =
    ["Worker", "Relay", "Queues", "Running", "Longest run", "Last seen", "Failed runs"];

pub const TYPE_HEADINGS: [&str; 8] =
    ["Type", "Completed", "Errors", "Failed", "Snoozes", "p50", "p99", "Last error"];

/// Explains why the reported results can be fewer than the jobs that have run.
pub const COUNTS_NOTE: &str = "Counts of finished runs come from process reports. They lag by up to 10 s and can miss a crashed process's last runs.";

/// Returns the cells for [`WORKER_HEADINGS`].
pub fn worker_row(worker: &WorkerView) -> [String; 7] {
    [
        worker.name.clone(),
        if worker.uses_shared_relay { worker.relay.clone() } else { "-".to_owned() },
        worker.queues.join(", "),
        number(worker.running),
        worker.longest_run.map_or_else(|| "-".to_owned(), duration),
        format!("{} ago", duration(worker.silent_for)),
        format!("{} of {}", number(worker.recent_runs.failed), number(worker.recent_runs.ended)),
    ]
}

/// Returns the rows for [`TYPE_HEADINGS`].
pub fn type_rows(queue: &JobQueueView) -> Vec<[String; 8]> {
    let cell = |time: Option<Duration>| time.map_or_else(|| "-".to_owned(), latency);
    let rows = queue.report.types.iter().map(|(name, figures)| {
        [
            if name.is_empty() { "(no type)".to_owned() } else { name.clone() },
            number(figures.acks),
            number(figures.nacks),
            number(figures.failed),
            number(figures.snoozes),
            cell(figures.durations.percentile(50)),
            cell(figures.durations.percentile(99)),
            figures.last_error.as_ref().map_or_else(String::new, |(_, error)| error.clone()),
        ]
    });
    rows.collect()
}

/// Describes how long jobs waited for a worker. Returns `None` if no job has started recently.
pub fn waits(queue: &JobQueueView) -> Option<String> {
    let waits = &queue.report.waits;
    Some(format!("p50 {}, p99 {}", latency(waits.percentile(50)?), latency(waits.percentile(99)?)))
}

/// Names the first few keys whose jobs wait for `max_in_flight_per_key`. Returns `None` if there are none.
pub fn limited_keys(queue: &JobQueueView) -> Option<String> {
    let keys = &queue.stats.limited_keys;
    let named: Vec<_> = keys.iter().take(MAX_NAMED_KEYS).map(|full| key_text(&full.key)).collect();
    match keys.len() - named.len() {
        0 => (!keys.is_empty()).then(|| named.join(", ")),
        more => Some(format!("{} and {} more", named.join(", "), number(more as u64))),
    }
}

/// Describes the queue's stored policy on one line.
pub fn policy(queue: &JobQueueView) -> String {
    match &queue.stats.policy {
        Some(policy) => settings(policy).join(", "),
        None if queue.is_stored => {
            "unreadable. To replace it, start a worker with `workers = true` for this queue".to_owned()
        }
        None => "not stored until the first worker starts".to_owned(),
    }
}

/// If the audit log entry records a change of policy, returns the queue and a summary of its new policy.
pub fn policy_change(action: &Action) -> Option<(&str, String)> {
    let (queue, recorded) =
        action.filter.rsplit_once(": ").filter(|_| ActionKind::of(action) == ActionKind::Policy)?;
    let Ok(policy) = serde_json::from_str(recorded) else { return Some((queue, recorded.to_owned())) };
    let (mut changed, defaults) = (settings(&policy), settings(&JobPolicy::default()));
    changed.retain(|setting| !defaults.contains(setting));
    match changed.is_empty() {
        true => Some((queue, "defaults".to_owned())),
        false => Some((queue, format!("defaults except {}", changed.join(", ")))),
    }
}

/// Lists the settings as `KEY=VALUE`, with the keys of the configuration file.
fn settings(policy: &JobPolicy) -> Vec<String> {
    flatten("", &json!(policy))
}

fn flatten(prefix: &str, table: &Value) -> Vec<String> {
    let entries = table.as_object().into_iter().flatten();
    entries
        .flat_map(|(key, value)| match value {
            Value::Null => Vec::new(),
            Value::Object(_) => flatten(&format!("{prefix}{key}."), value),
            Value::String(text) => vec![format!("{prefix}{key}={text}")],
            other => vec![format!("{prefix}{key}={other}")],
        })
        .collect()
}
