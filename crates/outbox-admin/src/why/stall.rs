//! Makes sure that every stall is reported, whether or not a rule has found its cause.

use outbox_runtime::stalls::{Stall, Symptom};
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{ChangeKind, QueueStats};

use super::backlog::{describe_backlog, describe_time_to_drain};
use super::code::ReasonCode;
use super::held::is_about_held_event;
use super::job::long_run_advice;
use super::reason::{Reason, Severity};
use super::retry::{failing_advice, is_about_retries};
use super::types::{describe_type, suggest_backlog};
use crate::command_line::CommandLine;
use crate::format::{capitalized, counted, counted_are, duration, sentence};
use crate::status::view::View;

/// Changes `reasons` so that each stall has one that needs attention: its cause, or else a description of the symptom.
/// A delay gets the same reason, as a notice.
pub(super) fn report_stalls(view: &View, reasons: &mut Vec<Reason>) {
    let stalls = view.survey.stalls.iter().map(|stall| match stall.symptom {
        Symptom::Waiting => (stall, Severity::Stopped),
        _ => (stall, Severity::NeedsAttention),
    });
    let delays = view.survey.delays.iter().map(|delay| (delay, Severity::Notice));
    // The rules for schedules and held events report their stalls themselves.
    for (stall, severity) in stalls
        .chain(delays)
        .filter(|(stall, _)| stall.schedule.is_none() && !is_about_held_event(view, stall))
    {
        let mut is_explained = false;
        for reason in reasons.iter_mut() {
            let is_relevant = reason.queue.is_some() || reason.severity == Severity::Stopped;
            let is_cause = match reason.code {
                ReasonCode::RetriedKey => is_about_retries(view, stall),
                // A failing sweep, for example, holds up nothing.
                ReasonCode::DatabaseError if reason.waiting == 0 && reason.severity != Severity::Stopped => {
                    false
                }
                code => code.explains(stall.symptom),
            };
            if is_relevant && is_cause && view.affects(reason, &stall.queue) {
                reason.severity =
                    if reason.severity == Severity::Notice { severity } else { reason.severity };
                is_explained = true;
            }
        }
        if !is_explained {
            reasons.push(Reason { severity, ..describe(view, stall) });
        }
    }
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
    let about = |command: &str| match row.id {
        Some(id) => CommandLine::new(command).operand(id),
        None => CommandLine::new("list").option("queue", queue),
    };
    let reason = |code, title: String, text: String, command: CommandLine| {
        Reason::new(code, Severity::NeedsAttention, title, text).holding(queue, 0).command(&command)
    };
    let in_queue = |title: String| format!("Queue {queue:?}: {title}");
    let key = match &row.key {
        (kind, _) if kind == KEYLESS_JOB_TYPE => format!("Queue {queue:?}"),
        (kind, id) => format!("Key {kind}/{id} in queue {queue:?}"),
    };
    let other_keys = match row.count {
        ..=1 => String::new(),
        count => format!(" {} in all wait in this way, although some for less time.", counted(count, "key")),
    };
    let row_type = |subject: &str| describe_type(view, subject, row.id);
    let run_advice = || {
        let advice = row.id.map(|id| format!("{} {}", row_type("The job"), long_run_advice(view, queue, id)));
        advice.unwrap_or_default().trim_start().to_owned()
    };
    match symptom {
        Symptom::Waiting | Symptom::Behind | Symptom::ScheduleLate | Symptom::ScheduleSkipping => {
            let unknown = QueueStats { queue: queue.clone(), ..QueueStats::default() };
            let mut reason = describe_backlog(
                view,
                view.queue(queue).unwrap_or(&unknown),
                stall.duration,
                Some(row),
                *symptom == Symptom::Waiting,
            );
            reason.text += &match view.survey.alert_limits(queue).waiting {
                Some(limit) => format!(" The queue's alert_after_waiting is {}.", duration(limit)),
                None => format!(
                    " Work has been waiting for {time}, and the backlog is not shrinking fast enough."
                ),
            };
            reason.text.extend(view.survey.queues.get(queue).map(describe_time_to_drain));
            reason
        }
        Symptom::Stranded => {
            let title = in_queue(format!("{} cannot be claimed", counted(row.count, noun)));
            let text = format!(
                "The oldest has not changed for {time}. It is PROCESSING without a claim, or parked behind nothing, as after a restore or a manual change. Run a sweep. If the {noun} stays stuck, cancel it and restore it with `{}` and `{}`. Its id is {}.",
                CommandLine::new("cancel"),
                CommandLine::new("failed restore"),
                row.id.unwrap_or_default()
            );
            reason(ReasonCode::NoProgress, title, text, CommandLine::new("sweep")).holding(queue, row.count)
        }
        Symptom::KeyBehindRun => {
            let cause = match view.jobs.get(queue).and_then(|jobs| jobs.stats.max_in_flight_per_key()) {
                Some(_) => "The key has reached the queue's max_in_flight_per_key.",
                None => "Later jobs with this key wait to keep them in order.",
            };
            let (title, text) = (
                format!("{key} has waited {time} for a running job"),
                format!("{cause}{other_keys} {}", run_advice()),
            );
            reason(ReasonCode::LongRunning, title, text, about("show"))
        }
        Symptom::KeyBehindFailure | Symptom::KeyBlocked => {
            let code =
                if *symptom == Symptom::KeyBlocked { ReasonCode::NoProgress } else { ReasonCode::BlockedKey };
            let text = format!(
                "{}s wait for an earlier one with the same key.{}{other_keys} The command below shows why.",
                capitalized(noun),
                row_type("That one")
            );
            reason(code, format!("{key} has not moved for {time}"), text, about("why"))
        }
        Symptom::Failing | Symptom::Retrying => {
            let text = failing_advice(view, queue)
                .unwrap_or_else(|| "The command below shows the errors.".to_owned());
            let text = format!(
                "{text}{}{}",
                row_type(&format!("The oldest {noun} that has failed")),
                suggest_backlog(queue)
            );
            reason(
                ReasonCode::RetriedKey,
                in_queue(format!("attempts have been failing for {time}")),
                text,
                about("show"),
            )
            .holding(queue, row.count)
        }
        Symptom::EndpointOutage => {
            let text = "Check the relays' network, DNS, proxy and CA certificates.".to_owned();
            reason(
                ReasonCode::EndpointOutage,
                in_queue("no endpoint succeeds".to_owned()),
                text,
                CommandLine::new("endpoints"),
            )
        }
        Symptom::IdleLine => {
            let title =
                in_queue(format!("the deliveries for endpoint {} have not moved for {time}", row.key.0));
            let text = "They wait for their turn, although the endpoint could take them. Check the relays' logs. The command below makes them due.";
            let command = CommandLine::for_change(ChangeKind::RetryNow).option("queue", queue);
            reason(ReasonCode::EndpointDelayed, title, text.to_owned(), command)
        }
        Symptom::DeadLetters => {
            let title = format!("Queue {queue:?} keeps making dead letters");
            reason(
                ReasonCode::Failed,
                title,
                dead_letter_advice(stall),
                CommandLine::new("failed groups").option("queue", queue),
            )
        }
        Symptom::Snoozing => {
            let cause = view.snooze_reasons.get(queue).map(|cause| format!(" Reason: {}", sentence(cause)));
            let text = format!(
                "{} snoozed, and the oldest has not completed in {time}.{}{} A snooze uses no attempt, so these jobs never become dead letters. Fix the cause.{}",
                counted_are(row.count, "job"),
                row_type("It"),
                cause.unwrap_or_default(),
                view.survey
                    .stall(queue, *symptom)
                    .map_or("", |_| " If such waits are normal, raise the queue's alert_after_waiting.")
            );
            let title = in_queue("jobs keep being snoozed or interrupted".to_owned());
            reason(ReasonCode::Snoozed, title, text, about("show")).holding(queue, row.count)
        }
        Symptom::Running => reason(
            ReasonCode::LongRunning,
            in_queue(format!("a job has been running for {time}")),
            run_advice(),
            about("show"),
        ),
    }
}
