//! Combines the definitions of schedules with their progress in the database.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_runtime::process::status::ScheduleReport;
use outbox_runtime::schedule::{Calendar, LATE_THRESHOLD};
use outbox_store::schedules::Cursors;
use time::OffsetDateTime;

use super::relay_view::RelayView;
use crate::format::{duration, timestamp};

pub const SCHEDULE_HEADINGS: [&str; 6] = ["Schedule", "Cron", "Time zone", "Queue", "Last tick", "Next tick"];

/// The status of one schedule.
#[derive(Debug)]
pub struct ScheduleView {
    pub(crate) name: String,
    pub(crate) definition: ScheduleReport,
    last_tick: Option<OffsetDateTime>,
    /// The first tick that has been neither enqueued nor skipped, or `None` if no process has started the schedule.
    pub(crate) next_tick: Option<OffsetDateTime>,
    pub(crate) late_by: Duration,
}

impl ScheduleView {
    /// Returns the schedules of this configuration, and those of the processes that have not been shut down. The
    /// latter include the schedules of Rust workers, which are in no configuration file.
    pub(crate) fn all(
        configured: &BTreeMap<String, ScheduleReport>,
        relays: &[RelayView],
        cursors: &Cursors,
    ) -> Vec<Self> {
        let mut processes: Vec<_> = relays.iter().filter(|relay| !relay.heartbeat.has_stopped).collect();
        // The last definition of a name wins.
        processes.sort_by_key(|relay| (relay.is_alive(), relay.heartbeat.started_at));
        let reported = processes.into_iter().flat_map(|relay| &relay.report.schedules);
        let definitions: BTreeMap<_, _> = reported.chain(configured).collect();
        let view = |(name, definition): (&String, &ScheduleReport)| {
            let calendar = Calendar::new(&definition.cron, &definition.timezone).ok()?;
            let cursor = cursors.by_name.get(name);
            Some(Self {
                name: name.clone(),
                definition: definition.clone(),
                last_tick: cursor.filter(|cursor| cursor.is_tick).map(|cursor| cursor.at),
                next_tick: cursor.and_then(|cursor| calendar.next_after(cursor.at)),
                late_by: cursor.map(|cursor| calendar.lateness(cursor.at, cursors.now)).unwrap_or_default(),
            })
        };
        definitions.into_iter().filter_map(view).collect()
    }

    pub(crate) fn is_late(&self) -> bool {
        self.late_by >= LATE_THRESHOLD
    }

    /// Returns the cells for [`SCHEDULE_HEADINGS`].
    pub fn row(&self) -> [String; 6] {
        let ScheduleReport { cron, timezone, queue, .. } = self.definition.clone();
        let next = match self.next_tick.map(timestamp) {
            Some(tick) if self.is_late() => format!("{tick} ({} late)", duration(self.late_by)),
            Some(tick) => tick,
            None => "not started".to_owned(),
        };
        [
            self.name.clone(),
            cron,
            timezone,
            queue,
            self.last_tick.map_or_else(|| "-".to_owned(), timestamp),
            next,
        ]
    }
}
