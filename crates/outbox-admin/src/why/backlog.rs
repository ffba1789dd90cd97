//! Describes a backlog that has no cause of its own, such as an outage or a lock. It is a notice unless the work has stalled.

use std::time::Duration;

use outbox_runtime::stalls::QueueProgress;
use outbox_runtime::status::MIN_BACKLOG_AGE;
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{OutstandingRow, QueueStats};

use super::code::ReasonCode;
use super::job::long_run_advice;
use super::limit::{key_limit, mention_limits, queue_limit};
use super::reason::{Reason, Severity};
use super::relay::CLAIM_THRESHOLD;
use super::types::{describe_contents, describe_type};
use crate::command_line::CommandLine;
use crate::format::{counted, counted_waiting, duration, number};
use crate::status::job_queue::JobQueueView;
use crate::status::view::View;

/// It is normal for up to this many jobs to wait a few minutes for their keys.
const MAX_NORMAL_KEY_WAITS: u64 = 100;

/// Describes a backlog that has not stalled.
pub(super) fn backlog_notice(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let jobs = view.jobs.get(name);
    let progress = view.survey.queues.get(name).cloned().unwrap_or_default();
    let size = progress.backlog.and_then(|trend| trend.size(view.now));
    let key_wait =
        if size > Some(MAX_NORMAL_KEY_WAITS) { MIN_BACKLOG_AGE } else { progress.diagnosis_wait() / 2 };
    let oldest = progress.oldest_waiting(true).filter(|row| jobs.is_some() && row.age >= key_wait);
    let age = jobs.map_or(queue.oldest_pending_age, |jobs| jobs.stats.due_for);
    let age = age.max(oldest.as_ref().map(|row| row.age)).filter(|_| !queue.paused)?;
    if age >= MIN_BACKLOG_AGE {
        let mut reason = describe_backlog(view, queue, age, oldest.as_ref(), false);
        reason.text += &describe_time_to_drain(&progress);
        return Some(reason);
    }
    // A sink normally gets an event within a second. A delivery proves progress only if it was reported after the wait began.
    let silence = view.serving(name).map(|relay| relay.heartbeat.silent_for).min()?;
    let is_moving = queue.processing > 0 || view.recent_deliveries(name) > 0 && silence < age;
    (jobs.is_none() && age >= CLAIM_THRESHOLD && !is_moving).then(|| {
        let title = format!("Queue {name:?}: events are waiting, but none are in flight");
        let text = format!(
            "{} (oldest: {}). The last heartbeat from a relay of this queue was {} ago. The relay may be between two batches, or it may have just stopped. Check again in a few seconds.",
            counted_waiting(queue.pending, "event"),
            duration(age),
            duration(silence)
        );
        let reason = Reason::new(ReasonCode::NoProgress, Severity::Notice, title, text);
        mention_limits(view, name, reason.of(queue).command(&CommandLine::new("status --watch")))
    })
}

