//! The recent runs of a schedule, as the command line and the console show them.

use outbox_runtime::schedule::Snapshot;
use outbox_runtime::schedule::control::ControlError;
use outbox_store::schedules::Run;
use outbox_store::{EventState, Store};
use serde::Serialize;

use crate::format::timestamp;

/// One run. Its serialized form is stable across releases.
#[derive(Debug, Serialize)]
pub struct RunView {
    /// The id of the run's event.
    pub id: String,
    pub scheduled_at: String,
    pub manual: bool,
    pub result: &'static str,
    pub finished_at: Option<String>,
    pub retry_count: u32,
    pub last_error: Option<String>,
}

/// Returns the latest runs of a schedule, newest first.
pub async fn recent_runs(store: &dyn Store, name: &str, limit: u32) -> Result<Vec<RunView>, ControlError> {
    let schedules = store.schedules();
    let runs = schedules.schedule_runs(name, limit).await?;
    if runs.is_empty() && !Snapshot::read(schedules).await?.by_name.contains_key(name) {
        return Err(ControlError::Unknown);
    }
    Ok(runs.into_iter().map(RunView::of).collect())
}

impl RunView {
    fn of(run: Run) -> Self {
        let result = match run.state {
            Some(EventState::Waiting) if run.retry_count > 0 => "retrying",
            Some(EventState::Waiting) => "waiting",
            Some(EventState::InFlight) => "running",
            Some(EventState::Delivered) => "completed",
            Some(EventState::Failed) => "failed",
            Some(_) => "discarded",
            None => "deleted",
        };
        Self {
            id: run.id.to_string(),
            scheduled_at: timestamp(run.scheduled_at),
            manual: run.is_manual,
            result,
            finished_at: run.finished_at.map(timestamp),
            retry_count: run.retry_count,
            // A running job has a placeholder there.
            last_error: run
                .last_error
                .filter(|_| run.state != Some(EventState::InFlight) || run.retry_count > 0),
        }
    }
}
