//! Makes sure that every stall is reported, whether or not a rule has found its cause.

use outbox_runtime::stalls::{Stall, Symptom};
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{ChangeKind, OutstandingRow};

use super::code::ReasonCode;
use super::job::long_run_advice;
use super::limit::mention_limits;
use super::reason::{Reason, Severity};
use super::retry::failing_advice;
use crate::command_line::CommandLine;
use crate::format::{capitalized, counted, counted_waiting, duration};
use crate::status::view::View;

/// The notices that only describe a delay, and would contradict the report of a stall.
const SUPERSEDED: [ReasonCode; 4] =
    [ReasonCode::WorkersIdle, ReasonCode::WorkersBusy, ReasonCode::Limited, ReasonCode::LongRunning];

/// Changes `reasons` so that each stall has one that needs attention: its cause, or else a description of the symptom.
pub(super) fn report_stalls(view: &View, reasons: &mut Vec<Reason>) {
    for stall in &view.survey.stalls {
        let causes = reasons.iter_mut().filter(|reason| {
            let is_relevant = reason.queue.is_some() || reason.severity == Severity::Stopped;
            is_relevant && reason.code.explains(stall.symptom) && view.affects(reason, &stall.queue)
        });
        if let Some(cause) = causes.min_by_key(|reason| reason.severity) {
            cause.severity = cause.severity.min(Severity::NeedsAttention);
        } else if !is_implied(view, stall) {
            let report = describe(view, stall);
            let is_whole_queue = report.severity == Severity::Stopped;
            reasons.retain(|reason| {
                let is_superseded =
                    reason.code == report.code || is_whole_queue && SUPERSEDED.contains(&reason.code);
                reason.severity != Severity::Notice || reason.queue != report.queue || !is_superseded
            });
            reasons.push(report);
        }
    }
}

/// Returns whether a more specific stall of the queue is about the same work.
fn is_implied(view: &View, stall: &Stall) -> bool {
    let mut earlier = view.survey.stalls_of(&stall.queue).take_while(|other| other.symptom != stall.symptom);
    let hung_job = hung_job(view, stall);
    earlier.any(|other| match (stall.symptom, other.symptom) {
        (Symptom::Waiting, Symptom::Failing | Symptom::Snoozing) => hung_job.is_none(),
        (Symptom::Running, Symptom::Waiting) => self::hung_job(view, other).is_some(),
        _ => other.row.id.is_some() && other.row.id == hung_job.unwrap_or(&stall.row).id,
    })
}

/// Returns the running job that a stall of the whole queue has been waiting for.
fn hung_job<'v>(view: &'v View, stall: &Stall) -> Option<&'v OutstandingRow> {
    let progress = view.survey.queues.get(&stall.queue).filter(|_| stall.symptom == Symptom::Waiting)?;
    progress.longest_run.as_ref().filter(|job| job.age >= progress.limits.max_wait() / 2)
}

pub(super) fn dead_letter_advice(stall: &Stall) -> String {
    let pause = CommandLine::new("pause").operand(&stall.queue);
    format!(
        "Everything in this queue has failed for {}. To stop that, run `{pause}`.",
        duration(stall.duration)
    )
}

