//! The JSON form of workers and job queues. Its keys are stable across releases.

use std::time::Duration;

use serde_json::{Value, json};
use time::OffsetDateTime;

use super::job_queue::{JobQueueView, WorkerView};
use super::view::View;
use crate::format::timestamp;
use crate::input::filter::key_text;

fn seconds(time: Option<Duration>) -> Option<f64> {
    time.map(|time| time.as_secs_f64())
}

pub fn worker_json(worker: &WorkerView) -> Value {
    json!({
        "worker": worker.name,
        "relay": worker.relay,
        "queues": worker.queues,
        "running": worker.running,
        "longest_run_seconds": seconds(worker.longest_run),
        "silent_for": worker.silent_for.as_secs_f64(),
        "language": worker.language,
        "recent_runs": worker.recent_runs.ended,
        "recent_failures": worker.recent_runs.failed,
    })
}

/// Adds the keys that `outbox status` and `outbox jobs` both have for a job queue.
pub fn add_figures(object: &mut Value, queue: &JobQueueView) {
    object["workers"] = json!(queue.workers.len());
    object["expired_leases"] = json!(queue.stats.expired_leases);
    object["last_attempt"] = json!(queue.stats.last_attempt);
    object["wait_p50_seconds"] = json!(seconds(queue.report.waits.percentile(50)));
    object["wait_p99_seconds"] = json!(seconds(queue.report.waits.percentile(99)));
}

pub fn queue_json(view: &View, queue: &JobQueueView) -> Value {
    let types = queue.report.types.iter().map(|(name, figures)| {
        let (at, error) = figures.last_error.clone().unzip();
        json!({
            "type": (!name.is_empty()).then_some(name),
            "acks": figures.acks,
            "nacks": figures.nacks,
            "failed": figures.failed,
            "snoozes": figures.snoozes,
            "interruptions": figures.interruptions,
            "duration_p50_seconds": seconds(figures.durations.percentile(50)),
            "duration_p99_seconds": seconds(figures.durations.percentile(99)),
            "last_error": error,
            "last_error_at": at.and_then(|at| OffsetDateTime::from_unix_timestamp(at).ok()).map(timestamp),
        })
    });
    let mut object = json!({
        "queue": queue.stats.queue,
        "policy": queue.stats.policy,
        "pending": view.queue(&queue.stats.queue).map_or(0, |stats| stats.pending),
        "running": queue.stats.running,
        "limited_keys": queue.stats.limited_keys.iter().map(|full| key_text(&full.key)).collect::<Vec<_>>(),
        "types": types.collect::<Vec<_>>(),
    });
    add_figures(&mut object, queue);
    object
}
