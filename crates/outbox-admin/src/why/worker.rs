//! Names the process behind a job queue's problem, and says how to start it again.

use std::time::Duration;

use outbox_runtime::stalls::Symptom;
use outbox_runtime::status::RelayView;
use outbox_store::QueueStats;

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use super::types::describe_contents;
use crate::command_line::CommandLine;
use crate::format::{counted, duration, number};
use crate::status::job_queue::{JobQueueView, last_process};
use crate::status::view::View;

/// Fewer failed attempts on one worker can be chance.
const MIN_FAILURES: u64 = 5;

/// A worker is failing if at least this share of its recent runs has failed, and healthy if less than half has.
const FAILING_PERCENT: u64 = 90;

/// Returns the command that starts a worker, with a placeholder for the user's program.
pub fn work_command(queue: &str) -> String {
    format!("{} -- COMMAND", CommandLine::new("work").operand(queue))
}

/// Returns [`work_command`], unless the queue's workers are an application's own, whose command is not known.
pub(super) fn start_command(jobs: &JobQueueView) -> Option<String> {
    (!jobs.has_client_workers).then(|| work_command(&jobs.stats.queue))
}

/// Names a process within a sentence, as in `Python worker web-4711`.
pub(super) fn process_name(process: &RelayView) -> String {
    format!("{} {}", process.kind(), process.heartbeat.relay)
}

/// Names a process at the start of a sentence.
pub(super) fn process_subject(process: &RelayView) -> String {
    let mut name = process_name(process);
    if let Some(initial) = name.get_mut(..1) {
        initial.make_ascii_uppercase();
    }
    name
}

pub(super) fn backlog(queue: &QueueStats, due_for: Duration) -> String {
    format!(
        "The queue has {}, and the oldest has been due for {}.",
        counted(queue.pending, "waiting job"),
        duration(due_for)
    )
}

/// This is a notice until the queue stalls.
pub(super) fn no_worker(view: &View, queue: &QueueStats, due_for: Duration) -> Reason {
    let name = &queue.queue;
    let advice =
        last_process(&view.relays, name).map_or_else(|| "Start a worker.".to_owned(), restart_advice);
    let title = format!("Queue {name:?}: no worker is running");
    let text = format!("{}{} {advice}", backlog(queue, due_for), describe_contents(view, name));
    let severity = view.survey.stall(name, Symptom::Waiting).map_or(Severity::Notice, |_| Severity::Stopped);
    let reason = Reason::new(ReasonCode::NoWorker, severity, title, text);
    let command = view.jobs.get(name).map_or_else(|| Some(work_command(name)), start_command);
    Reason { command, ..reason.of(queue) }
}

/// Explains why the process that last served a queue runs no jobs.
fn restart_advice(last: &RelayView) -> String {
    let (process, silence) = (process_subject(last), duration(last.heartbeat.silent_for));
    match (last.is_worker(), last.is_alive()) {
        (false, true) => format!(
            "{process} serves the queue, but no worker has asked it for a job recently. Start a worker, or check the address and token of your HTTP workers."
        ),
        (false, false) => format!(
            "{process}, which served the queue to HTTP workers, was last seen {silence} ago. Restart it, or start a worker that uses the database directly."
        ),
        (true, true) => format!(
            "{process} still exists, but has not requested a job recently. It is frozen or suspended. Restart the worker or check its log."
        ),
        // An engine shuts down normally even if its worker has been killed.
        _ if last.heartbeat.has_stopped && last.is_engine() => {
            format!("{process} exited {silence} ago. Restart the worker, unless it runs on a schedule.")
        }
        _ if last.heartbeat.has_stopped => format!(
            "The last worker, {}, exited normally {silence} ago. Start a worker, unless one runs on a schedule.",
            last.heartbeat.relay
        ),
        _ => format!(
            "{process} has sent no heartbeat for {silence}. It has crashed or hung, or it cannot write to the database, for example because its role lacks a privilege. Check its log, and restart the worker."
        ),
    }
}

/// Returns a sentence that names the worker on which nearly every job fails, if jobs succeed on another worker.
pub(super) fn failing_host(view: &View, queue: &str) -> Option<String> {
    failing_worker(view.jobs.get(queue)?, &view.relays)
}

fn failing_worker(jobs: &JobQueueView, processes: &[RelayView]) -> Option<String> {
    let workers = || jobs.report.recent_runs.keys().map(|name| (name, jobs.recent_runs(name)));
    // A snoozed run has not failed either, so the queue must also have completed jobs.
    let others_succeed = jobs.report.types.values().any(|runs| runs.acks > 0)
        && workers().any(|(_, runs)| runs.failed * 2 < runs.ended);
    let failing: Vec<_> = workers()
        .filter(|(_, runs)| runs.failed >= MIN_FAILURES && runs.failed * 100 >= runs.ended * FAILING_PERCENT)
        .collect();
    let (name, runs) = failing.iter().max_by_key(|(_, runs)| runs.failed).filter(|_| others_succeed)?;
    // A shared relay does not know the hosts of its workers.
    let mut processes = processes.iter().filter(|process| process.is_worker());
    let own = processes.find(|process| {
        process.jobs_of(&jobs.stats.queue).is_some_and(|jobs| jobs.recent_runs.contains_key(*name))
    });
    let host = own.map(|process| format!(" on host {}", process.heartbeat.host)).unwrap_or_default();
    let others = match failing.len() as u64 - 1 {
        0 => String::new(),
        count => format!(" The same applies to {}.", counted(count, "other worker")),
    };
    Some(format!(
        "Worker {name}{host} failed {} of its last {} runs while other workers succeeded, so check its host and configuration.{others}",
        number(runs.failed),
        number(runs.ended)
    ))
}

#[cfg(test)]
mod tests {
    use outbox_runtime::status::RelayReport;
    use outbox_store::{JobQueueStats, RelayHeartbeat};
    use serde_json::json;
    use time::OffsetDateTime;

    use super::*;

    fn worker(host: &str, started: u64, failed: u64) -> RelayView {
        let name = format!("{host}-1");
        let jobs = json!({
            "types": {"welcome": {"acks": started - failed}},
            "recent_runs": {&name: {"started": started, "failed": failed}},
        });
        let mut heartbeat = RelayHeartbeat::new(name, host.to_owned(), OffsetDateTime::UNIX_EPOCH);
        heartbeat.report = json!({"is_worker": true, "queues": {"mail": {"jobs": jobs}}}).to_string();
        RelayView { report: RelayReport::of(&heartbeat), heartbeat }
    }

    #[test]
    fn a_host_is_named_only_if_it_fails_repeatedly_while_another_succeeds() {
        for (good, bad, is_named) in [
            ((9, 0), (5, 5), true),
            ((9, 0), (4, 4), false),
            ((9, 0), (20, 10), false),
            ((9, 9), (20, 20), false),
            ((0, 0), (20, 20), false),
        ] {
            let processes = [worker("good", good.0, good.1), worker("bad", bad.0, bad.1)];
            let stats = JobQueueStats { queue: "mail".to_owned(), ..JobQueueStats::default() };
            let jobs = JobQueueView::new(stats, &processes, OffsetDateTime::UNIX_EPOCH);
            let text = failing_worker(&jobs, &processes);
            assert_eq!(text.is_some(), is_named, "{good:?} {bad:?}");
            assert!(
                text.is_none_or(|text| text.starts_with("Worker bad-1 on host bad failed 5 of its last 5"))
            );
        }
    }
}
