//! Diagnoses schedules that do not produce their runs.

use std::time::Duration;

use outbox_runtime::schedule::{LATE_THRESHOLD, MAX_DEPLOYMENT_OVERLAP};

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use super::relay::similar_queue;
use crate::command_line::CommandLine;
use crate::format::{counted, duration, since, timestamp};
use crate::status::view::View;
use outbox_runtime::stalls::{Stall, Symptom};
use outbox_runtime::status::{ScheduleProcess, ScheduleState, ScheduleView};

/// How long a step of the clock is reported after a schedule has recovered from it.
const REWIND_NOTICE_TIME: Duration = Duration::from_mins(10);

/// Returns the problems of one schedule.
pub fn reasons_of(view: &View, schedule: &ScheduleView) -> impl Iterator<Item = Reason> {
    let found = [
        late(view, schedule),
        skipping(view, schedule),
        conflict(schedule),
        ahead(schedule),
        paused(view, schedule),
        not_started(schedule),
    ];
    found.into_iter().flatten().map(|reason| reason.holding(&schedule.definition.queue, 0))
}

fn severity(view: &View, schedule: &ScheduleView, symptom: Symptom) -> Severity {
    let is_own = |stall: &Stall| stall.symptom == symptom && stall.schedule.as_ref() == Some(&schedule.name);
    if view.survey.stalls.iter().any(is_own) { Severity::NeedsAttention } else { Severity::Notice }
}

fn late(view: &View, schedule: &ScheduleView) -> Option<Reason> {
    let (name, tick) = (&schedule.name, schedule.overdue_tick.filter(|_| schedule.is_late())?);
    let advice = match schedule.processes.last() {
        Some(process) => format!("Process {} runs the schedule. Check its log for errors.", process.name),
        None => format!(
            "No running process has this schedule. Start a relay or worker that has it. If you have retired the schedule, run `{}`.",
            CommandLine::new("schedules pause").operand(name)
        ),
    };
    let title = format!("Schedule {name:?} is {} late", duration(schedule.late_by()));
    let text = format!("The tick at {} has not been enqueued. {advice}", timestamp(tick));
    let reason =
        Reason::new(ReasonCode::ScheduleLate, severity(view, schedule, Symptom::ScheduleLate), title, text);
    Some(reason.command(&CommandLine::new("relays")))
}

fn skipping(view: &View, schedule: &ScheduleView) -> Option<Reason> {
    let (elapsed, skipped) = (schedule.skipping_for()?, schedule.skipped_ticks());
    let severity = severity(view, schedule, Symptom::ScheduleSkipping);
    if severity == Severity::Notice && elapsed < LATE_THRESHOLD {
        return None;
    }
    let title = format!("Schedule {:?} has skipped {}", schedule.name, counted(skipped, "tick"));
    let text = format!(
        "Its previous run is unfinished, and it has overlap = \"skip\", so every tick since {} was skipped. Find out why that run does not finish, or cancel it.",
        timestamp(schedule.now - elapsed)
    );
    let reason = Reason::new(ReasonCode::ScheduleSkipping, severity, title, text);
    Some(reason.command(&CommandLine::new("schedules runs").operand(&schedule.name)))
}

fn conflict(schedule: &ScheduleView) -> Option<Reason> {
    let (firing, ignored): (Vec<&ScheduleProcess>, Vec<&ScheduleProcess>) =
        schedule.processes.iter().partition(|process| process.definition.agrees_with(&schedule.definition));
    let other_queue = ignored.iter().find(|process| process.definition.queue != schedule.definition.queue);
    let (firing, ignored) = (firing.first()?, other_queue.or(ignored.first())?);
    let has_lasted = schedule.now - firing.started_at.max(ignored.started_at) >= MAX_DEPLOYMENT_OVERLAP;
    // Two queues usually mean two services, one of which gets no ticks.
    let severity =
        if has_lasted || other_queue.is_some() { Severity::NeedsAttention } else { Severity::Notice };
    let describe = |ScheduleProcess { definition, .. }: &ScheduleProcess| {
        format!("{:?} in {} for queue {:?}", definition.cron, definition.timezone, definition.queue)
    };
    let other = Some(describe(ignored)).filter(|other| *other != describe(firing));
    let text = format!(
        "Process {} has {}, which is in force. Process {} has {}, which does not fire. Unless a deployment is in progress, give all processes the same definition, or rename one of the schedules.",
        firing.name,
        describe(firing),
        ignored.name,
        other.as_deref().unwrap_or("a definition with another payload, type or policy"),
    );
    let title = format!("Processes define schedule {:?} differently", schedule.name);
    Some(
        Reason::new(ReasonCode::ScheduleConflict, severity, title, text).command(&CommandLine::new("relays")),
    )
}

