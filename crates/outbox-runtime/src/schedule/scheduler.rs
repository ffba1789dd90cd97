//! Fires the schedules of one process. Only the database clock decides which ticks are due.

use std::sync::Arc;
use std::time::Duration;

use metrics::gauge;
use outbox_store::schedules::{Cursors, Fired, ScheduleStore};
use outbox_store::{ExponentialBackoff, Store, StoreError};
use time::OffsetDateTime;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::definition::{Missed, ValidSchedule, rfc3339};

/// A tick counts as missed, and its schedule as late, once it has been due for this long.
pub const LATE_THRESHOLD: Duration = Duration::from_secs(60);

/// The number of ticks that [`Missed::All`] catches up on.
const MAX_MISSED_TICKS: usize = 1000;

/// The longest sleep, after which the scheduler notices that the database clock was set or this machine was suspended.
const MAX_SLEEP: Duration = Duration::from_secs(10);

const RETRY_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_secs(1) };

/// The minimum time between two warnings about failures.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Returns the store's interface for schedules.
///
/// # Errors
///
/// Returns [`StoreError::Unfit`] if the store has none.
pub fn schedule_store(store: &dyn Store) -> Result<&dyn ScheduleStore, StoreError> {
    store.schedules().ok_or_else(|| StoreError::Unfit("this store does not support schedules".to_owned()))
}

/// A failure to fire schedules.
#[derive(Debug, thiserror::Error)]
#[error("cannot fire schedule {name:?}: {error}")]
pub struct ScheduleError {
    name: String,
    error: StoreError,
}

struct Entry {
    schedule: ValidSchedule,
    /// The last known cursor, or `None` before it was first read.
    cursor: Option<OffsetDateTime>,
}

/// Fires a set of schedules.
pub struct Scheduler {
    store: Arc<dyn Store>,
    entries: Vec<Entry>,
    /// The last reading of the database clock, and when it arrived.
    clock: (OffsetDateTime, Instant),
}

impl Scheduler {
    /// Creates a scheduler without accessing the database.
    #[must_use]
    pub fn new(store: Arc<dyn Store>, schedules: &[ValidSchedule]) -> Self {
        let entry = |schedule: &ValidSchedule| Entry { schedule: schedule.clone(), cursor: None };
        let clock = (OffsetDateTime::UNIX_EPOCH, Instant::now());
        Self { store, entries: schedules.iter().map(entry).collect(), clock }
    }

    /// Fires ticks as they become due, until the future is dropped. Failures are logged and retried.
    pub async fn run(mut self) {
        if self.entries.is_empty() {
            return std::future::pending().await;
        }
        let (mut failures, mut warned_at) = (0_u32, None::<Instant>);
        loop {
            let mut pause = MAX_SLEEP;
            match self.fire_due().await {
                Ok(()) if warned_at.take().is_some() => {
                    failures = 0;
                    info!("schedules are firing again");
                }
                Ok(()) => {}
                Err(ScheduleError { name, error }) => {
                    failures = failures.saturating_add(1);
                    pause = RETRY_BACKOFF.pause(failures, rand::random());
                    if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                        warned_at = Some(Instant::now());
                        warn!(schedule = name, %error, "cannot fire a schedule; retrying with backoff");
                    }
                }
            }
            let now = self.clock.0 + self.clock.1.elapsed();
            for Entry { schedule, cursor } in &self.entries {
                let Some(cursor) = *cursor else { continue };
                let late = schedule.calendar.lateness(cursor, now);
                gauge!("outbox_schedule_late_seconds", "schedule" => schedule.name.clone()).set(late);
                // After a failure, a tick that is already due must wait for the backoff.
                if let Some(next) = schedule.calendar.next_after(cursor)
                    && (failures == 0 || next > now)
                {
                    pause = pause.min((next - now).try_into().unwrap_or_default());
                }
            }
            sleep(pause).await;
        }
    }

    /// Fires the ticks that are due now, and starts any new schedules.
    ///
    /// # Errors
    ///
    /// Returns the first failure. If only one schedule fails, the others have still fired.
    pub async fn fire_due(&mut self) -> Result<(), ScheduleError> {
        let Some(first) = self.entries.first() else { return Ok(()) };
        let failed = |error| ScheduleError { name: first.schedule.name.clone(), error };
        let store = schedule_store(self.store.as_ref()).map_err(failed)?;
        let cursors = store.cursors().await.map_err(failed)?;
        self.clock = (cursors.now, Instant::now());
        let mut result = Ok(());
        for entry in &mut self.entries {
            if let Err(error) = entry.fire_due(store, &cursors).await {
                result = result.and(Err(ScheduleError { name: entry.schedule.name.clone(), error }));
            }
        }
        result
    }
}

impl Entry {
    async fn fire_due(&mut self, store: &dyn ScheduleStore, cursors: &Cursors) -> Result<(), StoreError> {
        let (ValidSchedule { name, options, calendar, .. }, now) = (&self.schedule, cursors.now);
        let Some(cursor) = cursors.by_name.get(name).map(|cursor| cursor.at) else {
            store.register_schedule(name).await?;
            info!(schedule = name, "started a new schedule");
            self.cursor = Some(now);
            return Ok(());
        };
        self.cursor = Some(cursor);
        let count = if options.missed == Missed::All { MAX_MISSED_TICKS } else { 1 };
        let mut first_due = calendar.next_after(cursor);
        for tick in calendar.last_ticks(cursor, now, count) {
            let is_missed = options.missed == Missed::Skip && now - tick >= LATE_THRESHOLD;
            let event = (!is_missed).then(|| self.schedule.event(tick));
            let fired = store.fire(name, tick, event.as_ref()).await?;
            self.cursor = Some(tick);
            let dropped_from = first_due.take().filter(|first| *first < tick || is_missed);
            match (fired, dropped_from) {
                (Fired::AlreadyDone, _) | (_, None) => {}
                (_, Some(since)) => {
                    warn!(schedule = name, since = rfc3339(since), "skipped missed ticks of a schedule");
                }
            }
            match (fired, event) {
                (Fired::Enqueued, Some(event)) => {
                    debug!(schedule = name, tick = rfc3339(tick), id = %event.id, "schedule fired");
                }
                (Fired::Skipped, Some(_)) => {
                    info!(
                        schedule = name,
                        tick = rfc3339(tick),
                        "skipped a tick, because the previous event is unfinished"
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }
}
