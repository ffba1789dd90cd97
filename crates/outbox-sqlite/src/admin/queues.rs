//! Lists and unregisters queues.

use rusqlite::Connection;

use crate::error::Error;
use crate::rows::{self, query_all};

pub(crate) fn unordered(conn: &Connection) -> Result<Vec<String>, Error> {
    query_all(conn, "SELECT queue FROM outbox_queues WHERE NOT ordered", [], |row| rows::text(row, 0))
}

/// Unregisters a queue unless it has unsettled events or dead letters. Returns whether the queue was
/// unregistered.
pub(crate) fn forget(conn: &Connection, queue: &str) -> Result<bool, Error> {
    Ok(conn.prepare_cached(include_str!("../sql/actions/queue_forget.sql"))?.execute([queue])? > 0)
}
