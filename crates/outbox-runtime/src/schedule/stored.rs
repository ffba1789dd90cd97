//! A schedule as the database stores it, and the changes to it. See `crates/outbox-runtime/src/schedule/README.md`.

use std::collections::{BTreeMap, BTreeSet};

use outbox_store::schedules::{NewRun, ScheduleRow, ScheduleStore};
use outbox_store::{EventState, StoreError};
use serde::{Deserialize, Serialize};
use time::serde::rfc3339;
use time::{Duration, OffsetDateTime};

use super::calendar::Calendar;
use super::definition::{ScheduleSummary, ValidSchedule};
use super::tick_set::TickSet;

/// How far the cursor may be ahead of the clock. A schedule waits out such a small step of the clock.
const CLOCK_TOLERANCE: Duration = Duration::seconds(5);

/// A clock that passes a time with a smaller gap than this has not jumped.
const MIN_CLOCK_JUMP: Duration = Duration::MINUTE;

/// A definition is abandoned if no process has advanced its cursor for this long. The triggers on `outbox_schedules` use
/// the same time.
pub(super) const ABANDONED_AFTER: Duration = Duration::seconds(30);

/// A process that still runs this long after its successor has started is not part of a deployment.
pub const MAX_DEPLOYMENT_OVERLAP: Duration = Duration::minutes(10);

/// All stored schedules at one moment.
#[derive(Debug)]
#[non_exhaustive]
pub struct Snapshot {
    /// The database's time.
    pub now: OffsetDateTime,
    /// The schedules, by name.
    pub by_name: BTreeMap<String, StoredSchedule>,
}

impl Snapshot {
    /// Stands in for a database that has not been created yet, with this machine's time.
    #[must_use]
    pub fn empty() -> Self {
        Self { now: OffsetDateTime::now_utc(), by_name: BTreeMap::new() }
    }

    /// Reads all schedules.
    ///
    /// # Errors
    ///
    /// Fails if the database does.
    pub async fn read(store: &dyn ScheduleStore) -> Result<Self, StoreError> {
        let (now, rows) = store.read_schedules().await?;
        let stored = |row: ScheduleRow| {
            let state = serde_json::from_str(&row.state).unwrap_or_default();
            (row.name.clone(), StoredSchedule { row, state })
        };
        Ok(Self { now, by_name: rows.into_iter().map(stored).collect() })
    }
}

/// The JSON document in `outbox_schedules.state`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct State {
    /// The definition that is in force. A new schedule has none, and neither may one that 0.1.1 has stored.
    pub definition: Option<ScheduleSummary>,
    /// When that definition came into force.
    #[serde(with = "rfc3339::option")]
    pub in_force_since: Option<OffsetDateTime>,
    /// The version of the definition that it replaced, if that one may still have had processes.
    pub(super) previous_version: Option<String>,
    /// The time of the latest run that was enqueued.
    #[serde(with = "rfc3339::option")]
    pub last_enqueued: Option<OffsetDateTime>,
    /// That run's queue.
    pub(super) last_queue: Option<String>,
    /// The latest tick that was skipped.
    #[serde(with = "rfc3339::option")]
    pub last_skipped: Option<OffsetDateTime>,
    /// The number of ticks that were skipped because the latest run was unfinished.
    pub skipped_ticks: u64,
    /// The first of those ticks.
    #[serde(with = "rfc3339::option")]
    pub skipping_since: Option<OffsetDateTime>,
    /// The ticks that were enqueued while the clock was ahead.
    pub enqueued_early: TickSet,
    /// When the cursor was last moved back.
    #[serde(with = "rfc3339::option")]
    pub rewound_at: Option<OffsetDateTime>,
    /// The Unix times from which the cursor was moved back, until the clock has reached them again.
    rewound_from: Vec<i64>,
    /// The regular backoff of the run that a tick has last retried early.
    pub(super) backoff: Option<Backoff>,
    /// The configuration that the schedule comes from. See [`super::Source`].
    pub(super) source: Option<String>,
    /// That source without the queues that only schedules use.
    pub(super) source_base: Option<String>,
    /// The application of that source, if it is a client's worker.
    pub(super) application: Option<String>,
    /// Whether that source runs both with and without the schedule, so that it cannot show a removal.
    pub(super) is_source_ambiguous: bool,
    /// When the source started without the schedule.
    #[serde(with = "rfc3339::option")]
    pub(super) removed_at: Option<OffsetDateTime>,
    /// Fields of later releases, which are written back unchanged.
    #[serde(flatten)]
    unknown: serde_json::Map<String, serde_json::Value>,
}

