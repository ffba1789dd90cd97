//! The list of schedules, as a table and as JSON.

use outbox_runtime::schedule::{ScheduleSummary, StoredSchedule};
use serde::Serialize;
use time::OffsetDateTime;

use crate::format::{counted, duration, timestamp};
use outbox_runtime::status::{ScheduleState, ScheduleView};

pub const SCHEDULE_HEADINGS: [&str; 8] =
    ["Schedule", "Cron", "Time zone", "Queue", "Last run", "Last completed", "Next", "State"];

/// Describes a schedule's state, and any delay.
pub fn state_label(view: &ScheduleView) -> String {
    let state = match view.state {
        ScheduleState::Active => "active",
        ScheduleState::Paused => "paused",
        ScheduleState::NotStarted => "not started",
        ScheduleState::NoProcess => "no process",
        ScheduleState::Removed => "removed",
    };
    match view.skipped_ticks() {
        _ if view.is_late() => format!("{state} ({} late)", duration(view.late_by())),
        0 => state.to_owned(),
        skipped => format!("{state} ({} skipped)", counted(skipped, "tick")),
    }
}

/// Returns the cells for [`SCHEDULE_HEADINGS`].
pub fn row(view: &ScheduleView, next: Option<OffsetDateTime>) -> [String; 8] {
    let ScheduleSummary { cron, timezone, queue, .. } = view.definition.clone();
    let stored = view.stored.as_ref();
    let [last_run, last_completed, next] = [
        stored.and_then(|stored| stored.state.last_enqueued),
        stored.and_then(StoredSchedule::last_completed),
        next,
    ]
    .map(|time| time.map_or_else(|| "-".to_owned(), timestamp));
    [view.name.clone(), cron, timezone, queue, last_run, last_completed, next, state_label(view)]
}

/// Returns one row per upcoming tick. Only the first row describes the schedule.
pub fn rows(view: &ScheduleView, next: &[OffsetDateTime]) -> Vec<[String; 8]> {
    let later =
        next.iter().skip(1).map(|tick| ["", "", "", "", "", "", &timestamp(*tick), ""].map(str::to_owned));
    [row(view, next.first().copied())].into_iter().chain(later).collect()
}

/// A schedule as `--format json` prints it. Its keys are stable across releases.
#[derive(Serialize)]
pub struct Listed<'a> {
    name: &'a str,
    cron: &'a str,
    timezone: &'a str,
    queue: &'a str,
    last_tick: Option<String>,
    next: Vec<String>,
    late_seconds: u64,
    state: ScheduleState,
    in_force_since: Option<String>,
    last_enqueued: Option<String>,
    last_completed: Option<String>,
    last_skipped: Option<String>,
    skipped_ticks: u64,
}

impl<'a> Listed<'a> {
    pub fn of(view: &'a ScheduleView, next: Vec<OffsetDateTime>) -> Self {
        let time = |read: fn(&StoredSchedule) -> Option<OffsetDateTime>| {
            view.stored.as_ref().and_then(read).map(timestamp)
        };
        Self {
            name: &view.name,
            cron: &view.definition.cron,
            timezone: &view.definition.timezone,
            queue: &view.definition.queue,
            last_tick: time(StoredSchedule::last_tick),
            next: next.into_iter().map(timestamp).collect(),
            late_seconds: view.late_by().as_secs(),
            state: view.state,
            in_force_since: time(|stored| stored.state.in_force_since),
            last_enqueued: time(|stored| stored.state.last_enqueued),
            last_completed: time(StoredSchedule::last_completed),
            last_skipped: time(|stored| stored.state.last_skipped),
            skipped_ticks: view.skipped_ticks(),
        }
    }
}
