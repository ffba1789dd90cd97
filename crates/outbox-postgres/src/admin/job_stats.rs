//! Reads the status of job queues and of their running jobs.

use std::time::Duration;

use outbox_store::jobs::JobQueue;
use outbox_store::{JobQueueStats, JobRun, StoreError};
use sqlx::Row;
use uuid::Uuid;

use super::diagnosis::outstanding_row;
use super::seconds;
use crate::shared::Shared;
use crate::wire::{big_count, read};

pub(super) async fn of_queue(shared: &Shared, queue: &JobQueue) -> Result<JobQueueStats, StoreError> {
    let runs = runs(shared, &queue.name, None).await?;
    let mut stats = JobQueueStats::new(queue.name.clone(), queue.policy().ok(), runs);
    let query = shared
        .query(&shared.statements.job_stats)
        .bind(&queue.name)
        .bind(JobQueueStats::MAX_ROWS)
        .bind(stats.is_ordered())
        .bind(stats.max_retries().map(i64::from))
        .bind(shared.scan_starts.of(&queue.name))
        .bind(stats.max_in_flight_per_key().map(i64::from));
    let mut figures = read(&shared.rows(&shared.slow, query).await?, |row| {
        let due_for: Option<f64> = row.try_get("due_for")?;
        let due_for = due_for.map(|seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default());
        Ok((big_count(row, "last_attempt")?, big_count(row, "priority_ignored")?, due_for))
    })?;
    (stats.last_attempt, stats.priority_ignored, stats.due_for) = figures.pop().unwrap_or_default();
    if let Some(max) = stats.max_in_flight_per_key() {
        let query = shared.query(&shared.statements.job_limited_keys).bind(&queue.name).bind(i64::from(max));
        stats.limited_keys = read(&shared.rows(&shared.slow, query).await?, outstanding_row)?;
    }
    Ok(stats)
}

/// Returns the runs of a queue, or only that of `job`, each with its job's id and the claiming process.
pub(super) async fn runs(
    shared: &Shared,
    queue: &str,
    job: Option<Uuid>,
) -> Result<Vec<(Uuid, String, JobRun)>, StoreError> {
    let query = shared.query(&shared.statements.job_runs).bind(queue).bind(job).bind(JobQueueStats::MAX_ROWS);
    read(&shared.rows(&shared.slow, query).await?, |row| {
        let run = JobRun {
            worker: row.try_get("worker")?,
            running_for: seconds(row, "running_for")?,
            silent_for: seconds(row, "silent_for")?,
            is_expired: row.try_get("is_expired")?,
        };
        Ok((row.try_get("job_id")?, row.try_get("relay")?, run))
    })
}
