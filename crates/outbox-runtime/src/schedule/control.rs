//! Pauses, resumes and runs a stored schedule for an operator.

use std::time::Duration;

use outbox_store::StoreError;
use outbox_store::schedules::{NewRun, ScheduleStore};
use time::OffsetDateTime;
use tokio::time::{Instant, sleep};

use super::definition::Overlap;
use super::early_retry::EarlyRetry;
use super::stored::{Snapshot, StoredSchedule, Unsaved};

/// How long a request retries while other processes keep changing the schedule, as they do while they catch up.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(20);

const CONFLICT_PAUSE: Duration = Duration::from_millis(20);

/// Why an operator's request was not carried out.
#[derive(Debug, thiserror::Error)]
#[allow(clippy::exhaustive_enums, reason = "this crate is internal")]
pub enum ControlError {
    /// The database has no schedule of this name.
    #[error("no process has started it; `outbox schedules --all` lists the known schedules")]
    Unknown,
    /// The database has no definition to run.
    #[error("the database has no current definition of it; start a process that has the schedule")]
    Undefined,
    /// The schedule does not allow another run yet.
    #[error(
        "its previous run is unfinished, and it has overlap = \"skip\"; find that run with `outbox schedules runs`, and wait for it or cancel it"
    )]
    Overlaps,
    /// Every attempt lost a race.
    #[error("other processes kept changing it; try again")]
    Busy,
    /// The database failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Pauses or resumes a schedule. The ticks in between never fire.
///
/// # Errors
///
/// Fails if the schedule is unknown, or the database fails.
pub async fn set_paused(store: &dyn ScheduleStore, name: &str, paused: bool) -> Result<(), ControlError> {
    let deadline = Instant::now() + CONFLICT_TIMEOUT;
    loop {
        let (mut stored, now) = read(store, name).await?;
        if stored.row.paused_at.is_some() == paused {
            return Ok(());
        }
        stored.row.paused_at = paused.then_some(now);
        if !paused {
            stored.advance_to(now);
        }
        if is_saved(stored.save(store).await, deadline).await? {
            return Ok(());
        }
    }
}

/// Enqueues an extra run by the definition that is in force, and returns it. The ticks are not affected.
///
/// # Errors
///
/// Fails if the schedule is unknown or cannot run now, or the database fails.
pub async fn run_now(store: &dyn ScheduleStore, name: &str) -> Result<NewRun, ControlError> {
    let deadline = Instant::now() + CONFLICT_TIMEOUT;
    loop {
        let (mut stored, now) = read(store, name).await?;
        let schedule = stored.definition(store).await?;
        // Without `checked_until`, the last tick did not come from the stored definition.
        let schedule =
            schedule.filter(|_| stored.row.checked_until.is_some()).ok_or(ControlError::Undefined)?;
        if schedule.options.overlap == Overlap::Skip && stored.has_unfinished_run() {
            return Err(ControlError::Overlaps);
        }
        let retry = EarlyRetry::plan(store, &mut stored, &schedule, now).await?;
        let run = schedule.manual_run(now);
        if is_saved(stored.enqueue(store, &run).await, deadline).await? {
            if let Some(retry) = retry {
                retry.start(store, name).await;
            }
            return Ok(run);
        }
    }
}

async fn read(
    store: &dyn ScheduleStore,
    name: &str,
) -> Result<(StoredSchedule, OffsetDateTime), ControlError> {
    let mut snapshot = Snapshot::read(store).await?;
    Ok((snapshot.by_name.remove(name).ok_or(ControlError::Unknown)?, snapshot.now))
}

/// Returns `false`, after a pause, if the change must be tried again.
async fn is_saved(result: Result<(), Unsaved>, deadline: Instant) -> Result<bool, ControlError> {
    match result {
        Ok(()) => Ok(true),
        Err(Unsaved::Failed(error)) => Err(error.into()),
        Err(Unsaved::Outdated) if Instant::now() >= deadline => Err(ControlError::Busy),
        Err(Unsaved::Outdated) => {
            sleep(CONFLICT_PAUSE).await;
            Ok(false)
        }
    }
}
