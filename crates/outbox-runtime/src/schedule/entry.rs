//! One schedule of this process. It fires only while its definition is the one in force.

use metrics::gauge;
use outbox_store::schedules::ScheduleStore;
use outbox_store::{Store, StoreError};
use time::OffsetDateTime;
use tokio::time::Instant;
use tracing::{info, warn};

use super::definition::{ScheduleSummary, ValidSchedule, rfc3339};
use super::firing::{due_ticks, fire, shared_due_ticks, warn_about_missed_ticks};
use super::peers::Peers;
use super::removal::{self, Source};
use super::stored::{ABANDONED_AFTER, StoredSchedule, Unsaved};

/// How long a process may take to write its first heartbeat after it has changed a definition.
const FIRST_HEARTBEAT_DELAY: time::Duration = time::Duration::seconds(2);

/// What the schedules of a process share during one round of firing.
pub(super) struct Round<'a> {
    pub(super) store: &'a dyn Store,
    pub(super) schedules: &'a dyn ScheduleStore,
    pub(super) source: Option<&'a Source>,
    pub(super) now: OffsetDateTime,
    /// The heartbeats from before this process's first one, which may have replaced that of its predecessor.
    pub(super) peers_at_start: &'a Peers,
}

pub(super) struct Entry {
    pub(super) schedule: ValidSchedule,
    /// The time up to which this process has nothing to fire, or `None` before the schedule was first read.
    pub(super) cursor: Option<OffsetDateTime>,
    /// Whether this process has registered the schedule, and has yet to log that. Commands can run it only once it has a definition.
    pub(super) is_new: bool,
    /// Whether this process has already offered its definition.
    has_started: bool,
    /// While another definition is in force: its cursor, and when this process first saw that value.
    standby: Option<(OffsetDateTime, Instant)>,
}

impl Entry {
    pub(super) fn new(schedule: ValidSchedule) -> Self {
        Self { schedule, cursor: None, is_new: false, has_started: false, standby: None }
    }

    pub(super) fn is_on_standby(&self) -> bool {
        self.standby.is_some()
    }

    /// Restarts the wait for another definition to be abandoned, because its processes share a database outage.
    pub(super) fn note_outage(&mut self) {
        if let Some((_, since)) = &mut self.standby {
            *since = Instant::now();
        }
    }

    /// Returns the other application that runs a schedule with this name in another queue, if this process has yet to offer its
    /// definition. Clients derive the name from a function or a job type, so that is a coincidence, and not an edit.
    pub(super) fn other_owner<'s>(&self, round: &Round<'_>, stored: &'s StoredSchedule) -> Option<&'s str> {
        let (owner, definition) = (stored.state.application.as_ref()?, stored.state.definition.as_ref()?);
        let is_foreign = !self.has_started
            && round.source?.application.as_ref()? != owner
            && definition.queue != self.schedule.options.queue;
        let is_running = stored.is_attended(round.now)
            && !round.peers_at_start.have_stopped(&self.schedule.name, definition);
        (is_foreign && is_running).then_some(owner)
    }

    /// Fires the ticks that are due. Returns whether this process's definition is in force.
    pub(super) async fn advance(
        &mut self,
        round: &Round<'_>,
        stored: &mut StoredSchedule,
    ) -> Result<bool, Unsaved> {
        let (store, now) = (round.schedules, round.now);
        if stored.is_ahead_of(now) {
            let ahead = rfc3339(stored.cursor());
            stored.rewind(store, now).await?;
            warn!(
                schedule = self.schedule.name,
                ahead, "the clock was set back; the schedule continues from now"
            );
        }
        stored.undo_rewind(store, now).await?;
        if !self.has_started {
            removal::record_start(store, stored, round.source, round.peers_at_start, now).await?;
        }
        let is_in_force = self.is_in_force(stored) || self.try_to_take_over(round, stored).await?;
        self.has_started = true;
        if std::mem::take(&mut self.is_new) {
            info!(schedule = self.schedule.name, "started a new schedule");
        }
        if is_in_force {
            self.standby = None;
        }
        if is_in_force && stored.row.paused_at.is_none() {
            self.cursor = Some(stored.cursor());
            fire(store, stored, &self.schedule, &due_ticks(&self.schedule, stored.cursor(), now), now)
                .await?;
        }
        self.cursor = Some(stored.cursor().max(now));
        let skipped = if stored.has_unfinished_run() { stored.state.skipped_ticks } else { 0 };
        gauge!("outbox_schedule_skipped_ticks", "schedule" => self.schedule.name.clone()).set(skipped as f64);
        Ok(is_in_force)
    }

