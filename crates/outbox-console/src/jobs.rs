//! The Jobs page: job queues, their workers, the schedules, and the recent results and wait times of each queue.

use std::time::Duration;

use minijinja::{Value, context};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{counted, number, sentence};
use outbox_admin::status::job_queue::JobQueueView;
use outbox_admin::status::job_tables::{self, COUNTS_NOTE, TYPE_HEADINGS, WORKER_HEADINGS};
use outbox_admin::status::schedule_list::{self, SCHEDULE_HEADINGS};
use outbox_admin::status::view::View;
use outbox_admin::why::job::work_command;
use outbox_admin::why::limit::limited;
use outbox_admin::why::reason::Severity;
use outbox_admin::why::rules::reasons;
use outbox_admin::why::schedule::reasons_of;
use outbox_store::StoreError;

use super::phases;
use super::render::{Banner, PageResult};
use super::request::ConsoleRequest;
use super::traffic::Traffic;

/// The bars of the wait distribution, each with its upper bound.
const WAIT_RANGES: [(&str, Duration); 6] = [
    ("under 0.1 s", Duration::from_millis(100)),
    ("0.1 to 1 s", Duration::from_secs(1)),
    ("1 to 10 s", Duration::from_secs(10)),
    ("10 to 60 s", Duration::from_mins(1)),
    ("1 to 10 min", Duration::from_mins(10)),
    ("over 10 min", Duration::MAX),
];

pub(super) async fn page(console: ConsoleRequest) -> PageResult {
    let view = console.unlocked_view().await?;
    let workers: Vec<_> = view.workers().iter().map(job_tables::worker_row).collect();
    let mut queues = Vec::new();
    for queue in view.jobs.values() {
        let values = queue_values(&console, &view, queue).await;
        queues.push(values.map_err(|error| console.error_page(error.into()))?);
    }
    let banner = banner(&view, workers.len() as u64);
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    let values = context! {
        queues,
        workers,
        schedules => view.survey.schedules.iter().map(|schedule| without_last_run(schedule_list::row(schedule, schedule.next_ticks(1).pop()))).collect::<Vec<_>>(),
        schedule_headings => without_last_run(SCHEDULE_HEADINGS),
        worker_headings => WORKER_HEADINGS,
        type_headings => TYPE_HEADINGS,
        counts_note => COUNTS_NOTE,
    };
    Ok(console.page("jobs.html", "jobs", &CommandLine::new("jobs"), &banner, failed, values))
}

/// The page is too narrow for every column. The schedule's own page has this one.
fn without_last_run<T>([name, cron, timezone, queue, _, last_completed, next, state]: [T; 8]) -> [T; 7] {
    [name, cron, timezone, queue, last_completed, next, state]
}

fn banner(view: &View, workers: u64) -> Banner {
    let of_job_queues = reasons(view).into_iter().filter(|reason| {
        reason.queue.as_ref().map_or(!view.jobs.is_empty(), |queue| view.jobs.contains_key(queue))
    });
    let of_schedules = view.survey.schedules.iter().flat_map(|schedule| reasons_of(view, schedule));
    let problem = of_job_queues.chain(of_schedules).find(|reason| reason.severity != Severity::Notice);
    if let Some(problem) = problem {
        let icon = if problem.severity == Severity::Stopped { "bad" } else { "warn" };
        return Banner::new(icon, sentence(&problem.title), problem.text);
    }
    if view.jobs.is_empty() {
        let text = format!("To run background jobs, start a worker with: {}", work_command("QUEUE"));
        return Banner::new("new", "No job queues yet.", text);
    }
    let types = || view.jobs.values().flat_map(|queue| queue.report.types.values());
    let text = format!(
        "In the last hour, {} succeeded and {} failed.",
        counted(types().map(|figures| figures.acks).sum(), "attempt"),
        number(types().map(|figures| figures.nacks).sum())
    );
    let running = counted(view.jobs.values().map(|queue| queue.stats.running).sum(), "job");
    match workers {
        0 => Banner::new("wait", "No worker is running.", text),
        1 => Banner::new("ok", format!("1 worker is running {running}."), text),
        _ => Banner::new("ok", format!("{} workers are running {running}.", number(workers)), text),
    }
}

async fn queue_values(
    console: &ConsoleRequest,
    view: &View,
    queue: &JobQueueView,
) -> Result<Value, StoreError> {
    let counts = phases::links(console.admin()?, view, &queue.stats.queue).await?;
    let stats = view.queue(&queue.stats.queue).cloned().unwrap_or_default();
    let mut bars = WAIT_RANGES.map(|(label, _)| (label, 0));
    for (bound, count) in queue.report.waits.buckets() {
        bars[WAIT_RANGES.partition_point(|(_, limit)| *limit < bound)].1 += count;
    }
    Ok(context! {
        name => queue.stats.queue,
        paused => stats.paused,
        limited => limited(view, &stats).is_some(),
        limited_keys => job_tables::limited_keys(queue),
        workers => queue.workers.len(),
        counts,
        chart => Traffic::of(view, [queue.stats.queue.as_str()]).chart(true),
        expired => queue.stats.expired_leases,
        last_attempt => queue.stats.last_attempt,
        policy => job_tables::policy(queue),
        types => job_tables::type_rows(queue),
        waits => job_tables::waits(queue),
        started => queue.report.waits.count(),
        bars,
    })
}
