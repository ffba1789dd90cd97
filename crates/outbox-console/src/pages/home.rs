//! The overview page: current problems, their fixes and the status of each queue.

use minijinja::Value;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{duration, events};
use outbox_admin::status::view::View;
use outbox_admin::why::reason::Reason;
use outbox_admin::why::rules::reasons;
use outbox_admin::why::verdict::{QueueState, Verdict};
use outbox_runtime::status::{MINUTES, WORKERS_SINK};
use outbox_store::QueueStats;
use serde::Serialize;

use crate::request::ConsoleRequest;
use crate::views::charts::{spark, throughput};
use crate::views::diagnosis::Diagnosis;
use crate::views::render::{Banner, PageResult, context};
use crate::views::traffic::Traffic;
use outbox_admin::vocabulary::{Vocabulary, used_queues};

pub(crate) async fn page(console: ConsoleRequest) -> PageResult {
    let view = console.view().await.map_err(|error| console.error_page(error.into()))?;
    let reasons = reasons(&view);
    let diagnosis = Diagnosis::of(&view, &reasons, None);
    let queues: Vec<QueueRow> =
        used_queues(&view).map(|queue| QueueRow::of(&view, &reasons, queue)).collect();
    let banner = banner(&view, &diagnosis, &queues);
    let values = context! { queues, ..diagnosis.values(&view) };
    Ok(console.page("home.html", "now", &CommandLine::new("why"), &banner, &view, values))
}

fn banner(view: &View, diagnosis: &Diagnosis, queues: &[QueueRow]) -> Banner {
    if !matches!(diagnosis.verdict, Verdict::Problems { .. } | Verdict::Noted(_))
        && view.relays.is_empty()
        && view.jobs.is_empty()
        && view.queues.iter().all(|queue| queue.last_seq == 0)
    {
        return Banner::new(
            "new",
            "No events yet.",
            format!("Enqueue an event, then start a relay with: {}", CommandLine::new("run")),
        );
    }
    let words = Vocabulary::of_all(view);
    let oldest = view.queues.iter().filter_map(|queue| queue.oldest_pending_age).max();
    let waits = oldest.map_or_else(
        || "No events are due.".to_owned(),
        |age| format!("The oldest waiting event is {} old.", duration(age)),
    );
    let total = |jobs| queues.iter().filter(|queue| queue.has_jobs == jobs).map(|queue| queue.out).sum();
    let (delivered, completed) = (events(total(false)), Vocabulary::Job.count(total(true)));
    let finished = match words {
        Vocabulary::Job => format!("Completed {completed}"),
        Vocabulary::Event if view.jobs.is_empty() => format!("Delivered {delivered}"),
        Vocabulary::Event => format!("Delivered {delivered} and completed {completed}"),
    };
    diagnosis.banner(words, format!("{finished} in the last hour. {}", words.reword(&waits)))
}

/// A row of the queue table.
#[derive(Serialize)]
struct QueueRow {
    name: String,
    sink: String,
    state: &'static str,
    means: &'static str,
    note: &'static str,
    cls: &'static str,
    throughput: Value,
    ages: Value,
    fails: Value,
    /// `None` if no process has watched the queue for the whole minute.
    per_in: Option<u64>,
    per_out: u64,
    waiting: u64,
    is_estimate: bool,
    age: String,
    failed: String,
    #[serde(skip)]
    out: u64,
    has_jobs: bool,
}

impl QueueRow {
    fn of(view: &View, reasons: &[Reason], stats: &QueueStats) -> Self {
        let name = stats.queue.as_str();
        let has_jobs = view.jobs.contains_key(name);
        let Traffic { finished: out, dead_letters: failed, waiting, ages, .. } = Traffic::of(view, name);
        let mut into = [0; MINUTES];
        // Relays do not count enqueued events, so calculate the count as delivered + failed + growth of the
        // backlog.
        for index in 0..MINUTES {
            let before = if index == 0 { waiting[0] } else { waiting[index - 1] };
            into[index] = (out[index] + failed[index] + waiting[index]).saturating_sub(before);
        }
        let minute_start = view.now.truncate_to_minute() - time::Duration::MINUTE;
        let is_watched = view.serving(name).any(|process| process.heartbeat.started_at < minute_start);
        let served = match has_jobs {
            true => Some(WORKERS_SINK),
            false => view.serving(name).find_map(|relay| relay.sink_of(name)).map(|(sink, _)| sink),
        };
        let (state, means, note, cls) = flow(QueueState::of(view, reasons, stats));
        let age_class =
            if stats.oldest_pending_age.is_some_and(|age| age.as_secs() > 60) { "warn" } else { "" };
        Self {
            name: name.to_owned(),
            sink: served.unwrap_or("no relay").to_owned(),
            state,
            means: if has_jobs && state != "nobody" { "is served by" } else { means },
            note,
            cls,
            throughput: Value::from_safe_string(throughput(
                &into,
                &out,
                if has_jobs { "completed" } else { "delivered" },
            )),
            ages: Value::from_safe_string(spark(
                &ages,
                60.0,
                "Longest wait, plotted over the last hour",
                age_class,
            )),
            fails: Value::from_safe_string(spark(&failed, 5.0, "Failures in the last hour", "bad")),
            // Use the previous minute, because the current one is incomplete.
            per_in: is_watched.then_some(into[MINUTES - 2]),
            per_out: out[MINUTES - 2],
            waiting: stats.pending + stats.processing,
            is_estimate: view.is_estimate(name),
            age: stats.oldest_pending_age.map_or_else(|| "–".to_owned(), duration),
            failed: view.failed_count(Some(name)),
            out: out.iter().sum(),
            has_jobs,
        }
    }
}

/// Returns the symbol between a queue and its sink, the symbol's label, a note, and the note's CSS class.
fn flow(state: QueueState) -> (&'static str, &'static str, &'static str, &'static str) {
    match state {
        QueueState::Enabled => ("flow", "delivers to", "", ""),
        QueueState::Paused => ("paused", "delivery paused to", "paused", "warn"),
        QueueState::NoWorker => ("nobody", "is waiting for", "no worker is running", "warn"),
        QueueState::NoRelay => ("nobody", "is served by", "no relay serves this queue", "warn"),
        QueueState::Limited => ("flow", "delivers within its limits to", "waiting for its limit", ""),
        QueueState::SinkUnavailable | QueueState::Locked | QueueState::DatabaseError => {
            ("refused", "cannot deliver to", state.label(), "bad")
        }
        QueueState::Stalled => ("refused", "has stalled work for", state.label(), "bad"),
        _ => ("blocked", "partly blocked, delivers to", state.label(), "warn"),
    }
}
