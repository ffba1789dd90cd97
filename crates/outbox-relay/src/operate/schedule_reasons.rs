//! Diagnoses schedules that are late.

use super::format::{duration, timestamp};
use super::reason::{Reason, Severity};
use super::view::View;
use crate::command::CommandLine;

/// Reports each schedule whose next tick is overdue.
pub(super) fn late_schedules(view: &View) -> impl Iterator<Item = Reason> {
    view.schedules.iter().filter(|schedule| schedule.is_late()).map(|schedule| {
        let name = &schedule.name;
        let running = view.relays.iter().find(|relay| relay.is_alive() && relay.report.schedules.contains_key(name));
        let advice = match running {
            Some(relay) => format!(
                "Process {} runs the schedule. Check its log for errors, and restart it if you have changed the schedule.",
                relay.heartbeat.relay
            ),
            None => "No running process has this schedule. Start a relay or worker that has it.".to_owned(),
        };
        let title = format!("Schedule {name:?} is {} late", duration(schedule.late_by));
        let tick = schedule.next_tick.map(timestamp).unwrap_or_default();
        let text = format!("The tick at {tick} has not been enqueued. {advice}");
        let reason = Reason::new("schedule-late", Severity::NeedsAttention, title, text);
        reason.holding(&schedule.definition.queue, 0).command(&CommandLine::new("relays"))
    })
}
