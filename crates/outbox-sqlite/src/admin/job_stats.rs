//! Reads the status of job queues and of their running jobs.

use std::time::Duration;

use outbox_store::jobs::JobQueue;
use outbox_store::{JobQueueStats, JobRun};
use rusqlite::{Connection, params};
use uuid::Uuid;

use super::diagnosis::outstanding_row;
use crate::error::Error;
use crate::jobs;
use crate::rows::{self, query_all};

pub(crate) fn list(conn: &Connection) -> Result<Vec<JobQueueStats>, Error> {
    jobs::policy::list(conn)?.iter().map(|queue| of_queue(conn, queue)).collect()
}

fn of_queue(conn: &Connection, queue: &JobQueue) -> Result<JobQueueStats, Error> {
    let runs = runs(conn, &queue.name, None)?;
    let mut stats = JobQueueStats::new(queue.name.clone(), queue.policy().ok(), runs);
    let (now, max_per_key) = (rows::now(conn)?, stats.max_in_flight_per_key());
    let arguments = params![
        queue.name,
        JobQueueStats::MAX_ROWS,
        stats.is_ordered(),
        stats.max_retries(),
        now,
        max_per_key
    ];
    conn.prepare_cached(include_str!("../sql/status/job_stats.sql"))?.query_row(arguments, |row| {
        (stats.last_attempt, stats.priority_ignored) = (row.get(0)?, row.get(1)?);
        let age = |since: i64| Duration::from_millis(now.saturating_sub(since).max(0).cast_unsigned());
        stats.due_for = row.get::<_, Option<i64>>(2)?.map(age);
        Ok(())
    })?;
    if let Some(max) = max_per_key {
        let sql = include_str!("../sql/status/job_limited_keys.sql");
        stats.limited_keys = query_all(conn, sql, params![queue.name, max, now], outstanding_row)?;
    }
    Ok(stats)
}

/// Returns the runs of a queue, or only that of `job`, each with its job's id and the claiming process.
pub(super) fn runs(
    conn: &Connection,
    queue: &str,
    job: Option<Uuid>,
) -> Result<Vec<(Uuid, String, JobRun)>, Error> {
    let arguments = params![queue, job.map(|id| id.to_string()), JobQueueStats::MAX_ROWS, rows::now(conn)?];
    query_all(conn, include_str!("../sql/status/job_runs.sql"), arguments, |row| {
        let run = JobRun {
            worker: rows::text(row, 2)?,
            running_for: Duration::from_millis(row.get(3)?),
            silent_for: Duration::from_millis(row.get(4)?),
            is_expired: row.get(5)?,
        };
        Ok((rows::id(row, 0)?, rows::text(row, 1)?, run))
    })
}
