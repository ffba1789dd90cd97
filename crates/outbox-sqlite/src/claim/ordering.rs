//! Changes whether a queue is ordered, in steps that each hold the write lock only briefly.
//!
//! Turning ordering on blocks the keys of retried rows, and turning it off unblocks all keys. No event is changed.

use outbox_store::{Ordering, QueuePolicy};
use rusqlite::{Connection, OptionalExtension, params};
use serde_json::Value;

use super::blocks;
use crate::error::Error;
use crate::rows;

/// The most rows that one step reads.
const MAX_ROWS_PER_STEP: usize = 2000;

/// A queue's ordering as `outbox_queues` records it, with the position of an unfinished change.
#[derive(Clone, Copy, Default)]
pub(crate) struct StoredOrdering {
    /// The trigger `outbox_changed` reads this to decide whether a manually changed row must wait for earlier rows with
    /// the same key.
    pub(crate) is_ordered: Option<bool>,
    pub(crate) unblock_after_rowid: Option<i64>,
    /// The `available_at` and seq of the last row that was checked for a retry.
    pub(crate) block_after: Option<(i64, i64)>,
}

/// Takes the next step towards the ordering of `policy`, and returns whether the queue has it. Until then, nothing may be
/// claimed.
pub(crate) fn change(conn: &Connection, policy: &QueuePolicy, stored: StoredOrdering) -> Result<bool, Error> {
    let wants_order = policy.ordering == Ordering::Key;
    // An unfinished change is completed before it is reversed. Otherwise two relays that disagree could both be busy for ever.
    let is_ordered = match stored {
        StoredOrdering { is_ordered: Some(true), block_after: Some(_), .. } => true,
        StoredOrdering { is_ordered: Some(false), unblock_after_rowid: Some(_), .. } => false,
        _ => wants_order,
    };
    Ok(step(conn, &policy.name, is_ordered, stored)? && is_ordered == wants_order)
}

/// Returns whether the change to `is_ordered` is complete.
fn step(conn: &Connection, queue: &str, is_ordered: bool, stored: StoredOrdering) -> Result<bool, Error> {
    let is_first_step = stored.is_ordered != Some(is_ordered);
    let store = |unblock_after: Option<i64>, block_after: Option<(i64, i64)>| {
        let (due_at, seq) = block_after.unzip();
        let mut statement = conn.prepare_cached(include_str!("../sql/blocks/queue_set_ordered.sql"))?;
        statement.execute(params![queue, is_ordered, unblock_after, due_at, seq])?;
        Ok::<_, Error>(unblock_after.is_none() && block_after.is_none())
    };
    if is_ordered {
        let after = if is_first_step { Some((i64::MIN, 0)) } else { stored.block_after };
        let Some((due_at, seq)) = after else { return Ok(true) };
        let page: Vec<(i64, i64, bool)> = rows::query_all(
            conn,
            include_str!("../sql/blocks/timed_page.sql"),
            params![queue, due_at, seq, MAX_ROWS_PER_STEP],
            |row| Ok(row.try_into()?),
        )?;
        // Keys can be blocked only once the queue is recorded as ordered.
        let is_complete =
            store(None, page.get(MAX_ROWS_PER_STEP - 1).map(|&(due_at, seq, _)| (due_at, seq)))?;
        let retried: Value =
            page.iter().filter(|(_, _, is_retried)| *is_retried).map(|&(_, seq, _)| seq).collect();
        conn.prepare_cached(include_str!("../sql/blocks/block_retried.sql"))?
            .execute([retried.to_string()])?;
        Ok(is_complete)
    } else {
        let after = if is_first_step { Some(0) } else { stored.unblock_after_rowid };
        let Some(rowid) = after else { return Ok(true) };
        store(unblock_page(conn, queue, rowid)?, None)
    }
}

/// Unblocks the queue's keys among the next rows of `outbox_blocked_keys`. Returns the last rowid if more rows may follow.
fn unblock_page(conn: &Connection, queue: &str, after_rowid: i64) -> Result<Option<i64>, Error> {
    if !blocks::exist(conn, queue)? {
        return Ok(None);
    }
    let last_rowid = conn
        .prepare_cached(
            "SELECT rowid FROM outbox_blocked_keys WHERE rowid > ?1 ORDER BY rowid LIMIT 1 OFFSET ?2 - 1",
        )?
        .query_row(params![after_rowid, MAX_ROWS_PER_STEP], |row| row.get(0))
        .optional()?;
    let mut statement = conn.prepare_cached(include_str!("../sql/blocks/blocks_release.sql"))?;
    statement.execute(params![queue, after_rowid, last_rowid.unwrap_or(i64::MAX)])?;
    Ok(last_rowid)
}