/// When a run's next counted attempt is due. The event itself loses that time at its first early attempt.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Backoff {
    pub(super) id: String,
    pub(super) retry_count: u32,
    #[serde(with = "rfc3339")]
    pub(super) due_at: OffsetDateTime,
}

/// Why a change to a schedule was not made.
pub(super) enum Unsaved {
    /// Another process has changed the schedule since it was read. Read it again, and decide again.
    Outdated,
    Failed(StoreError),
}

impl From<StoreError> for Unsaved {
    fn from(error: StoreError) -> Self {
        Self::Failed(error)
    }
}

/// One stored schedule.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoredSchedule {
    /// The columns.
    pub row: ScheduleRow,
    /// The parsed `state` column.
    pub state: State,
}

impl StoredSchedule {
    /// Returns the time up to which no tick remains to be fired.
    #[must_use]
    pub fn cursor(&self) -> OffsetDateTime {
        self.row.checked_until.unwrap_or(self.row.last_tick)
    }

    /// Returns the latest tick that was enqueued or skipped.
    #[must_use]
    pub fn last_tick(&self) -> Option<OffsetDateTime> {
        Some(self.row.last_tick).filter(|tick| *tick != self.row.created_at)
    }

    /// Returns the time of the latest run that has completed.
    #[must_use]
    pub fn last_completed(&self) -> Option<OffsetDateTime> {
        let is_delivered = self.row.last_run == Some(EventState::Delivered);
        self.row.last_completed.max(self.state.last_enqueued.filter(|_| is_delivered))
    }

    /// Returns whether the latest run is waiting or running.
    #[must_use]
    pub fn has_unfinished_run(&self) -> bool {
        matches!(self.row.last_run, Some(EventState::Waiting | EventState::InFlight))
    }

    /// Returns whether the cursor comes from a clock that was ahead.
    #[must_use]
    pub fn is_ahead_of(&self, now: OffsetDateTime) -> bool {
        self.cursor() - now > CLOCK_TOLERANCE
    }

    /// Returns whether a process has recently run the definition that is in force.
    pub(super) fn is_attended(&self, now: OffsetDateTime) -> bool {
        self.row.checked_until.is_some_and(|until| now - until < ABANDONED_AFTER)
    }

