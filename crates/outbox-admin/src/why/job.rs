//! Diagnoses the problems that are specific to job queues.

use std::time::Duration;

use outbox_runtime::stalls::Symptom;
use outbox_runtime::status::{BacklogTrend, RelayView};
use outbox_store::QueueStats;
use uuid::Uuid;

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use super::types::describe_type;
use super::worker::no_worker;
pub use super::worker::work_command;
use crate::command_line::CommandLine;
use crate::format::{counted, duration, since};
use crate::status::job_queue::JobQueueView;
use crate::status::view::View;

/// By default, a job that has been running for this long gets a notice, because its handler may have hung.
const LONG_RUN_THRESHOLD: Duration = Duration::from_hours(1);

/// How long a rejected token is reported.
const REJECTION_NOTICE_TIME: Duration = Duration::from_mins(2);

/// Returns the queue's problems with workers, leases and attempts.
pub(super) fn job_reasons(view: &View, queue: &QueueStats, jobs: &JobQueueView) -> Vec<Reason> {
    let consumers = mixed_consumers(view, queue).or_else(|| {
        let stall = view.survey.holdup(&queue.queue, Symptom::Waiting).filter(|_| jobs.workers.is_empty())?;
        Some(no_worker(view, queue, jobs.stats.due_for.unwrap_or(stall.duration)))
    });
    let notices = [rejected_tokens(view, queue), last_attempt(jobs), priority_ignored(jobs)];
    let notices = notices.into_iter().flatten().map(|notice| notice.holding(&queue.queue, 0));
    consumers.into_iter().chain(expired_leases(view, queue)).chain(notices).collect()
}

/// Reports a relay that delivers the queue to a sink, as a version without job support can.
fn mixed_consumers(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = &queue.queue;
    let relay = view.serving(name).find(|relay| relay.jobs_of(name).is_none())?;
    let title = format!("Queue {name:?} is a job queue, but is also delivered to a sink");
    let text = format!(
        "Relay {} sends waiting jobs to sink {:?}, so workers never run those jobs. Remove the queue from that relay's configuration and restart it.",
        relay.heartbeat.relay,
        relay.report.queues.get(name)?.sink
    );
    let reason = Reason::new(ReasonCode::MixedConsumers, Severity::NeedsAttention, title, text);
    Some(Reason { waiting: 0, ..reason.of(queue).command(&CommandLine::new("relays")) })
}

/// This is only a notice, because anyone who can reach the worker API can send a wrong token.
fn rejected_tokens(view: &View, queue: &QueueStats) -> Option<Reason> {
    let (relay, rejections) = view.serving(&queue.queue).find_map(|relay| {
        let recent =
            relay.report.rejected_tokens.filter(|all| since(view.now, all.last_at) < REJECTION_NOTICE_TIME);
        Some((&relay.heartbeat.relay, recent?))
    })?;
    let title = format!("Queue {:?}: relay {relay} is rejecting tokens", queue.queue);
    let text = format!(
        "Its worker API has rejected {}, most recently from {}. If that is one of your workers, compare its token with the relay's token file.",
        counted(rejections.count, "request"),
        rejections.last_peer
    );
    Some(Reason::new(ReasonCode::RejectedTokens, Severity::Notice, title, text))
}

fn expired_leases(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = &queue.queue;
    let expired = Some(view.sweepable_claims(name)).filter(|count| *count > 0)?;
    let advice = match view.serving(name).next() {
        Some(_) => "An open transaction may have locked the jobs. End it, then run a sweep.",
        None => "No running process sweeps this queue. Start a worker, or run a sweep now.",
    };
    let title = format!("Queue {name:?}: jobs are stuck with expired leases");
    let text = format!("{} expired without being recovered. {advice}", counted(expired, "lease"));
    let reason = Reason::new(ReasonCode::ExpiredClaims, Severity::NeedsAttention, title, text);
    Some(Reason { waiting: expired, ..reason.of(queue).command(&CommandLine::new("sweep")) })
}

fn last_attempt(JobQueueView { stats, .. }: &JobQueueView) -> Option<Reason> {
    (stats.last_attempt > 0).then(|| {
        let title = format!(
            "Queue {:?} has {} with one attempt left",
            stats.queue,
            counted(stats.last_attempt, "job")
        );
        let text = "A job becomes a dead letter if its last attempt fails too. Review the errors.";
        let command = CommandLine::new("list").option("queue", &stats.queue).option("attempts-left", 1);
        Reason::new(ReasonCode::LastAttempt, Severity::Notice, title, text.to_owned()).command(&command)
    })
}

pub(super) fn long_running(view: &View, queue: &QueueStats) -> Option<Reason> {
    let stats = &view.jobs.get(&queue.queue)?.stats;
    let threshold = view.survey.alert_limits(&stats.queue).running.unwrap_or(LONG_RUN_THRESHOLD);
    let (id, time) = stats.longest_run.filter(|(_, time)| *time >= threshold)?;
    let title = format!("Queue {:?}: a job has been running for {}", stats.queue, duration(time));
    let (job_type, advice) = (describe_type(view, "It", Some(id)), long_run_advice(view, &stats.queue, id));
    let text = format!("Its lease has not expired.{job_type} {advice}");
    let reason = Reason::new(ReasonCode::LongRunning, Severity::Notice, title, text);
    Some(reason.holding(&stats.queue, 0).command(&CommandLine::new("show").operand(id)))
}

pub(super) fn long_run_advice(view: &View, queue: &str, job: Uuid) -> String {
    let workers = view.jobs.get(queue).into_iter().flat_map(|jobs| &jobs.stats.workers);
    let process = workers.max_by_key(|worker| worker.longest_run).map(|worker| &worker.relay);
    let silent =
        view.relays.iter().find(|relay| Some(&relay.heartbeat.relay) == process && !relay.is_alive());
    if let Some(RelayView { heartbeat, .. }) = silent {
        return format!(
            "Process {} claimed the job, and has sent no heartbeat for {}. The job runs again once its lease has expired.",
            heartbeat.relay,
            duration(heartbeat.silent_for)
        );
    }
    let backlog = view.survey.queues.get(queue).and_then(|progress| progress.backlog);
    let setting = match view.survey.alert_limits(queue).waiting {
        Some(_) => "alert_after_waiting and alert_after_running",
        None if backlog.is_some_and(BacklogTrend::is_growing) => "alert_after_waiting",
        None => "alert_after_running",
    };
    let cancel = CommandLine::new("cancel").flag("running", true).option("id", job);
    format!(
        "If the job should not take this long, stop it with `{cancel}` and set a timeout. Otherwise raise the queue's {setting}."
    )
}

fn priority_ignored(JobQueueView { stats, .. }: &JobQueueView) -> Option<Reason> {
    (stats.priority_ignored > 0).then(|| {
        let title = format!("Queue {:?} ignores the priority of {}", stats.queue, counted(stats.priority_ignored, "job"));
        let text = "A job with an ordering key keeps its place in an ordered queue. Enqueue urgent jobs without a key, or set ordering = \"none\" in the queue's policy.";
        let reason = Reason::new(ReasonCode::PriorityIgnored, Severity::Notice, title, text.to_owned());
        reason.command(&CommandLine::new("jobs").operand(&stats.queue))
    })
}
