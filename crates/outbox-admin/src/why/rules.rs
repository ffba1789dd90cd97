//! Diagnoses why events are not being delivered, for `outbox why`, `outbox check` and the web console.
//!
//! The diagnosis is a pure function of a [`View`]. It combines the rules in the sibling modules, and gives one
//! reason per queue and cause. A stall that none of them explains gets a reason of its own.

use std::time::Duration;

use anyhow::anyhow;
use outbox_runtime::stalls::Symptom;
use outbox_store::QueueStats;

use super::action::{running_cancel, unfinished_actions};
use super::code::ReasonCode;
use super::endpoint::{endpoint_reasons, failed_deliveries};
use super::fan_out::{missing_tenants, mixed_sinks};
use super::job::job_reasons;
use super::key::key_reasons;
use super::limit::{key_limit, mention_limits, queue_limit};
use super::lock::{row_locks, table_locks};
use super::reason::{Reason, Remedy, Severity};
use super::relay::{CLAIM_THRESHOLD, database_errors, missing_relay, misspelt, stalled, stuck_claims};
use super::retry::retry_reasons;
use super::schedule;
use super::sink::sink_down;
use super::stall::{dead_letter_advice, report_stalls};
use super::table::broken_adoptions;
use crate::command_line::CommandLine;
use crate::format::{counted, counted_waiting, duration, events, events_waiting, since};
use crate::status::job_queue::JobQueueView;
use crate::status::view::View;

/// How long events must wait before a backlog is reported.
const BACKLOG_THRESHOLD: Duration = Duration::from_secs(60);

/// Returns all problems that affect delivery. Table locks come first, and then the most severe problems.
pub fn reasons(view: &View) -> Vec<Reason> {
    let mut reasons = database_errors(view);
    reasons.extend(view.queues.iter().flat_map(|queue| queue_reasons(view, queue)));
    reasons.extend(view.survey.schedules.iter().flat_map(|one| schedule::reasons_of(view, one)));
    reasons.extend(stalled(view));
    report_stalls(view, &mut reasons);
    for queue in &view.queues {
        let is_explained =
            reasons.iter().any(|reason| reason.is_delay() && reason.queue.as_ref() == Some(&queue.queue));
        if !is_explained && !view.jobs.contains_key(&queue.queue) {
            reasons
                .extend(early_warning(view, queue).map(|reason| mention_limits(view, &queue.queue, reason)));
        }
    }
    advise_move_before_resume(&mut reasons);
    reasons.extend(broken_adoptions(view));
    reasons.extend(unfinished_actions(view));
    reasons.sort_by_key(|reason| (reason.severity, std::cmp::Reverse(reason.waiting)));
    let mut locks = table_locks(view);
    if locks.iter().any(|lock| lock.severity == Severity::Stopped) {
        reasons.retain(|reason| !reason.code.is_lock_symptom());
    }
    locks.sort_by_key(|lock| lock.severity);
    locks.extend(reasons);
    locks
}

impl View {
    /// Returns whether a problem concerns the queue, its relays or the whole database.
    pub fn affects(&self, reason: &Reason, queue: &str) -> bool {
        match (&reason.queue, &reason.relay) {
            (Some(own), _) => own == queue,
            (None, Some(name)) => self.serving(queue).any(|relay| relay.heartbeat.relay == *name),
            (None, None) => true,
        }
    }

    /// Fails if the outbox tables are locked. The error describes the session that holds the lock.
    pub fn require_unlocked(&self) -> anyhow::Result<()> {
        if !self.is_locked {
            return Ok(());
        }
        let reason = reasons(self).into_iter().next();
        let text = reason.as_ref().map_or_else(String::new, Reason::paragraph);
        Err(anyhow!("cannot read the outbox tables. {text}"))
    }
}

/// Advises the operator to move events into a paused queue before resuming that queue. Resuming first would
/// let the queue's newer events overtake the moved events.
fn advise_move_before_resume(reasons: &mut [Reason]) {
    let remedies: Vec<Remedy> = reasons.iter().filter_map(|reason| reason.remedy.clone()).collect();
    for remedy in remedies {
        if let Remedy::Move { queue, to, .. } = remedy
            && let Some(paused) = reasons
                .iter_mut()
                .find(|reason| reason.code == ReasonCode::Paused && reason.queue.as_ref() == Some(&to))
        {
            paused.text = format!(
                "{} If the events in queue {queue:?} belong in the paused queue, move them before you resume the paused queue.",
                paused.text
            );
        }
    }
}

