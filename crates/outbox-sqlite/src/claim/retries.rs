//! Finds the due rows that have had an attempt: retried, snoozed and requeued rows.
//!
//! A claim reads due rows in the order of their times, so a backlog of delayed rows or unique jobs would otherwise hide
//! them. No index separates the two kinds, so each claimer keeps a position, which stops at the first row that it finds.
//!
//! If an ordered queue has a backlog of ready rows, the search also finds the delayed rows that precede it, because the delayed
//! rows that wait for the backlog would hide them too. It leaves out two kinds, which could fill it and so hide a retry: unique
//! jobs, and delayed rows that may have to wait because their key has one of the first ready rows.

use std::sync::atomic::{AtomicI64, Ordering};

use outbox_store::QueuePolicy;
use rusqlite::{Connection, params};

use super::keys::{Key, RawText};
use crate::error::Error;
use crate::rows;

/// The most rows that one search reads.
const MAX_SEARCHED_ROWS: u64 = 2048;

pub(crate) struct Retry {
    pub(crate) seq: i64,
    pub(crate) key: Key,
    pub(crate) priority: i64,
    pub(crate) lost_count: u32,
    pub(crate) bytes: u64,
}

#[derive(Default)]
pub(crate) struct RetrySearch {
    /// The `available_at` at which the next search starts.
    from: AtomicI64,
}

impl RetrySearch {
    /// Returns up to `limit` retries, longest due first. A retry that the search misses is claimed when the scan of due rows
    /// reaches it.
    pub(crate) fn find(
        &self,
        conn: &Connection,
        policy: &QueuePolicy,
        now: i64,
        limit: u64,
    ) -> Result<Vec<Retry>, Error> {
        // A position in the future comes from a clock that was ahead.
        let from = Some(self.from.load(Ordering::Relaxed)).filter(|&from| from <= now).unwrap_or(0);
        let ready_rows = if policy.ordering == outbox_store::Ordering::Key { limit } else { 0 };
        let mut statement = conn.prepare_cached(include_str!("../sql/claim/due_retries.sql"))?;
        let mut found = statement.query(params![policy.name, from, now, ready_rows])?;
        let (mut retries, mut next_from) = (Vec::new(), now);
        for rows_read in 1..=MAX_SEARCHED_ROWS {
            let Some(row) = found.next()? else { break };
            let (due_at, is_wanted): (i64, bool) = (row.get(0)?, row.get(1)?);
            if is_wanted {
                let text = |column| Ok::<_, Error>(RawText(rows::bytes(row, column)?.to_vec()));
                retries.push(Retry {
                    seq: row.get(2)?,
                    key: Key { aggregate_type: text(3)?, aggregate_id: text(4)? },
                    priority: row.get(5)?,
                    lost_count: rows::count(row.get(6)?),
                    bytes: row.get(7)?,
                });
                next_from = next_from.min(due_at);
                if retries.len() as u64 == limit {
                    break;
                }
            } else if rows_read == MAX_SEARCHED_ROWS {
                // A whole backlog can have the same time, so continue after that time.
                next_from = next_from.min(due_at + 1);
            }
        }
        self.from.store(next_from, Ordering::Relaxed);
        Ok(retries)
    }
}
