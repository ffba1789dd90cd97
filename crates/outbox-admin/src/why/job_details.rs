//! Describes a single job: its worker, its lease and its attempts.

use std::time::Duration;

use outbox_schema::UNIQUE_JOB_TYPE;
use outbox_store::stored_error::StoredError;
use outbox_store::{EventHistory, EventState, StoredEvent};
use serde_json::{Value, json};
use time::OffsetDateTime;
use uuid::Uuid;

use super::reason::Explanation;
use super::worker::start_command;
use crate::command_line::CommandLine;
use crate::format::{counted, duration, number, sentence, since, timestamp};
use crate::status::job_queue::JobQueueView;
use crate::status::view::View;

/// A lease that expired this long ago has outlasted three sweeps at the default interval.
const SWEEP_OVERDUE_THRESHOLD: Duration = Duration::from_secs(15);

/// Returns whether a job's `last_error` is a real error, and not a marker of its state.
pub(super) fn is_error(text: &str) -> bool {
    !matches!(StoredError::parse(text), StoredError::Started | StoredError::Snoozed)
}

/// Returns whether the job is waiting because its worker snoozed it.
pub fn is_snoozed(job: &StoredEvent) -> bool {
    job.state == EventState::Waiting
        && job.last_error.as_deref().map(StoredError::parse) == Some(StoredError::Snoozed)
}

/// A longer result appears only among the job's fields.
const MAX_QUOTED_RESULT_BYTES: usize = 1000;

/// Returns the id of the job that this unique job was merged into.
pub fn merged_into(job: &StoredEvent) -> Option<Uuid> {
    let is_completed = job.state == EventState::Delivered && job.aggregate_type == UNIQUE_JOB_TYPE;
    job.receipt.as_deref().filter(|_| is_completed)?.strip_prefix("merged into ")?.parse().ok()
}

/// Prepares a job's row for display. The stores record a running job like a failed event that is due when its
/// lease ends, but it has neither an error nor a retry time.
pub fn hide_markers(job: &mut StoredEvent) {
    let had_marker = !is_snoozed(job) && job.last_error.take_if(|text| !is_error(text)).is_some();
    let is_requeued = had_marker && job.due_at.is_some_and(|due| due <= OffsetDateTime::now_utc());
    if job.state == EventState::InFlight || is_requeued {
        job.due_at = None;
    }
}

/// Removes the result of a completed job, which can be as sensitive as its payload. The relay's own receipts stay. Returns
/// whether there was a result.
pub fn hide_result(job: &mut StoredEvent) -> bool {
    let is_completed = job.state == EventState::Delivered && merged_into(job).is_none();
    job.receipt.take_if(|text| is_completed && !text.starts_with("result not stored: it has ")).is_some()
}

/// An event in a job queue.
pub struct JobDetails<'a> {
    pub(super) history: &'a EventHistory,
    pub(crate) queue: &'a JobQueueView,
}

