//! Reads and replaces the stored policies of job queues.

use outbox_store::JobPolicy;
use outbox_store::jobs::{JobQueue, PolicyChange};
use rusqlite::{Connection, params};

use crate::error::Error;
use crate::{limits, rows};

pub(crate) fn list(conn: &Connection) -> Result<Vec<JobQueue>, Error> {
    rows::query_all(
        conn,
        "SELECT queue, job_policy FROM outbox_queues WHERE job_policy IS NOT NULL ORDER BY queue",
        [],
        |row| Ok(JobQueue::new(rows::text(row, 0)?, rows::text(row, 1)?)),
    )
}

/// Returns the queue's policy as JSON, or `None` if it is not a job queue.
pub(super) fn stored(conn: &Connection, queue: &str) -> Result<Option<String>, Error> {
    Ok(conn
        .prepare_cached("SELECT (SELECT job_policy FROM outbox_queues WHERE queue = ?1)")?
        .query_row([queue], |row| row.get(0))?)
}

pub(crate) fn replace(
    conn: &Connection,
    queue: &str,
    expected: Option<&str>,
    policy: Option<&JobPolicy>,
) -> Result<PolicyChange, Error> {
    if stored(conn, queue)?.as_deref() != expected {
        return Ok(PolicyChange::Outdated);
    }
    if policy.is_some_and(|policy| policy.changes_ordering(expected))
        && conn.query_row(include_str!("../sql/jobs/jobs_are_running.sql"), [queue], |row| row.get(0))?
    {
        return Ok(PolicyChange::JobsRunning);
    }
    conn.execute(
        include_str!("../sql/jobs/job_policy_set.sql"),
        params![queue, policy.map(JobPolicy::to_json)],
    )?;
    if policy.is_some_and(|policy| policy.max_in_flight_per_key.is_some()) {
        // Keys can still be blocked from a time when the queue was ordered. Only unblocked keys take turns.
        conn.execute(
            "UPDATE outbox_blocked_keys SET released = 1 WHERE queue = ?1 AND released = 0",
            [queue],
        )?;
    }
    limits::set(conn, queue, policy.map(JobPolicy::limits).unwrap_or_default())?;
    Ok(PolicyChange::Applied)
}
