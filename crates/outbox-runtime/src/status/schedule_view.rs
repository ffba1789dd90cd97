//! Combines the definitions of schedules with their state in the database.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use time::OffsetDateTime;

use super::relay_view::RelayView;
use crate::schedule::{Calendar, LATE_THRESHOLD, ScheduleSummary, Snapshot, StoredSchedule};

/// Whether a schedule fires. Its serialized names are stable across releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ScheduleState {
    /// A running process fires it.
    Active,
    Paused,
    /// No process has ever started it.
    NotStarted,
    /// No process that has it is running.
    NoProcess,
    /// Its configuration no longer has it.
    Removed,
}

/// A running process that has a schedule.
#[derive(Debug)]
pub struct ScheduleProcess {
    pub name: String,
    pub started_at: OffsetDateTime,
    pub definition: ScheduleSummary,
}

/// The status of one schedule.
#[derive(Debug)]
pub struct ScheduleView {
    pub name: String,
    pub state: ScheduleState,
    /// The definition that decides the next ticks: that of the running processes, or else the one they would start with.
    pub definition: ScheduleSummary,
    pub stored: Option<StoredSchedule>,
    /// The running processes that have the schedule, oldest first.
    pub processes: Vec<ScheduleProcess>,
    /// The first tick that is due, and has been neither enqueued nor skipped.
    pub overdue_tick: Option<OffsetDateTime>,
    pub now: OffsetDateTime,
}

impl ScheduleView {
    /// Returns the schedules of this configuration, of other processes, and of the database.
    pub fn all(
        configured: &BTreeMap<String, ScheduleSummary>,
        relays: &[RelayView],
        snapshot: &Snapshot,
    ) -> Vec<Self> {
        let mut relays: Vec<_> = relays.iter().filter(|relay| !relay.heartbeat.has_stopped).collect();
        relays.sort_by_key(|relay| relay.heartbeat.started_at);
        let reported = relays.iter().flat_map(|relay| relay.report.schedules.keys());
        let names: BTreeSet<_> = reported.chain(configured.keys()).chain(snapshot.by_name.keys()).collect();
        names
            .into_iter()
            .filter_map(|name| Self::new(name, configured.get(name), &relays, snapshot))
            .collect()
    }

    /// Returns `None` if no definition is known.
    fn new(
        name: &str,
        configured: Option<&ScheduleSummary>,
        relays: &[&RelayView],
        snapshot: &Snapshot,
    ) -> Option<Self> {
        let (stored, now) = (snapshot.by_name.get(name), snapshot.now);
        let process = |relay: &&RelayView| {
            let (heartbeat, definition) = (&relay.heartbeat, relay.report.schedules.get(name)?.clone());
            Some(ScheduleProcess {
                name: heartbeat.relay.clone(),
                started_at: heartbeat.started_at,
                definition,
            })
        };
        let processes: Vec<_> = relays.iter().filter(|relay| relay.is_alive()).filter_map(process).collect();
        let reported = relays.iter().rev().find_map(|relay| relay.report.schedules.get(name));
        let in_force = stored.and_then(|stored| stored.state.definition.as_ref());
        let definition = in_force
            .filter(|in_force| processes.iter().any(|process| process.definition.agrees_with(in_force)))
            .or(processes.last().map(|process| &process.definition))
            .or(configured)
            .or(in_force)
            .or(reported)?
            .clone();
        let is_removed = stored.is_some_and(StoredSchedule::is_removed) && processes.is_empty();
        let state = match stored {
            None => ScheduleState::NotStarted,
            Some(_) if is_removed && configured.is_none() => ScheduleState::Removed,
            Some(stored) if stored.row.paused_at.is_some() => ScheduleState::Paused,
            Some(_) if processes.is_empty() => ScheduleState::NoProcess,
            Some(_) => ScheduleState::Active,
        };
        // An edit that no process has started with has no missed ticks.
        let due_by = in_force.filter(|_| processes.is_empty()).unwrap_or(&definition);
        // Neither has a removed schedule, even if the caller's configuration still has it, or has it again.
        let overdue_tick = stored
            .filter(|_| !is_removed && matches!(state, ScheduleState::Active | ScheduleState::NoProcess))
            .and_then(|stored| stored.ticks_after(&calendar(due_by)?, stored.cursor()).next())
            .filter(|tick| *tick <= now);
        Some(Self {
            name: name.to_owned(),
            state,
            definition,
            stored: stored.cloned(),
            processes,
            overdue_tick,
            now,
        })
    }

    /// Returns the next ticks that will fire, provided that a process runs the schedule.
    pub fn next_ticks(&self, count: usize) -> Vec<OffsetDateTime> {
        let fires = !matches!(self.state, ScheduleState::Paused | ScheduleState::Removed);
        let Some(calendar) = calendar(&self.definition).filter(|_| fires) else { return Vec::new() };
        let Some(stored) = &self.stored else { return calendar.ticks_after(self.now).take(count).collect() };
        // A process moves back a cursor that is ahead of the clock.
        let start = if stored.is_ahead_of(self.now) { self.now } else { stored.cursor().max(self.now) };
        stored.ticks_after(&calendar, start).take(count).collect()
    }

    /// Returns the ticks of the definition after `time`, whether or not they will fire.
    pub fn preview(&self, time: OffsetDateTime, count: usize) -> Vec<OffsetDateTime> {
        calendar(&self.definition)
            .map(|calendar| calendar.ticks_after(time).take(count).collect())
            .unwrap_or_default()
    }

    /// Returns whether the next tick will not fire, because it was enqueued while the clock was ahead.
    pub fn is_next_tick_enqueued(&self) -> bool {
        let tick = calendar(&self.definition).and_then(|calendar| calendar.next_after(self.now));
        tick.zip(self.stored.as_ref())
            .is_some_and(|(tick, stored)| stored.state.enqueued_early.contains(tick))
    }

    pub fn late_by(&self) -> Duration {
        self.overdue_tick.and_then(|tick| (self.now - tick).try_into().ok()).unwrap_or_default()
    }

    pub fn is_late(&self) -> bool {
        self.late_by() >= LATE_THRESHOLD
    }

    /// Returns how long the run that is still unfinished has made the schedule skip ticks.
    pub fn skipping_for(&self) -> Option<Duration> {
        let stored =
            self.stored.as_ref().filter(|stored| !stored.is_removed() || !self.processes.is_empty())?;
        let first = stored.state.skipping_since?;
        (self.skipped_ticks() > 0 && self.state != ScheduleState::Paused)
            .then(|| (self.now - first).try_into().unwrap_or_default())
    }

    /// Returns the number of ticks that were skipped because of the run that is still unfinished.
    pub fn skipped_ticks(&self) -> u64 {
        self.stored
            .as_ref()
            .filter(|stored| stored.has_unfinished_run())
            .map_or(0, |stored| stored.state.skipped_ticks)
    }
}

fn calendar(definition: &ScheduleSummary) -> Option<Calendar> {
    Calendar::new(&definition.cron, &definition.timezone).ok()
}