fn queue_reasons(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let mut reasons = Vec::from_iter(paused(view, queue));
    let locks = row_locks(view, queue);
    match view.jobs.get(&queue.queue) {
        Some(jobs) => reasons.extend(job_queue_reasons(view, queue, jobs)),
        None => {
            let is_waiting = queue.pending + queue.processing > 0;
            reasons
                .extend(missing_relay(view, queue).or_else(|| sink_down(view, queue).filter(|_| is_waiting)));
            reasons.extend(stuck_claims(view, queue));
            reasons.extend(mixed_sinks(view, queue));
            reasons.extend(missing_tenants(view, queue));
        }
    }
    let (cancel, limit) = (running_cancel(view, queue), queue_limit(view, queue));
    if !locks.is_empty() || cancel.is_some() || limit.is_some() {
        reasons.retain(|reason| !matches!(reason.code, ReasonCode::WorkersIdle | ReasonCode::WorkersBusy));
    }
    // A sweep cannot recover locked rows, so it is the wrong advice until the transaction has ended.
    if locks.iter().map(|lock| lock.waiting).sum::<u64>() >= view.overdue_claims(&queue.queue) {
        reasons.retain(|reason| reason.code != ReasonCode::ExpiredClaims);
    }
    reasons.extend(cancel);
    reasons.extend(limit.or_else(|| key_limit(view, queue)));
    reasons.extend(locks);
    reasons.extend(key_reasons(view, queue));
    let mut retries = retry_reasons(view, queue);
    if view.survey.endpoints(&queue.queue).is_some() {
        retries.retain(|reason| reason.code == ReasonCode::Misconfigured);
        retries.extend(endpoint_reasons(view, queue));
    }
    reasons.extend(retries);
    reasons.extend(failed_deliveries(view, queue).or_else(|| failed(view, queue)));
    reasons
}

fn paused(view: &View, queue: &QueueStats) -> Option<Reason> {
    queue.paused.then(|| {
        let name = queue.queue.as_str();
        let by = view.pauses.get(name).map_or_else(String::new, |(who, at)| {
            format!("Paused {} ago by {who}. ", duration(since(view.now, *at)))
        });
        let waiting = counted_waiting(queue.pending + queue.processing, view.noun(name));
        let effect =
            if view.jobs.contains_key(name) { "let workers start jobs again" } else { "continue delivery" };
        let text = format!("{by}{waiting}. Resume the queue to {effect}.");
        let reason = Reason::new(
            ReasonCode::Paused,
            Severity::NeedsAttention,
            format!("Queue {name:?} is paused"),
            text,
        );
        reason.of(queue).remedy(Remedy::Resume { queue: name.to_owned() })
    })
}

fn job_queue_reasons(view: &View, queue: &QueueStats, jobs: &JobQueueView) -> Vec<Reason> {
    let is_known = jobs.is_stored || view.configured.queues.contains(&queue.queue);
    if !is_known
        && !queue.paused
        && let Some(reason) = misspelt(view, queue)
    {
        return vec![reason];
    }
    job_reasons(view, queue, jobs)
}

/// Reports waiting events before they count as stalled, because a sink normally gets them within a second. A queue that
/// sets `alert_after_waiting` has no such warning.
fn early_warning(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let is_wanted = view.survey.alert_limits(name).waiting.is_none();
    let age = queue.oldest_pending_age.filter(|age| is_wanted && *age >= CLAIM_THRESHOLD)?;
    let waiting = format!("{} (oldest: {})", events_waiting(queue.pending + queue.processing), duration(age));
    let delivered = view.recent_deliveries(name);
    let watch = CommandLine::new("status --watch");
    if age >= BACKLOG_THRESHOLD {
        let finding = match (queue.blocked_keys, delivered) {
            (1.., 0) => format!("The queue has {}.", counted(queue.blocked_keys, "blocked key")),
            (_, 0) => {
                "No relay has reported a recent delivery or an error. Check the relays' logs.".to_owned()
            }
            _ => format!(
                "The relays have delivered {} in the last two minutes, so this may be a normal backlog.",
                events(delivered)
            ),
        };
        let (title, text) = (format!("Queue {name:?} has a backlog"), format!("{waiting}. {finding}"));
        return Some(
            Reason::new(ReasonCode::Behind, Severity::NeedsAttention, title, text).of(queue).command(&watch),
        );
    }
    // A delivery proves progress only if it was reported after the oldest event began to wait.
    let silence = view.serving(name).map(|relay| relay.heartbeat.silent_for).min()?;
    if queue.processing > 0 || delivered > 0 && silence < age {
        return None;
    }
    let title = format!("Queue {name:?}: events are waiting, but none are in flight");
    let text = format!(
        "{waiting}. The last heartbeat from a relay of this queue was {} ago. The relay may be between two batches, or it may have just stopped. Check again in a few seconds.",
        duration(silence)
    );
    Some(Reason::new(ReasonCode::NoProgress, Severity::Notice, title, text).of(queue).command(&watch))
}

/// Reports the number of dead letters. Events that wait behind a dead letter are reported separately.
fn failed(view: &View, queue: &QueueStats) -> Option<Reason> {
    (queue.failed > 0).then(|| {
        let (name, noun) = (queue.queue.as_str(), view.noun(&queue.queue));
        let title = format!("{} in queue {name:?}", counted(queue.failed, &format!("failed {noun}")));
        let mut text = format!("Review the errors, then retry or discard the {noun}s.");
        if let Some(stall) = view.survey.stalls_of(name).find(|stall| stall.symptom == Symptom::DeadLetters) {
            text += &format!(" {}", dead_letter_advice(stall));
        }
        let command = CommandLine::new("failed groups").option("queue", name);
        Reason::new(ReasonCode::Failed, Severity::Notice, title, text).holding(name, 0).command(&command)
    })
}

#[cfg(test)]
#[path = "rules_tests.rs"]
mod tests;
