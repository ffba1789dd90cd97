//! Diagnoses why events are not being delivered, for `outbox why`, `outbox check` and the web console.
//!
//! The diagnosis is a pure function of a [`View`]. It combines the rules in the sibling modules, and gives one
//! reason per queue and cause. A stall that none of them explains gets a reason of its own.

use anyhow::anyhow;
use outbox_runtime::stalls::QueueProgress;
use outbox_runtime::status::MIN_BACKLOG_AGE;
use outbox_store::QueueStats;

use super::action::{held_queue, unfinished_actions};
use super::backlog::backlog_notice;
use super::code::ReasonCode;
use super::dead_letters::failed;
use super::endpoint::{endpoint_reasons, failed_deliveries, is_oldest_in_line, unserved_endpoints};
use super::fan_out::mixed_sinks;
use super::held::held_events;
use super::job::{job_reasons, long_running};
use super::key::key_reasons;
use super::limit::{limited, overridden};
use super::lock::{database_blockers, row_locks};
use super::reason::{Reason, Remedy, Severity};
use super::relay::{database_errors, missing_relay, misspelt, stalled, stuck_claims};
use super::retry::retry_reasons;
use super::schedule;
use super::sink::sink_down;
use super::source::stalled_sources;
use super::stall::report_stalls;
use crate::format::{counted_waiting, duration, since};
use crate::status::job_queue::JobQueueView;
use crate::status::view::View;

/// Returns all problems that affect delivery, and then the notices. Table locks come first, and then the most severe problems.
pub fn reasons(view: &View) -> Vec<Reason> {
    let mut reasons = database_errors(view);
    reasons.extend(view.queues.iter().flat_map(|queue| queue_reasons(view, queue)));
    reasons.extend(view.survey.schedules.iter().flat_map(|one| schedule::reasons_of(view, one)));
    reasons.extend(stalled(view));
    report_stalls(view, &mut reasons);
    view.queues.iter().for_each(|queue| add_notices(view, queue, &mut reasons));
    reasons.extend(view.queues.iter().filter_map(|queue| held_events(view, &queue.queue)));
    reasons.extend(view.queues.iter().filter_map(|queue| overridden(view, &queue.queue)));
    advise_move_before_resume(&mut reasons);
    reasons.iter_mut().for_each(|reason| mark_estimate(view, reason));
    reasons.extend(view.broken_tables.iter().map(|(table, text, command)| {
        let title = format!("Rows of table {table} do not reach the outbox");
        Reason::new(ReasonCode::BrokenAdoption, Severity::NeedsAttention, title, text.clone())
            .command(command)
    }));
    reasons.extend(stalled_sources(view));
    reasons.extend(unserved_endpoints(view));
    reasons.extend(unfinished_actions(view));
    reasons.sort_by_key(|reason| (reason.severity, !reason.is_problem(), std::cmp::Reverse(reason.waiting)));
    let mut locks = database_blockers(view);
    if locks.iter().any(|lock| lock.severity == Severity::Stopped) {
        reasons.retain(|reason| !reason.code.is_lock_symptom());
    }
    locks.sort_by_key(|lock| lock.severity);
    locks.extend(reasons);
    locks
}

/// Describes the delays of a queue that no other reason covers.
fn add_notices(view: &View, queue: &QueueStats, reasons: &mut Vec<Reason>) {
    let own = || reasons.iter().filter(|reason| reason.queue.as_ref() == Some(&queue.queue));
    let has_other_work =
        view.survey.queues.get(&queue.queue).is_some_and(|QueueProgress { work, .. }| {
            let mut claimable = [&work.ready, &work.due, &work.unblocked].into_iter().flatten();
            claimable.any(|row| row.age >= MIN_BACKLOG_AGE) || work.running_blocker.is_some()
        });
    let is_explained = own().any(|reason| match reason.code {
        // More workers do not help while the existing ones are locked out.
        ReasonCode::RejectedTokens => true,
        // A few retries must not hide a flood.
        ReasonCode::RetriedKey | ReasonCode::Snoozed => !has_other_work,
        _ => reason.waiting > 0,
    });
    let mut codes: Vec<_> = own().map(|reason| reason.code).collect();
    let backlog = backlog_notice(view, queue).filter(|_| !is_explained && !is_oldest_in_line(view, queue));
    for notice in [backlog, limited(view, queue), long_running(view, queue)].into_iter().flatten() {
        if !codes.contains(&notice.code) {
            codes.push(notice.code);
            reasons.push(notice);
        }
    }
}

/// Adds a sentence to a reason that is about a whole backlog whose size is an estimate.
fn mark_estimate(view: &View, reason: &mut Reason) {
    if let Some(queue) = reason.queue.as_deref().filter(|queue| view.is_estimate(queue))
        && view.queue(queue).is_some_and(|stats| reason.waiting >= stats.pending)
    {
        reason.text += &format!(" The number of waiting {}s is an estimate.", view.noun(queue));
        reason.shared_cause = None;
    }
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
    match view.jobs.get(&queue.queue) {
        Some(jobs) => reasons.extend(job_queue_reasons(view, queue, jobs)),
        None => {
            reasons.extend(missing_relay(view, queue).or_else(|| sink_down(view, queue)));
            reasons.extend(stuck_claims(view, queue));
            reasons.extend(mixed_sinks(view, queue));
        }
    }
    reasons.extend(held_queue(view, queue));
    reasons.extend(row_locks(view, queue));
    reasons.extend(key_reasons(view, queue));
    // The outage of the whole sink explains why its destinations are unavailable.
    let is_sink_down = reasons
        .iter()
        .any(|reason| reason.code == ReasonCode::SinkDown && reason.severity == Severity::Stopped);
    reasons.extend(
        retry_reasons(view, queue)
            .into_iter()
            .filter(|reason| !is_sink_down || reason.code != ReasonCode::Destination),
    );
    reasons.extend(endpoint_reasons(view, queue));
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

#[cfg(test)]
#[path = "rules_tests.rs"]
mod tests;
