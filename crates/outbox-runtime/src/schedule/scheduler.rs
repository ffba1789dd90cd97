//! Fires the schedules of one process. Only the database clock decides which ticks are due.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use metrics::gauge;
use outbox_store::{ExponentialBackoff, LogLimit, Store, StoreError};
use time::OffsetDateTime;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::definition::ValidSchedule;
use super::entry::{Entry, Round};
use super::peers::Peers;
use super::removal::{self, Source};
use super::stored::{MAX_DEPLOYMENT_OVERLAP, Snapshot, Unsaved};

/// The longest sleep, after which the scheduler notices that the database clock was set or this machine was suspended.
/// The cursor of a schedule also advances once per interval, which shows that its definition is in use.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The longest sleep while another process's definition of a schedule is in force.
const STANDBY_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The pause before a schedule that another process has just changed is read again.
const CONFLICT_PAUSE: Duration = Duration::from_millis(50);

/// How often [`Scheduler::fire_due`] starts again. A schedule that still keeps changing is being fired by another process.
const MAX_ROUNDS: u32 = 20;

const RETRY_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_secs(1) };

/// The minimum time between two warnings about failures.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A failure to fire schedules.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ScheduleError {
    /// The store has failed.
    #[error("cannot fire schedule {name:?}: {error}")]
    Failed {
        /// The schedule's name.
        name: String,
        /// The cause.
        error: StoreError,
    },
    /// Starting would stop the schedule of another application. The process must not start.
    #[error(
        "the schedule {name:?} belongs to the application {application}; pass another name, or stop that application first"
    )]
    Taken {
        /// The schedule's name.
        name: String,
        /// The application that runs it.
        application: String,
    },
}

/// Fires a set of schedules.
pub struct Scheduler {
    store: Arc<dyn Store>,
    entries: Vec<Entry>,
    /// The configuration, if this process can tell that a schedule was removed.
    source: Option<Source>,
    peers_at_start: Peers,
    /// When this process last looked for schedules that its source had and that it lacks.
    reviewed_at: Option<Instant>,
    /// The last reading of the database clock, and when it arrived.
    clock: (OffsetDateTime, Instant),
}

impl Scheduler {
    /// Creates a scheduler. Do this before the process writes its first heartbeat.
    pub async fn new(store: Arc<dyn Store>, schedules: &[ValidSchedule], source: Option<Source>) -> Self {
        let mut peers_at_start = Peers::default();
        if !schedules.is_empty() {
            match Peers::read(store.as_ref()).await {
                Ok(peers) => peers_at_start = peers,
                Err(error) => debug!(%error, "cannot read the heartbeats of other processes"),
            }
        }
        let (entries, clock) = (
            schedules.iter().cloned().map(Entry::new).collect(),
            (OffsetDateTime::UNIX_EPOCH, Instant::now()),
        );
        Self { store, entries, source, peers_at_start, reviewed_at: None, clock }
    }

