//! The Jobs page: the job queues with their counts, and all workers and schedules.

use minijinja::Value;
use minijinja::value::merge_maps;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{counted, number};
use outbox_admin::status::job_tables::{self, WORKER_HEADINGS};
use outbox_admin::status::schedule_list::{self, SCHEDULE_HEADINGS};
use outbox_admin::status::view::View;
use outbox_admin::why::job::work_command;
use outbox_admin::why::limit::limited;
use outbox_admin::why::rules::reasons;
use outbox_admin::why::verdict::Verdict;

use super::phases;
use crate::request::ConsoleRequest;
use crate::views::diagnosis::Diagnosis;
use crate::views::render::{Banner, PageResult, context};
use outbox_admin::vocabulary::Vocabulary;

pub(crate) async fn page(console: ConsoleRequest) -> PageResult {
    let view = console.unlocked_view().await?;
    let admin = console.store.admin();
    let mut queues = Vec::new();
    for (name, queue) in &view.jobs {
        let counts = phases::links(admin, &view, name).await;
        let stats = view.queue(name).cloned().unwrap_or_default();
        queues.push(context! {
            name,
            paused => stats.paused,
            limited => limited(&view, &stats).is_some(),
            workers => queue.workers.len(),
            counts => counts.map_err(|error| console.error_page(error.into()))?,
            expired => queue.stats.expired_leases,
            last_attempt => queue.stats.last_attempt,
        });
    }
    let scheduled = view.survey.schedules.iter().map(|schedule| &schedule.definition.queue);
    let listed: Vec<&String> = view.jobs.keys().chain(scheduled).collect();
    let mut reasons = reasons(&view);
    reasons.retain(|reason| listed.iter().any(|queue| view.affects(reason, queue)));
    let diagnosis = Diagnosis::of(&view, &reasons, None);
    let values =
        merge_maps([context! { queues }, diagnosis.values(&view), workers_and_schedules(&view, None)]);
    Ok(console.page(
        "jobs.html",
        "jobs",
        &CommandLine::new("jobs"),
        &banner(&view, &diagnosis),
        &view,
        values,
    ))
}

/// Returns the values for `workers.html`, for one queue or for all.
pub(crate) fn workers_and_schedules(view: &View, only: Option<&str>) -> Value {
    let is_listed = |queue: &String| only.is_none_or(|only| only == queue);
    let workers = match only {
        Some(queue) => view.jobs.get(queue).map(|jobs| jobs.workers.clone()).unwrap_or_default(),
        None => view.workers(),
    };
    let schedules = view.survey.schedules.iter().filter(|schedule| is_listed(&schedule.definition.queue));
    let schedules = schedules.map(|schedule| schedule_list::row(schedule, schedule.next_ticks(1).pop()));
    context! {
        workers => workers.iter().map(job_tables::worker_row).collect::<Vec<_>>(),
        worker_headings => WORKER_HEADINGS,
        schedules => schedules.map(without_last_run).collect::<Vec<_>>(),
        schedule_headings => without_last_run(SCHEDULE_HEADINGS),
    }
}

/// The page is too narrow for every column. The schedule's own page has this one.
fn without_last_run<T>([name, cron, timezone, queue, _, last_completed, next, state]: [T; 8]) -> [T; 7] {
    [name, cron, timezone, queue, last_completed, next, state]
}

fn banner(view: &View, diagnosis: &Diagnosis) -> Banner {
    let types = || view.jobs.values().flat_map(|queue| queue.report.types.values());
    let text = format!(
        "In the last hour, {} succeeded and {} failed.",
        counted(types().map(|figures| figures.acks).sum(), "attempt"),
        number(types().map(|figures| figures.nacks).sum())
    );
    if let Verdict::Problems { .. } | Verdict::Noted(_) = diagnosis.verdict {
        return diagnosis.banner(Vocabulary::Job, text);
    }
    if view.jobs.is_empty() {
        let text = format!("To run background jobs, start a worker with: {}", work_command("QUEUE"));
        return Banner::new("new", "No job queues yet.", text);
    }
    let running = counted(view.jobs.values().map(|queue| queue.stats.running).sum(), "job");
    match view.workers().len() as u64 {
        0 => Banner::new("wait", "No worker is running.", text),
        1 => Banner::new("ok", format!("1 worker is running {running}."), text),
        workers => Banner::new("ok", format!("{} workers are running {running}.", number(workers)), text),
    }
}
