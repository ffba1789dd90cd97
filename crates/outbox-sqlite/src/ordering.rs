//! Stores whether a queue is ordered, and blocks the keys of its retried rows when it becomes ordered.

use outbox_store::{Ordering, QueuePolicy};
use rusqlite::{Connection, params};

use crate::error::Error;
use crate::options::Synchronous;
use crate::writer::WriteConnection;

/// Records the queue's ordering mode. The trigger `outbox_changed` reads the mode to decide whether a
/// manually changed row must wait for earlier rows with the same key.
pub(crate) fn record(
    conn: &Connection,
    policy: &QueuePolicy,
    was_ordered: Option<bool>,
) -> Result<(), Error> {
    let is_ordered = policy.ordering == Ordering::Key;
    if was_ordered != Some(is_ordered) {
        conn.execute(include_str!("sql/queue_set_ordered.sql"), params![policy.name, is_ordered])?;
        if is_ordered {
            if was_ordered.is_some() {
                conn.execute(include_str!("sql/blocks_rebuild.sql"), [&policy.name])?;
            }
            conn.prepare_cached(include_str!("sql/block_retried.sql"))?.execute([&policy.name])?;
        }
    }
    Ok(())
}

/// Marks a queue that was never claimed as ordered, unless it has retried rows.
///
/// The search for retried rows reads every delayed row, which [`record`] would do under the write lock. A row that is retried
/// after this search blocks its key as usual, because a queue without a stored mode is already treated as ordered.
pub(crate) fn prepare_first_claim(writer: &mut WriteConnection, policy: &QueuePolicy) -> Result<(), Error> {
    let sql = include_str!("sql/queue_is_new.sql");
    if policy.ordering == Ordering::Key && writer.conn()?.prepare(sql)?.exists([&policy.name])? {
        let sql = "UPDATE outbox_queues SET ordered = 1 WHERE queue = ?1 AND ordered IS NULL";
        writer.transaction(Synchronous::Normal, |conn| Ok(conn.execute(sql, [&policy.name])?))?;
    }
    Ok(())
}
