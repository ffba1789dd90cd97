//! Diagnoses schedules that are late.

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::command_line::CommandLine;
use crate::format::{duration, timestamp};
use crate::status::view::View;

/// Reports each schedule whose next tick is overdue.
pub(super) fn late_schedules(view: &View) -> impl Iterator<Item = Reason> {
    view.schedules.iter().filter(|schedule| schedule.is_late()).map(|schedule| {
        let name = &schedule.name;
        let processes = view.relays.iter().filter(|relay| !relay.heartbeat.has_stopped && relay.report.schedules.contains_key(name));
        let advice = match processes.max_by_key(|relay| relay.is_alive()) {
            Some(relay) if relay.is_alive() => format!(
                "Process {} runs the schedule. Check its log for errors, and restart it if you have changed the schedule.",
                relay.heartbeat.relay
            ),
            Some(relay) if !view.configured.schedules.contains_key(name) => format!(
                "Process {} had the schedule, and has stopped responding. Start a relay or worker that has it. If you have removed the schedule, this report ends a day after that process's last heartbeat.",
                relay.heartbeat.relay
            ),
            _ => "No running process has this schedule. Start a relay or worker that has it.".to_owned(),
        };
        let title = format!("Schedule {name:?} is {} late", duration(schedule.late_by));
        let tick = schedule.next_tick.map(timestamp).unwrap_or_default();
        let text = format!("The tick at {tick} has not been enqueued. {advice}");
        let reason = Reason::new(ReasonCode::ScheduleLate, Severity::NeedsAttention, title, text);
        reason.holding(&schedule.definition.queue, 0).command(&CommandLine::new("relays"))
    })
}
