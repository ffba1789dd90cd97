//! Reads `outbox_blocked_keys`, which records the keys whose events must wait for an earlier event.

use rusqlite::{Connection, OptionalExtension, Row, params};

use super::keys::{Key, RawText};
use super::plan::Block;
use crate::error::Error;
use crate::rows;

/// The maximum number of blocked keys to read in one query. Above this, it is cheaper to look up each key.
const MAX_BULK_READ_BLOCKS: usize = 64;

/// Returns whether the queue has any entry in `outbox_blocked_keys`.
pub(crate) fn exist(conn: &Connection, queue: &str) -> Result<bool, Error> {
    Ok(conn
        .prepare_cached(include_str!("../sql/blocks/queue_has_blocks.sql"))?
        .query_row([queue], |row| row.get(0))?)
}

/// Returns whether the queue has an unblocked key, whose parked rows wait for their turn.
pub(crate) fn any_released(conn: &Connection, queue: &str) -> Result<bool, Error> {
    let sql =
        "SELECT 1 FROM outbox_blocked_keys INDEXED BY outbox_released WHERE queue = ?1 AND released = 1";
    Ok(conn.prepare_cached(sql)?.exists([queue])?)
}

/// Returns whether a running job blocks the key.
pub(crate) fn has_running_job(conn: &Connection, queue: &str, key: &Key) -> Result<bool, Error> {
    let sql = "SELECT 1 FROM outbox_claims WHERE queue = ?1 AND key_type = ?2 AND key_id = ?3";
    Ok(conn.prepare_cached(sql)?.exists(params![queue, key.aggregate_type, key.aggregate_id])?)
}

/// Returns all of the queue's entries in `outbox_blocked_keys`, or `None` if there are more than
/// [`MAX_BULK_READ_BLOCKS`].
pub(crate) fn read_all(conn: &Connection, queue: &str) -> Result<Option<Vec<(Key, Block)>>, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/blocks/blocks.sql"))?;
    let mut found = statement.query(params![queue, MAX_BULK_READ_BLOCKS as u64 + 1])?;
    let mut blocks = Vec::new();
    while let Some(row) = found.next()? {
        let text = |column| Ok::<_, Error>(RawText(rows::bytes(row, column)?.to_vec()));
        let key = Key { aggregate_type: text(0)?, aggregate_id: text(1)? };
        blocks.push((key, block(row, 2)?));
    }
    Ok((blocks.len() <= MAX_BULK_READ_BLOCKS).then_some(blocks))
}

/// Returns the key's entry in `outbox_blocked_keys`, if there is one.
pub(crate) fn read_one(conn: &Connection, queue: &str, key: &Key) -> Result<Option<Block>, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/blocks/block_get.sql"))?;
    let block = statement
        .query_row(params![queue, key.aggregate_type, key.aggregate_id], |row| block(row, 0))
        .optional()?;
    Ok(block)
}

/// Decodes a row of `outbox_blocked_keys` from the three columns that start at index `first`.
fn block(row: &Row<'_>, first: usize) -> rusqlite::Result<Block> {
    Ok(Block { hold_after: row.get(first)?, released: row.get(first + 1)?, follow_from: row.get(first + 2)? })
}