    /// Returns whether the schedule was removed from its configuration, and no other process has kept it running.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.state.removed_at.is_some_and(|at| self.cursor() - at < MAX_DEPLOYMENT_OVERLAP)
    }

    /// Returns the ticks after `time` that are still to be enqueued.
    pub fn ticks_after(
        &self,
        calendar: &Calendar,
        time: OffsetDateTime,
    ) -> impl Iterator<Item = OffsetDateTime> {
        calendar
            .ticks_after(time)
            .filter(|tick| *tick != self.row.last_tick && !self.state.enqueued_early.contains(*tick))
    }

    /// Gives up the ticks up to `time` that have not been fired.
    pub(super) fn advance_to(&mut self, time: OffsetDateTime) {
        // Setting `checked_until` would vouch for the stored definition.
        let cursor = self.row.checked_until.as_mut().unwrap_or(&mut self.row.last_tick);
        *cursor = time.max(*cursor);
    }

    /// Reads the definition that is in force. Returns `None` if there is none that this release can use.
    pub(super) async fn definition(
        &self,
        store: &dyn ScheduleStore,
    ) -> Result<Option<ValidSchedule>, StoreError> {
        let json = store.schedule_definition(&self.row.name).await?;
        let options = json.and_then(|json| serde_json::from_str(&json).ok());
        Ok(options.and_then(|options| ValidSchedule::new(&self.row.name, options).ok()))
    }

    /// Moves the cursor back to `now`, and remembers the later ticks that have been enqueued already.
    pub(super) async fn rewind(
        &mut self,
        store: &dyn ScheduleStore,
        now: OffsetDateTime,
    ) -> Result<(), Unsaved> {
        let runs = store.schedule_runs(&self.row.name, u32::MAX).await?;
        let ticks = runs.iter().filter(|run| !run.is_manual).map(|run| run.scheduled_at);
        // A database of 0.1.1 may have no runs, so that only the last tick is known.
        let ticks = Vec::from_iter(ticks.chain(self.last_tick()).collect::<BTreeSet<_>>());
        let (past, future) = ticks.split_at(ticks.partition_point(|tick| *tick <= now));
        self.state.rewound_from.push(self.cursor().unix_timestamp());
        let (row, state) = (&mut self.row, &mut self.state);
        state.enqueued_early = future.iter().copied().collect();
        row.created_at = row.created_at.min(now);
        if row.last_tick > now {
            row.last_tick = past.last().copied().unwrap_or(row.created_at);
        }
        (row.checked_until, state.rewound_at) = (Some(now), Some(now));
        self.save(store).await
    }

    /// Undoes a rewind if the clock has jumped past the time before it, which shows that the clock was behind.
    pub(super) async fn undo_rewind(
        &mut self,
        store: &dyn ScheduleStore,
        now: OffsetDateTime,
    ) -> Result<(), Unsaved> {
        let reached = self.state.rewound_from.extract_if(.., |time| *time <= now.unix_timestamp()).max();
        let Some(Ok(reached)) = reached.map(OffsetDateTime::from_unix_timestamp) else { return Ok(()) };
        if reached - self.cursor() >= MIN_CLOCK_JUMP {
            self.advance_to(reached);
        }
        self.save(store).await
    }

    /// Saves the changes.
    pub(super) async fn save(&mut self, store: &dyn ScheduleStore) -> Result<(), Unsaved> {
        self.write(store, None, None).await
    }

    /// Saves the changes, and puts `schedule` into force.
    pub(super) async fn define(
        &mut self,
        store: &dyn ScheduleStore,
        schedule: &ValidSchedule,
        now: OffsetDateTime,
    ) -> Result<(), Unsaved> {
        self.state.definition = Some(schedule.summary());
        self.state.in_force_since = Some(now);
        self.row.checked_until = Some(self.cursor());
        self.write(store, Some(&schedule.options.to_json()), None).await
    }

    /// Saves the changes, and enqueues a run.
    pub(super) async fn enqueue(&mut self, store: &dyn ScheduleStore, run: &NewRun) -> Result<(), Unsaved> {
        (self.state.last_enqueued, self.state.last_queue) = (Some(run.scheduled_at), Some(run.queue.clone()));
        (self.state.skipped_ticks, self.state.skipping_since) = (0, None);
        self.row.last_run = Some(EventState::Waiting);
        self.write(store, None, Some(run)).await
    }

    async fn write(
        &mut self,
        store: &dyn ScheduleStore,
        definition: Option<&str>,
        run: Option<&NewRun>,
    ) -> Result<(), Unsaved> {
        self.row.state =
            serde_json::to_string(&self.state).map_err(|error| StoreError::Failed(error.into()))?;
        if !store.save_schedule(&self.row, definition, run).await? {
            return Err(Unsaved::Outdated);
        }
        self.row.revision += 1;
        Ok(())
    }
}