    /// Fires ticks as they become due, until the future is dropped. Failures are logged and retried.
    pub async fn run(mut self) {
        let (mut failures, mut failure_log) = (0_u32, LogLimit::default());
        loop {
            let mut pause = match self.fire_due().await {
                Ok(()) => {
                    failures = 0;
                    if failure_log.reset() {
                        info!("schedules are firing again");
                    }
                    self.poll_interval()
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failure_log.is_due_every(WARNING_INTERVAL) {
                        let (schedule, cause): (_, &dyn Display) = match &error {
                            ScheduleError::Failed { name, error } => (name, error),
                            ScheduleError::Taken { name, .. } => (name, &error),
                        };
                        warn!(schedule, error = %cause, "cannot fire a schedule; retrying with backoff");
                    }
                    RETRY_BACKOFF.pause(failures, rand::random())
                }
            };
            let now = self.clock.0 + self.clock.1.elapsed();
            for Entry { schedule, cursor, .. } in &self.entries {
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

    fn poll_interval(&self) -> Duration {
        if self.entries.is_empty() {
            MAX_DEPLOYMENT_OVERLAP.unsigned_abs()
        } else if self.entries.iter().any(Entry::is_on_standby) {
            STANDBY_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        }
    }

    /// Fires the ticks that are due now, and starts any new schedules.
    ///
    /// # Errors
    ///
    /// Returns the first failure. If only one schedule fails, the others have still fired.
    pub async fn fire_due(&mut self) -> Result<(), ScheduleError> {
        for _ in 1..MAX_ROUNDS {
            if self.round().await? {
                return Ok(());
            }
            sleep(CONFLICT_PAUSE).await;
        }
        self.round().await.map(drop)
    }

    /// Reads all schedules and advances each of them. Returns `false` if one of them has to be read again.
    async fn round(&mut self) -> Result<bool, ScheduleError> {
        if self.entries.is_empty() && self.source.is_none() {
            return Ok(true);
        }
        let store = Arc::clone(&self.store);
        let mut outcome = Outcome { is_complete: true, first_error: None };
        if let Err(error) = self.advance_all(store.as_ref(), &mut outcome).await {
            self.entries.iter_mut().for_each(Entry::note_outage);
            match self.entries.first() {
                Some(entry) => outcome.record(&entry.schedule.name, Err(error.into())),
                None => debug!(%error, "cannot look for removed schedules"),
            }
        }
        outcome.first_error.map_or(Ok(outcome.is_complete), Err)
    }

    async fn advance_all(&mut self, store: &dyn Store, outcome: &mut Outcome) -> Result<(), StoreError> {
        let schedules = store.schedules();
        let Snapshot { now, mut by_name } = Snapshot::read(schedules).await?;
        self.clock = (now, Instant::now());
        let round = Round {
            store,
            schedules,
            source: self.source.as_ref(),
            now,
            peers_at_start: &self.peers_at_start,
        };
        let mut to_confirm = Vec::new();
        for entry in &mut self.entries {
            let name = entry.schedule.name.clone();
            if let Some(owner) = by_name.get(&name).and_then(|stored| entry.other_owner(&round, stored)) {
                outcome.first_error = Some(ScheduleError::Taken { name, application: owner.to_owned() });
                continue;
            }
            let result = async {
                let Some(mut stored) = by_name.remove(&name) else {
                    schedules.register_schedule(&name).await?;
                    entry.is_new = true;
                    return Err(Unsaved::Outdated);
                };
                let was_confirmed = stored.row.checked_until.is_some_and(|at| interval(at) >= interval(now));
                if entry.advance(&round, &mut stored).await? && !was_confirmed {
                    to_confirm.push((name.clone(), stored.row.revision));
                }
                Ok(())
            };
            outcome.record(&name, result.await);
        }
        if !to_confirm.is_empty() {
            schedules.confirm_schedules(&to_confirm, now).await?;
        }
        if let Some(source) = &self.source
            && self.reviewed_at.is_none_or(|at| at.elapsed() >= MAX_DEPLOYMENT_OVERLAP)
        {
            let mut is_reviewed = true;
            for stored in by_name.values_mut().filter(|stored| source.owns(&stored.state)) {
                let result = match self.reviewed_at {
                    None => removal::mark_removed(schedules, stored, now).await,
                    Some(_) => removal::review(schedules, stored, now).await,
                };
                is_reviewed &= result.is_ok();
                outcome.record(&stored.row.name, result);
            }
            if is_reviewed {
                self.reviewed_at = Some(Instant::now());
            }
        }
        Ok(())
    }
}

/// Numbers the intervals of [`POLL_INTERVAL`], so that only the first process in each of them confirms a schedule.
fn interval(time: OffsetDateTime) -> i64 {
    time.unix_timestamp() / POLL_INTERVAL.as_secs().cast_signed()
}

/// The result of a round.
struct Outcome {
    is_complete: bool,
    first_error: Option<ScheduleError>,
}

impl Outcome {
    fn record(&mut self, name: &str, result: Result<(), Unsaved>) {
        match result {
            Ok(()) => {}
            Err(Unsaved::Outdated) => self.is_complete = false,
            Err(Unsaved::Failed(error)) => {
                self.first_error.get_or_insert(ScheduleError::Failed { name: name.to_owned(), error });
            }
        }
    }
}