fn ahead(schedule: &ScheduleView) -> Option<Reason> {
    let stored = schedule.stored.as_ref().filter(|_| schedule.state != ScheduleState::Paused)?;
    let (severity, text) = if since(stored.cursor(), schedule.now) >= LATE_THRESHOLD {
        let text = format!(
            "The schedule has run up to {}, and waits for that time. Start a relay or worker that has the schedule, and it continues from now.",
            timestamp(stored.cursor())
        );
        (Severity::NeedsAttention, text)
    } else {
        let rewound_at = stored.state.rewound_at?;
        if since(schedule.now, rewound_at) >= REWIND_NOTICE_TIME && !schedule.is_next_tick_enqueued() {
            return None;
        }
        let text = format!(
            "It has continued since the clock was set back to {}. Ticks that were enqueued early do not fire again. The next run is at {}.",
            timestamp(rewound_at),
            timestamp(schedule.next_ticks(1).pop()?)
        );
        (Severity::Notice, text)
    };
    let title = format!("Schedule {:?} ran while the database's clock was ahead", schedule.name);
    let reason = Reason::new(ReasonCode::ScheduleAhead, severity, title, text);
    Some(reason.command(&CommandLine::new("schedules runs").operand(&schedule.name)))
}

fn paused(view: &View, schedule: &ScheduleView) -> Option<Reason> {
    // A pause is also the way to retire a schedule that nothing has any more.
    let is_wanted = !schedule.processes.is_empty() || view.configured.schedules.contains_key(&schedule.name);
    let paused_at = schedule.stored.as_ref()?.row.paused_at.filter(|_| is_wanted)?;
    let title = format!("Schedule {:?} is paused", schedule.name);
    let text = format!("It has not fired since {}.", timestamp(paused_at));
    let reason = Reason::new(ReasonCode::SchedulePaused, Severity::Notice, title, text);
    Some(reason.command(&CommandLine::new("schedules resume").operand(&schedule.name)))
}

/// This is only a notice, because a process may be about to start, or cron may run one with `--once`.
fn not_started(schedule: &ScheduleView) -> Option<Reason> {
    let advice = match schedule.state {
        ScheduleState::Active | ScheduleState::Paused | ScheduleState::Removed => return None,
        _ if schedule.is_late() || !schedule.processes.is_empty() => return None,
        ScheduleState::NotStarted => "No process has ever started it, so it will not fire. Start or restart",
        ScheduleState::NoProcess => "It will not fire until you start",
    };
    let title = format!("No running process has schedule {:?}", schedule.name);
    let text = format!("{advice} a relay or worker that has it.");
    let reason = Reason::new(ReasonCode::ScheduleNotStarted, Severity::Notice, title, text);
    Some(reason.command(&CommandLine::new("schedules")))
}

/// Describes what would keep the schedule's runs from completing, if nothing serves its queue.
pub fn unserved(view: &View, schedule: &ScheduleView) -> Option<String> {
    let queue = schedule.definition.queue.as_str();
    let known = view.known_queues();
    if known.contains(&queue) || view.has_relay_without_heartbeat() {
        return None;
    }
    let same_letters = known.iter().copied().find(|other| other.eq_ignore_ascii_case(queue));
    let advice = match same_letters.or_else(|| similar_queue(queue, &known)) {
        Some(intended) => {
            format!("Did you mean {intended:?}? Correct the schedule's `queue`, and restart its processes.")
        }
        None => "Start a worker for the queue, or give it a sink.".to_owned(),
    };
    Some(format!("Its runs go to queue {queue:?}, which nothing serves. {advice}"))
}