fn describe(view: &View, stall: &Stall) -> Reason {
    let Stall { queue, symptom, row, .. } = stall;
    let (noun, time) = (view.noun(queue), duration(stall.duration));
    let (done, process) = if noun == "job" { ("completed", "worker") } else { ("been delivered", "relay") };
    let stats = view.queue(queue);
    let backlog = stats.map_or(0, |stats| stats.pending + stats.processing);
    let waiting = counted_waiting(stats.map_or(0, |stats| stats.pending), noun);
    let about = |command: &str, row: &OutstandingRow| match row.id {
        Some(id) => CommandLine::new(command).operand(id),
        None => CommandLine::new("list").option("queue", queue),
    };
    let key = match &row.key {
        (kind, _) if kind == KEYLESS_JOB_TYPE => format!("Queue {queue:?}"),
        (kind, id) => format!("Key {kind}/{id} in queue {queue:?}"),
    };
    let other_keys = match row.count {
        ..=1 => String::new(),
        count => format!(" {} in all wait in this way, although some for less time.", counted(count, "key")),
    };
    let advice = |job: &OutstandingRow| job.id.map(|id| long_run_advice(view, queue, id)).unwrap_or_default();
    let unknown = format!(
        "No known cause was found. Check the {process}s' logs, and any triggers or row security policies on outbox_tasks."
    );
    let reason =
        |code, title, text| Reason::new(code, Severity::NeedsAttention, title, text).holding(queue, 0);
    match symptom {
        Symptom::Waiting => {
            let title = format!("Queue {queue:?}: no {noun} has {done} for {time}");
            let reason = match hung_job(view, stall) {
                Some(job) => {
                    let text = format!(
                        "{waiting}, and a job has been running for {}. {}",
                        duration(job.age),
                        advice(job)
                    );
                    reason(ReasonCode::LongRunning, title, text).command(&about("show", job))
                }
                None => reason(ReasonCode::NoProgress, title, format!("{waiting}. {unknown}"))
                    .command(&about("why", row)),
            };
            let reason = Reason { severity: Severity::Stopped, waiting: backlog, ..reason };
            mention_limits(view, queue, reason)
        }
        Symptom::Skipped => {
            let title = format!("{key}: the oldest ready {noun} has been skipped for {time}");
            let text = format!(
                "Later {noun}s have {done} in that time. They may have a higher priority. Otherwise, check for triggers or row security policies on outbox_tasks."
            );
            Reason { waiting: 1, ..reason(ReasonCode::NoProgress, title, text).command(&about("why", row)) }
        }
        Symptom::Stranded => {
            let title = format!("Queue {queue:?}: {} cannot be claimed", counted(row.count, noun));
            let text = format!(
                "The oldest has not changed for {time}. It is PROCESSING without a claim, or parked behind nothing, as after a restore or a manual change. Run a sweep. If the {noun} stays stuck, cancel it and restore it with `outbox cancel` and `outbox failed restore`. Its id is {}.",
                row.id.unwrap_or_default()
            );
            Reason {
                waiting: row.count,
                ..reason(ReasonCode::NoProgress, title, text).command(&CommandLine::new("sweep"))
            }
        }
        Symptom::Behind => {
            let title = format!("Queue {queue:?} has a backlog");
            let text = format!(
                "{waiting} (oldest: {time}), which is longer than the queue's alert_after_waiting. Other {noun}s have {done} in that time."
            );
            let reason = reason(ReasonCode::Behind, title, text).command(&CommandLine::new("status --watch"));
            mention_limits(view, queue, Reason { waiting: backlog, ..reason })
        }
        Symptom::KeyBehindRun => {
            let title = format!("{key} has waited {time} for a running job");
            let cause = match view.jobs.get(queue).and_then(|jobs| jobs.stats.max_in_flight_per_key()) {
                Some(_) => "The key has reached the queue's max_in_flight_per_key.",
                None => "Later jobs with this key wait to keep them in order.",
            };
            let text = format!("{cause}{other_keys} {}", advice(row));
            reason(ReasonCode::LongRunning, title, text).command(&about("show", row))
        }
        Symptom::KeyBehindFailure | Symptom::KeyBlocked => {
            let code =
                if *symptom == Symptom::KeyBlocked { ReasonCode::NoProgress } else { ReasonCode::BlockedKey };
            let text = format!(
                "{} wait for an earlier one with the same key.{other_keys} The command below shows why.",
                capitalized(&format!("{noun}s"))
            );
            reason(code, format!("{key} has not moved for {time}"), text).command(&about("why", row))
        }
        Symptom::Failing => {
            let title = format!("Queue {queue:?}: attempts have been failing for {time}");
            reason(ReasonCode::RetriedKey, title, failing_advice(queue)).command(&about("show", row))
        }
        Symptom::EndpointOutage => {
            reason(ReasonCode::EndpointOutage, format!("Queue {queue:?}: no endpoint succeeds"), unknown)
        }
        Symptom::IdleLine => {
            let title = format!(
                "Queue {queue:?}: the deliveries for endpoint {} have not moved for {time}",
                row.key.0
            );
            let text = "They wait for their turn, although the endpoint could take them. Check the relays' logs and versions, because release 5e9f2d13 does not send such deliveries. The command below makes them due.";
            let command = CommandLine::for_change(ChangeKind::RetryNow).option("queue", queue);
            reason(ReasonCode::EndpointDelayed, title, text.to_owned()).command(&command)
        }
        Symptom::DeadLetters => reason(
            ReasonCode::Failed,
            format!("Queue {queue:?} keeps making dead letters"),
            dead_letter_advice(stall),
        ),
        Symptom::Snoozing => {
            let title = format!("Queue {queue:?}: {noun}s have been snoozed for {time}");
            let text = format!(
                "The queue has {}. The command below shows why.",
                counted(row.count, &format!("snoozed {noun}"))
            );
            Reason {
                waiting: row.count,
                ..reason(ReasonCode::Snoozed, title, text).command(&about("why", row))
            }
        }
        Symptom::Running => {
            let title = format!("Queue {queue:?}: a job has been running for {time}");
            reason(ReasonCode::LongRunning, title, advice(row)).command(&about("show", row))
        }
        // The rules for schedules always report these.
        Symptom::ScheduleLate | Symptom::ScheduleSkipping => {
            let title = format!("A schedule of queue {queue:?} has not fired for {time}");
            reason(ReasonCode::NoProgress, title, unknown).command(&CommandLine::new("schedules"))
        }
    }
}
