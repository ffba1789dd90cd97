//! `outbox workers` and `outbox jobs`: show the workers, policies and recent results of job queues.

use anyhow::anyhow;
use outbox_admin::format::{counted, number};
use outbox_admin::status::job_json::{queue_json, worker_json};
use outbox_admin::status::job_queue::JobQueueView;
use outbox_admin::status::job_tables::{self, COUNTS_NOTE, TYPE_HEADINGS, WORKER_HEADINGS};
use outbox_admin::status::view::View;
use outbox_admin::why::job::work_command;
use outbox_admin::why::limit::overridden;
use outbox_runtime::hints::suggestion;

use crate::cli::shared::database;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::config::ResolvedConfig;

/// Runs `outbox workers`.
pub(crate) async fn workers(settings: &ResolvedConfig, format: Format) -> Result<(), Failure> {
    let workers = load(settings).await?.workers();
    match format {
        Format::Json => out::json(&workers.iter().map(worker_json).collect::<Vec<_>>()),
        Format::Table => {
            table(WORKER_HEADINGS, &workers.iter().map(job_tables::worker_row).collect::<Vec<_>>())
        }
    }
}

/// Runs `outbox jobs`.
pub(crate) async fn jobs(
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
        return out::paragraph(
            0,
            format_args!("There are no job queues. To create one, run `{}`.", work_command("QUEUE")),
        );
    }
    for queue in queues {
        print_queue(&view, queue)?;
        out::line("")?;
    }
    out::paragraph(0, COUNTS_NOTE)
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
    out::table(headings.map(str::to_uppercase), rows)
}

fn print_queue(view: &View, queue: &JobQueueView) -> Result<(), Failure> {
    let name = &queue.stats.queue;
    let stats = view.queue(name).cloned().unwrap_or_default();
    out::paragraph(
        0,
        format_args!(
            "Queue {name:?}{}: {}, {} running, {} waiting, {} failed",
            if stats.paused { " (paused)" } else { "" },
            counted(queue.workers.len() as u64, "worker"),
            number(queue.stats.running),
            view.waiting_count(name, stats.pending),
            number(stats.failed)
        ),
    )?;
    out::paragraph(0, format_args!("Policy: {}", job_tables::policy(queue)))?;
    overridden(view, name).into_iter().try_for_each(|note| out::paragraph(0, note.paragraph()))?;
    if let Some(keys) = job_tables::limited_keys(queue) {
        out::paragraph(0, format_args!("Keys at their limit: {keys}"))?;
    }
    if let Some(waits) = job_tables::waits(queue) {
        out::message(format_args!("Wait for a worker: {waits}"))?;
    }
    match job_tables::type_rows(queue).as_slice() {
        [] => out::message("No results were reported in the last hour."),
        rows => table(TYPE_HEADINGS, rows),
    }
}