    fn is_in_force(&self, stored: &StoredSchedule) -> bool {
        let version = stored.state.definition.as_ref().and_then(|definition| definition.version.as_ref());
        version == Some(&self.schedule.version)
    }

    async fn try_to_take_over(
        &mut self,
        round: &Round<'_>,
        stored: &mut StoredSchedule,
    ) -> Result<bool, Unsaved> {
        let Some(other) = stored.state.definition.clone() else {
            self.adopt(round, stored).await?;
            return Ok(true);
        };
        // A process that merely restarts during a deployment must not bring the replaced definition back.
        let is_edit =
            !self.has_started && stored.state.previous_version.as_ref() != Some(&self.schedule.version);
        if is_edit || self.is_abandoned(round, stored, &other).await? {
            let previous = stored.definition(round.schedules).await?;
            stored.state.previous_version = other.version.filter(|_| is_edit);
            self.replace(round, stored, previous).await?;
            return Ok(true);
        }
        if self.standby.is_none() {
            warn!(
                schedule = self.schedule.name,
                other_cron = other.cron,
                other_timezone = other.timezone,
                other_queue = other.queue,
                "another process defines the schedule differently; this process fires it only after that one has stopped"
            );
        }
        self.standby.take_if(|(cursor, _)| *cursor != stored.cursor());
        self.standby.get_or_insert((stored.cursor(), Instant::now()));
        Ok(false)
    }

    /// Returns whether no process runs the definition `other` any more.
    async fn is_abandoned(
        &self,
        round: &Round<'_>,
        stored: &StoredSchedule,
        other: &ScheduleSummary,
    ) -> Result<bool, StoreError> {
        // A running process measures the time itself, because a step of the clock also makes the cursor look old.
        let has_timed_out = match self.standby {
            Some((cursor, since)) => cursor == stored.cursor() && since.elapsed() >= ABANDONED_AFTER,
            None => !self.has_started && !stored.is_attended(round.now),
        };
        // Without `checked_until`, the last tick did not come from that definition.
        if has_timed_out || stored.row.checked_until.is_none() {
            return Ok(true);
        }
        if stored.state.in_force_since.is_some_and(|since| (round.now - since).abs() < FIRST_HEARTBEAT_DELAY)
        {
            return Ok(false);
        }
        Ok(Peers::read(round.store).await?.have_left(&self.schedule.name, other))
    }

    /// Stores the first definition. A database of 0.1.1 may have none, but its heartbeats show whether the times differed.
    async fn adopt(&self, round: &Round<'_>, stored: &mut StoredSchedule) -> Result<(), Unsaved> {
        let ValidSchedule { name, options, .. } = &self.schedule;
        match round.peers_at_start.unversioned_definition(name).cloned() {
            Some(ScheduleSummary { cron, timezone, .. })
                if (&cron, &timezone) != (&options.cron, &options.timezone) =>
            {
                let mut options = options.clone();
                (options.cron, options.timezone) = (cron, timezone);
                self.replace(round, stored, ValidSchedule::new(name, options).ok()).await
            }
            _ => stored.define(round.schedules, &self.schedule, round.now).await,
        }
    }

    /// Puts this process's definition into force from now on.
    async fn replace(
        &self,
        round: &Round<'_>,
        stored: &mut StoredSchedule,
        previous: Option<ValidSchedule>,
    ) -> Result<(), Unsaved> {
        let (ValidSchedule { name, options, .. }, now) = (&self.schedule, round.now);
        let mut missed_since = None;
        if let Some(previous) = previous.filter(|_| stored.row.paused_at.is_none()) {
            // A tick that both definitions have must not be lost to the restart. It belongs to the previous one.
            let ticks = shared_due_ticks(&previous, &self.schedule, stored.cursor(), now);
            fire(round.schedules, stored, &previous, &ticks, now).await?;
            missed_since = previous.calendar.next_after(stored.cursor()).filter(|tick| *tick <= now);
        }
        stored.row.checked_until = Some(stored.cursor().max(now));
        stored.define(round.schedules, &self.schedule, now).await?;
        info!(
            schedule = name,
            cron = options.cron,
            timezone = options.timezone,
            queue = options.queue,
            "changed the definition of a schedule"
        );
        if let Some(since) = missed_since {
            warn_about_missed_ticks(name, since);
        }
        Ok(())
    }
}