/// Returns the most specific description of a backlog whose oldest row has this age. `is_stopped` means that nothing completes.
pub(super) fn describe_backlog(
    view: &View,
    queue: &QueueStats,
    age: Duration,
    oldest: Option<&OutstandingRow>,
    is_stopped: bool,
) -> Reason {
    let (name, noun) = (queue.queue.as_str(), view.noun(&queue.queue));
    let (jobs, oldest) = (view.jobs.get(name), oldest.filter(|row| row.id.is_some()));
    let waiting = format!("{} (oldest: {}).", counted_waiting(queue.pending, noun), duration(age));
    let contents = describe_contents(view, name);
    let reason = |code, title: &str, text: String, command: &CommandLine| {
        let (title, text) = (format!("Queue {name:?}{title}"), format!("{waiting}{contents} {text}"));
        mention_limits(
            view,
            name,
            Reason::new(code, Severity::Notice, title, text).of(queue).command(command),
        )
    };
    let longest_run = jobs.and_then(|jobs| jobs.stats.longest_run);
    // A claimable job that is much younger than the oldest one shows that the workers keep up with the other keys.
    let lacks_worker = jobs.is_some_and(|jobs| jobs.stats.due_for.is_some_and(|due_for| due_for >= age / 2));
    let progress = view.survey.queues.get(name).cloned().unwrap_or_default();
    let needs_slot = (lacks_worker || is_stopped) && !progress.is_at_rate_limit;
    if let Some((id, time)) =
        longest_run.filter(|(_, time)| needs_slot && *time >= progress.diagnosis_wait() / 2)
    {
        let title = format!(": jobs are waiting, and one has been running for {}", duration(time));
        let text = format!("{} {}", describe_workers(view, name), long_run_advice(view, name, id));
        return reason(ReasonCode::LongRunning, &title, text, &CommandLine::new("show").operand(id));
    }
    let is_limited_key = |jobs: &&JobQueueView| {
        jobs.stats.limited_keys.iter().any(|limited| oldest.is_some_and(|row| row.key == limited.key))
    };
    if let Some(limit) =
        queue_limit(view, queue).or_else(|| jobs.filter(is_limited_key).and(key_limit(view, queue)))
    {
        return limit;
    }
    let explain = oldest.and_then(|row| row.id).map(|id| CommandLine::new("why").operand(id));
    let explain = explain.unwrap_or_else(|| CommandLine::new("status --watch"));
    let (done, process) = if jobs.is_some() { ("completed", "worker") } else { ("been delivered", "relay") };
    let check_rules = "triggers or row security policies on outbox_tasks";
    if is_stopped {
        let text = format!("No known cause was found. Check the {process}s' logs, and any {check_rules}.");
        return reason(ReasonCode::NoProgress, &format!(": no {noun} has {done} recently"), text, &explain);
    }
    let workers = CommandLine::new("workers");
    match (lacks_worker, longest_run) {
        (true, None) => {
            let text = format!(
                "If this persists, check the workers' logs. They may have just stopped, or be waiting for a database lock, such as a long write transaction on SQLite. If later jobs complete, look for {check_rules}."
            );
            reason(
                ReasonCode::WorkersIdle,
                ": jobs are due, but its workers are running none",
                text,
                &workers,
            )
        }
        (true, Some(_)) => {
            let text = format!(
                "{} To start jobs sooner, add workers or raise their concurrency.",
                describe_workers(view, name)
            );
            reason(ReasonCode::WorkersBusy, ": jobs are waiting for a free worker", text, &workers)
        }
        (false, _) => {
            let text = match oldest.map(|row| &row.key).filter(|(kind, _)| kind != KEYLESS_JOB_TYPE) {
                Some((kind, id)) if jobs.is_some() => format!(
                    "The oldest has the key {kind}/{id}, whose jobs take turns. More workers do not help, so make these jobs faster or spread them over more keys."
                ),
                Some((kind, id)) => format!(
                    "The oldest has the key {kind}/{id}. Other events are being delivered, so check the sink's latency, and any {check_rules}."
                ),
                None => format!(
                    "The running {process}s have reported {} in the last two minutes.",
                    counted(view.recent_deliveries(name), &format!("finished {noun}"))
                ),
            };
            reason(ReasonCode::Behind, " has a backlog", text, &explain)
        }
    }
}

/// Returns a sentence with a leading space, if the backlog falls. The text about a rate limit has its own estimate.
pub(super) fn describe_time_to_drain(progress: &QueueProgress) -> String {
    let time = progress.time_to_drain().filter(|_| !progress.is_at_rate_limit);
    time.map(|time| format!(" At its recent rate, the backlog needs about {} to drain.", duration(time)))
        .unwrap_or_default()
}

fn describe_workers(view: &View, queue: &str) -> String {
    let Some(jobs) = view.jobs.get(queue) else { return String::new() };
    let longest = jobs.stats.longest_run.map(|(id, time)| {
        format!(" The longest run is job {id}, at {}.{}", duration(time), describe_type(view, "It", Some(id)))
    });
    let (workers, running) = (number(jobs.workers.len() as u64), number(jobs.stats.running));
    format!("Workers: {workers}. Running jobs: {running}.{}", longest.unwrap_or_default())
}
