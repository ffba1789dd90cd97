//! Computes per-queue statistics for status output and metrics.

use std::time::Duration;

use outbox_store::{OutstandingWork, QueueStats};
use rusqlite::{Connection, params};

use crate::claim::keys::RawText;
use crate::error::Error;
use crate::rows;

/// The cap on each row count that is read for [`QueueStats`].
pub(crate) const MAX_COUNT: i64 = OutstandingWork::MAX_BACKLOG_SIZE;

/// The maximum number of blocked keys to inspect when computing the age of the oldest pending event.
const MAX_BLOCKED_KEY_LOOKUPS: u32 = 10_000;

pub(crate) fn stats(conn: &Connection) -> Result<Vec<QueueStats>, Error> {
    queues(conn)?.iter().map(|queue| queue_stats(conn, queue)).collect()
}

/// Returns the names of all queues that are registered or have undelivered rows.
pub(crate) fn queues(conn: &Connection) -> Result<Vec<RawText>, Error> {
    let mut next = conn.prepare_cached(include_str!("sql/status/stats_next_queue.sql"))?;
    let mut queues = Vec::new();
    let mut queue = RawText(Vec::new());
    loop {
        let mut found = next.query([&queue])?;
        let name = found.next()?.map_or(Ok(&[][..]), |row| rows::bytes(row, 0))?;
        // Queue names cannot be empty, so an empty result means that there are no more queues.
        if name.is_empty() {
            return Ok(queues);
        }
        queue = RawText(name.to_vec());
        queues.push(queue.clone());
    }
}

fn queue_stats(conn: &Connection, queue: &RawText) -> Result<QueueStats, Error> {
    let mut statement = conn.prepare_cached(include_str!("sql/status/stats_queue.sql"))?;
    Ok(statement.query_row(params![queue, MAX_COUNT, MAX_BLOCKED_KEY_LOOKUPS], |row| {
        let (ready, parked, processing): (u64, u64, u64) = (row.get(0)?, row.get(1)?, row.get(2)?);
        let (oldest, now): (Option<i64>, i64) = (row.get(5)?, row.get(8)?);
        let claims_without_row: u64 = row.get(9)?;
        let age = |since: i64| Duration::from_millis(now.saturating_sub(since).max(0).cast_unsigned());
        Ok(QueueStats {
            queue: String::from_utf8_lossy(&queue.0).into_owned(),
            pending: (ready + parked + claims_without_row).saturating_sub(processing),
            processing,
            failed: row.get(3)?,
            blocked_keys: row.get(4)?,
            oldest_pending_age: oldest.map(age),
            last_seq: row.get(6)?,
            paused: row.get(7)?,
        })
    })?)
}