impl JobDetails<'_> {
    /// Returns the number of the current attempt. For a waiting job that is the next attempt, and for a
    /// finished job the final one.
    fn attempt(&self) -> u32 {
        let job = &self.history.event;
        match job.state {
            EventState::Failed => job.retry_count.max(1),
            EventState::Discarded => job.retry_count,
            _ => job.retry_count.saturating_add(1),
        }
    }

    fn max_attempts(&self) -> Option<u32> {
        let default = self.queue.stats.policy.as_ref().map(|policy| policy.max_retries);
        // The limit may have been lowered since the job's earlier attempts.
        Some(self.history.event.max_retries.or(default)?.saturating_add(1).max(self.attempt()))
    }

    /// Formats the attempt as `2 of 6`.
    fn progress(&self) -> String {
        let attempt = self.attempt();
        self.max_attempts().map_or_else(|| attempt.to_string(), |max| format!("{attempt} of {max}"))
    }

    /// Returns whether a shutdown has ended the job's latest run. `snooze_count` counts such runs together with snoozes.
    fn was_interrupted(&self) -> bool {
        self.history.snooze_reason.as_deref().map(StoredError::parse) == Some(StoredError::Interrupted)
    }

    fn lease_end(&self) -> Option<OffsetDateTime> {
        self.history.claim.as_ref().map(|(_, until)| *until)
    }

    /// Returns labelled values for `outbox show` and the event page.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let job = &self.history.event;
        if merged_into(job).is_some() {
            return Vec::new();
        }
        let label = if job.state == EventState::Waiting { "Next attempt" } else { "Attempt" };
        let mut facts = vec![(label, self.progress()), ("Lost leases", job.lost_count.to_string())];
        let (count, reason) = match self.was_interrupted() {
            true => ("Interrupted or snoozed", "Last interruption"),
            false => ("Snoozes", "Snooze reason"),
        };
        facts.extend((self.history.snooze_count > 0).then(|| (count, number(self.history.snooze_count))));
        facts.extend(self.history.snooze_reason.clone().map(|text| (reason, text)));
        if let Some((run, until)) = self.history.run.as_ref().zip(self.lease_end()) {
            facts.push(("Worker", run.worker.clone()));
            facts.push(("Started", format!("{} ago", duration(run.running_for))));
            facts.push((if run.is_expired { "Lease expired" } else { "Lease ends" }, timestamp(until)));
        }
        facts
    }

    pub fn as_json(&self) -> Value {
        let run = self.history.run.as_ref();
        json!({
            "attempt": self.attempt(),
            "max_attempts": self.max_attempts(),
            "lost_count": self.history.event.lost_count,
            "snooze_count": self.history.snooze_count,
            "snooze_reason": self.history.snooze_reason,
            "interrupted": self.was_interrupted(),
            "worker": run.map(|run| &run.worker),
            "running_seconds": run.map(|run| &run.running_for).map(Duration::as_secs_f64),
            "merged_into": merged_into(&self.history.event),
            "lease_until": self.lease_end().map(timestamp),
            "lease_expired": run.is_some_and(|run| run.is_expired),
        })
    }

    /// Explains the states that only jobs have. Returns `None` if the job is explained like any other event.
    pub(crate) fn why(&self, name: &str, view: &View) -> Option<Explanation> {
        let (job, now) = (&self.history.event, view.now);
        if let Some(id) = merged_into(job) {
            return Some(Explanation {
                title: format!("{name} was merged into another job {} ago", duration(since(now, job.at()))),
                text: format!(
                    "Job {id} has the same unique key, and started in its place. Check that job for the result."
                ),
                command: Some(CommandLine::new("show").operand(id).to_string()),
            });
        }
        match job.state {
            EventState::InFlight => self.why_running(name, view),
            EventState::Delivered => {
                let result = job.receipt.as_deref().filter(|result| result.len() <= MAX_QUOTED_RESULT_BYTES);
                let result = result.map(|result| format!("Result: {} ", sentence(result)));
                Some(Explanation {
                    title: format!("{name} was completed {} ago", duration(since(now, job.at()))),
                    text: result.unwrap_or_default() + "Replay the job to run it again.",
                    command: Some(CommandLine::new("replay").option("id", job.id).to_string()),
                })
            }
            _ => None,
        }
    }

    fn why_running(&self, name: &str, view: &View) -> Option<Explanation> {
        let (run, until) = (self.history.run.as_ref()?, timestamp(self.lease_end()?));
        let started = format!(
            "Attempt {} started {} ago on worker {}.",
            self.progress(),
            duration(run.running_for),
            run.worker
        );
        if run.is_expired {
            let outlook = if since(view.now, self.lease_end()?) < SWEEP_OVERDUE_THRESHOLD {
                "The next sweep will requeue the job, or make it a dead letter if it has lost too many leases."
            } else {
                "No sweep has recovered the job yet. Either none has run, or an open transaction has locked the job, for example with outbox_ack. End any such transaction, then run a sweep."
            };
            return Some(Explanation {
                title: format!("{name} has an expired lease"),
                text: format!(
                    "{started} The lease ended at {until}, so the worker may have crashed or hung. {outlook}{}",
                    self.setbacks()
                ),
                command: Some(CommandLine::new("sweep").to_string()),
            });
        }
        let (claimer, _) = self.history.claim.as_ref()?;
        let process = view.relays.iter().find(|process| process.heartbeat.relay == *claimer);
        if let Some(worker) = process.filter(|process| process.is_worker() && !process.is_alive()) {
            return Some(Explanation {
                title: format!("{name} is leased to a worker that has stopped responding"),
                text: format!(
                    "{started} That worker has sent no heartbeat for {}. The job is recovered once its lease has ended at {until}.{}",
                    duration(worker.heartbeat.silent_for),
                    self.setbacks()
                ),
                command: Some(CommandLine::new("workers").to_string()),
            });
        }
        let text =
            format!("{started} The lease ends at {until} unless a heartbeat extends it.{}", self.setbacks());
        Some(Explanation { title: format!("{name} is running"), text, command: None })
    }

    /// Explains a job that has run before and is next due at the time that `due` describes.
    pub(super) fn why_postponed(&self, name: &str, due: &str) -> Explanation {
        let (title, cause) = match is_snoozed(&self.history.event) {
            true => (
                format!("{name} is snoozed until {due}"),
                "Its worker postponed the job, which does not count as an attempt. ",
            ),
            false => (format!("{name} is waiting for a retry at {due}"), ""),
        };
        let text = format!("{cause}The next attempt is {}.{}", self.progress(), self.setbacks());
        Explanation { title, text, command: None }
    }

    /// Explains a parked job in a queue with `max_in_flight_per_key`. Returns `None` in other queues.
    pub(super) fn why_parked(&self, name: &str) -> Option<Explanation> {
        let (job, stats) = (&self.history.event, &self.queue.stats);
        let (max, key) = (counted(stats.max_in_flight_per_key()?.into(), "job"), job.key());
        let own = stats
            .limited_keys
            .iter()
            .find(|full| (&full.key.0, &full.key.1) == (&job.aggregate_type, &job.aggregate_id));
        let oldest = own.and_then(|full| full.id);
        let holder = match oldest.filter(|id| *id != job.id) {
            Some(id) => format!("job {id}"),
            None => "an earlier run of this job, which its worker has not stopped yet".to_owned(),
        };
        Some(match oldest {
            Some(oldest) => Explanation {
                title: format!("{name} is waiting for max_in_flight_per_key"),
                text: format!(
                    "Key {key} is at its limit of {max} at once. Its oldest lease is for {holder}."
                ),
                command: Some(CommandLine::new("show").operand(oldest).to_string()),
            },
            None => {
                let due = self.why_due(name);
                Explanation {
                    text: format!("Key {key} takes turns with the other keys. {}", due.text),
                    ..due
                }
            }
        })
    }

    /// Explains a job that is due and does not wait for any other job.
    pub(super) fn why_due(&self, name: &str) -> Explanation {
        let (stats, workers) = (&self.queue.stats, self.queue.workers.len() as u64);
        let text = format!(
            "Queue {:?} has {} and {}. The next attempt is {}.{}",
            stats.queue,
            counted(workers, "worker"),
            counted(stats.running, "running job"),
            self.progress(),
            self.setbacks()
        );
        let command = start_command(self.queue).filter(|_| workers == 0);
        let command = command.unwrap_or_else(|| CommandLine::new("workers").to_string());
        Explanation { title: format!("{name} is waiting for a worker"), text, command: Some(command) }
    }

    /// Describes any lost leases, snoozes and interruptions, and the last nack. Each sentence starts with a space.
    fn setbacks(&self) -> String {
        let job = &self.history.event;
        let losses = (job.lost_count > 0)
            .then(|| format!(" It has lost {} before.", counted(job.lost_count.into(), "lease")));
        let error = job.last_error.as_deref().filter(|text| is_error(text));
        let error = error.map(|error| format!(" Last error: {}", sentence(error)));
        let (what, latest) = match self.was_interrupted() {
            true => ("interrupted or snoozed", "interruption"),
            false => ("snoozed", "snooze"),
        };
        let snoozes = self.history.snooze_count;
        let snoozes = (snoozes > 0).then(|| format!(" It has been {what} {}.", counted(snoozes, "time")));
        let reason = self.history.snooze_reason.as_deref();
        let reason = reason.map(|reason| format!(" Reason for the last {latest}: {}", sentence(reason)));
        [losses, snoozes, reason, error].into_iter().flatten().collect()
    }
}
