//! `outbox workers` and `outbox jobs`: show the workers, policies and recent results of job queues.

use std::time::Duration;

use anyhow::anyhow;
use outbox_admin::format::{counted, number, timestamp};
use outbox_admin::input::hints::suggestion;
use outbox_admin::status::job_queue::{JobQueueView, WorkerView};
use outbox_admin::status::job_tables::{self, COUNTS_NOTE, TYPE_HEADINGS, WORKER_HEADINGS};
use outbox_admin::status::view::View;
use outbox_admin::why::job::work_command;
use serde_json::{Value, json};
use time::OffsetDateTime;

use super::database;
use super::failure::Failure;
use super::out::{self, Format};
use crate::config::ResolvedConfig;

/// Runs `outbox workers`.
pub(super) async fn workers(settings: &ResolvedConfig, format: Format) -> Result<(), Failure> {
    let workers = load(settings).await?.workers();
    match format {
        Format::Json => out::json(&workers.iter().map(worker_json).collect::<Vec<_>>()),
        Format::Table => {
            table(WORKER_HEADINGS, &workers.iter().map(job_tables::worker_row).collect::<Vec<_>>())
        }
    }
}

/// Runs `outbox jobs`.
pub(super) async fn jobs(
    settings: &ResolvedConfig,
    queue: Option<&str>,
    format: Format,
) -> Result<(), Failure> {
    let view = load(settings).await?;
    let queues: Vec<&JobQueueView> = match queue {
        Some(name) => vec![view.jobs.get(name).ok_or_else(|| unknown_queue(&view, name))?],
        None => view.jobs.values().collect(),
    };
    if format == Format::Json {
        return out::json(&queues.iter().map(|queue| queue_json(&view, queue)).collect::<Vec<_>>());
    }
    if queues.is_empty() {
        return out::line(format_args!(
            "There are no job queues. To create one, run `{}`.",
            work_command("QUEUE")
        ));
    }
    for queue in queues {
        print_queue(&view, queue)?;
        out::line("")?;
    }
    out::line(COUNTS_NOTE)
}

async fn load(settings: &ResolvedConfig) -> Result<View, Failure> {
    let store = database::migrated(settings).await?;
    let view = View::of(&*store, settings.configured()).await?;
    view.require_unlocked()?;
    store.close().await;
    Ok(view)
}

fn unknown_queue(view: &View, name: &str) -> anyhow::Error {
    let known: Vec<&str> = view.jobs.keys().map(String::as_str).collect();
    match known.is_empty() {
        true => anyhow!("{name:?} is not a job queue; a queue becomes one when its first worker starts"),
        false => anyhow!("{name:?} is not a job queue; {}", suggestion(name, &known)),
    }
}

fn table<const N: usize>(headings: [&str; N], rows: &[[String; N]]) -> Result<(), Failure> {
    out::table(headings.map(str::to_uppercase).each_ref().map(String::as_str), rows)
}

fn print_queue(view: &View, queue: &JobQueueView) -> Result<(), Failure> {
    let name = &queue.stats.queue;
    let stats = view.queue(name).cloned().unwrap_or_default();
    out::single_line(format_args!(
        "Queue {name:?}{}: {}, {} running, {} waiting, {} failed",
        if stats.paused { " (paused)" } else { "" },
        counted(queue.workers.len() as u64, "worker"),
        number(queue.stats.running),
        number(stats.pending),
        number(stats.failed)
    ))?;
    out::single_line(format_args!("Policy: {}", job_tables::policy(queue)))?;
    if let Some(waits) = job_tables::waits(queue) {
        out::line(format_args!("Wait for a worker: {waits}"))?;
    }
    match job_tables::type_rows(queue).as_slice() {
        [] => out::line("No results were reported in the last hour."),
        rows => table(TYPE_HEADINGS, rows),
    }
}

fn seconds(time: Option<Duration>) -> Option<f64> {
    time.map(|time| time.as_secs_f64())
}

fn worker_json(worker: &WorkerView) -> Value {
    json!({
        "worker": worker.name,
        "relay": worker.relay,
        "queues": worker.queues,
        "running": worker.running,
        "longest_run_seconds": seconds(worker.longest_run),
        "silent_for": worker.silent_for.as_secs_f64(),
    })
}

/// Adds the keys that `outbox status` and `outbox jobs` both have for a job queue.
pub(super) fn add_figures(object: &mut Value, queue: &JobQueueView) {
    object["workers"] = json!(queue.workers.len());
    object["expired_leases"] = json!(queue.stats.expired_leases);
    object["last_attempt"] = json!(queue.stats.last_attempt);
    object["wait_p50_seconds"] = json!(seconds(queue.report.waits.percentile(50)));
    object["wait_p99_seconds"] = json!(seconds(queue.report.waits.percentile(99)));
}

fn queue_json(view: &View, queue: &JobQueueView) -> Value {
    let types = queue.report.types.iter().map(|(name, figures)| {
        let (at, error) = figures.last_error.clone().unzip();
        json!({
            "type": (!name.is_empty()).then_some(name),
            "acks": figures.acks,
            "nacks": figures.nacks,
            "failed": figures.failed,
            "snoozes": figures.snoozes,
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
        "types": types.collect::<Vec<_>>(),
    });
    add_figures(&mut object, queue);
    object
}
