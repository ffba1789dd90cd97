//! Unregisters unused queues.

use rusqlite::Connection;

use crate::error::Error;

/// Unregisters a queue unless it has unsettled events or dead letters. Returns whether the queue was
/// unregistered.
pub(crate) fn forget(conn: &Connection, queue: &str) -> Result<bool, Error> {
    Ok(conn.prepare_cached(include_str!("../sql/actions/queue_forget.sql"))?.execute([queue])? > 0)
}
