//! The page of one queue: its diagnosis, figures, charts, processes, schedules and policy.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::Response;
use minijinja::Value;
use minijinja::value::merge_maps;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{duration, latency, number};
use outbox_admin::input::names::most_similar;
use outbox_admin::status::job_queue::JobQueueView;
use outbox_admin::status::job_tables::{self, COUNTS_NOTE, TYPE_HEADINGS};
use outbox_admin::status::view::View;
use outbox_admin::why::rules::reasons;
use outbox_runtime::status::DurationHistogram;

use super::fields::url;
use super::{jobs, phases, relays};
use crate::request::ConsoleRequest;
use crate::views::diagnosis::Diagnosis;
use crate::views::policy;
use crate::views::render::{Banner, PageError, PageResult, context};
use crate::views::traffic::Traffic;
use outbox_admin::vocabulary::Vocabulary;

/// The bars of a histogram, each with its upper bound.
const HISTOGRAM_RANGES: [(&str, Duration); 6] = [
    ("under 0.1 s", Duration::from_millis(100)),
    ("0.1 to 1 s", Duration::from_secs(1)),
    ("1 to 10 s", Duration::from_secs(10)),
    ("10 to 60 s", Duration::from_mins(1)),
    ("1 to 10 min", Duration::from_mins(10)),
    ("over 10 min", Duration::MAX),
];

/// The name is a query parameter, because browsers and proxies rewrite path segments such as `..` and `%2F`.
pub(crate) async fn page(
    console: ConsoleRequest,
    Query(params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let view = console.unlocked_view().await?;
    let name = params.get("name").map_or("", String::as_str);
    show(&console, &view, name).await.map_err(|error| console.error_page(error))
}

pub(crate) fn path(name: &str) -> String {
    url("/queue", &[("name", name.to_owned())])
}

pub(crate) fn exists(view: &View, name: &str) -> bool {
    view.queue(name).is_some() || view.configured.queues.iter().any(|queue| queue == name)
}

pub(crate) fn not_found(view: &View, name: &str) -> PageError {
    let known: Vec<String> = view.queues.iter().map(|queue| queue.queue.clone()).collect();
    let text = format!("No queue is named {name:?}. {}", similar_names(name, &known));
    PageError::Request(StatusCode::NOT_FOUND, Banner::new("look", "Queue not found.", text))
}

pub(crate) fn similar_names(name: &str, known: &[String]) -> String {
    if known.is_empty() {
        "There are none yet.".to_owned()
    } else {
        format!("The most similar names are: {}.", most_similar(name, known))
    }
}

async fn show(console: &ConsoleRequest, view: &View, name: &str) -> Result<Response, PageError> {
    let (exists, job_queue) = (exists(view, name), view.jobs.get(name));
    // A schedule's queue does not exist before its first run, but a problem with the schedule links here.
    let is_scheduled = view.survey.schedules.iter().any(|schedule| schedule.definition.queue == name);
    if !exists && job_queue.is_none() && !is_scheduled {
        return Err(not_found(view, name));
    }
    let (stats, words) = (view.queue(name).cloned().unwrap_or_default(), Vocabulary::of(view, [name]));
    let (diagnosis, traffic) = (Diagnosis::of(view, &reasons(view), Some(name)), Traffic::of(view, name));
    let summary = format!("Delivered {} in the last hour.", words.count(traffic.finished.iter().sum()));
    let facts = [
        ("Oldest waiting", Some(stats.oldest_pending_age.map_or_else(|| "–".to_owned(), duration))),
        ("Blocked keys", (stats.blocked_keys > 0).then(|| number(stats.blocked_keys))),
        ("Keys at their limit", job_queue.and_then(job_tables::limited_keys)),
    ];
    let pause = context! {
        label => format!("Pause {name}"),
        command => CommandLine::new("pause").operand(name),
        fields => [("what", "pause"), ("queue", name)],
    };
    let values = context! {
        name,
        noun => words,
        // A pause is one of the problems, and has its Resume button there.
        pause => (exists && !stats.paused).then_some(pause),
        limit => exists.then(|| limit_form(view, name)),
        delivers_to_endpoints => view.survey.endpoints(name).is_some(),
        tabs => phases::tabs(console.store.admin(), view, Some(name), words).await?,
        facts,
        chart => traffic.chart(job_queue.is_some()),
        policy => policy::describe(view, name),
        runs => job_queue.map(runs),
        processes => job_queue.is_none().then(|| relays::tables(view, Some(name))),
        ..merge_maps([diagnosis.values(view), jobs::workers_and_schedules(view, Some(name))])
    };
    let (command, banner) =
        (CommandLine::new("why").operand(name), diagnosis.banner(words, words.reword(&summary)));
    let section = if job_queue.is_some() { "jobs" } else { "now" };
    Ok(console.page("queue.html", section, &command, &banner, view, values))
}

/// Returns the values of the form that overrides the queue's limits.
fn limit_form(view: &View, queue: &str) -> Value {
    let limits = view.survey.limits_of(queue).map(|stored| stored.limits).unwrap_or_default();
    context! {
        rate => limits.rate_limit,
        max_in_flight => limits.max_in_flight,
        command => CommandLine::new("limit").operand(queue).option("rate", "RATE"),
        fields => [("what", "limit"), ("queue", queue)],
    }
}

/// Returns the results, run times and wait times of the last hour.
fn runs(queue: &JobQueueView) -> Value {
    let mut run_times = DurationHistogram::default();
    for figures in queue.report.types.values() {
        run_times.merge(&figures.durations);
    }
    let histograms = [("Run time", &run_times), ("Wait for a worker", &queue.report.waits)];
    context! {
        types => job_tables::type_rows(queue),
        type_headings => TYPE_HEADINGS,
        counts_note => COUNTS_NOTE,
        histograms => histograms.into_iter().filter_map(|(label, times)| histogram(label, times)).collect::<Vec<_>>(),
    }
}

/// Returns `None` if `times` is empty.
fn histogram(label: &str, times: &DurationHistogram) -> Option<Value> {
    let (p50, p99) = (latency(times.percentile(50)?), latency(times.percentile(99)?));
    let mut bars = HISTOGRAM_RANGES.map(|(label, _)| (label, 0));
    for (bound, count) in times.buckets() {
        bars[HISTOGRAM_RANGES.partition_point(|(_, limit)| *limit < bound)].1 += count;
    }
    Some(context! { label, p50, p99, bars, total => times.count() })
}
