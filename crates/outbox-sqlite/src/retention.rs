//! Deletes the events and the history whose retention period has ended.
//!
//! The searches run on the read connection, because they may pass many rows that must be kept. A write transaction
//! reads only the rows that a search has found.

use outbox_store::{PurgeCursor, QueuePolicy};
use rusqlite::{Connection, Row, params};
use serde_json::json;

use crate::error::Error;
use crate::rows::{self, query_all};
use crate::settle::release_key;

/// The maximum number of rows that one transaction deletes from each history table.
const MAX_HISTORY_ROWS: usize = 1000;

/// One page of a retention scan.
#[derive(Default)]
pub(crate) struct Page {
    /// The rows that retention may delete.
    pub(crate) seqs: Vec<i64>,
    pub(crate) rows_read: u64,
    /// Where the next page starts, or `None` at the end of the scan.
    pub(crate) next: Option<PurgeCursor>,
}

/// Reads up to `limit` rows after `from`.
pub(crate) fn scan(
    conn: &Connection,
    policy: &QueuePolicy,
    from: &PurgeCursor,
    limit: u32,
) -> Result<Page, Error> {
    let Some(before) = cutoff(conn, policy, from)? else { return Ok(Page::default()) };
    let position = |row: &Row<'_>| {
        let mut at = from.clone();
        (at.seq, at.settled_at) = (row.get(0)?, row.get(1)?);
        (at.aggregate_type, at.aggregate_id) = (row.get(2)?, row.get(3)?);
        Ok(at)
    };
    let mut positions = if from.dead_letters {
        let arguments = params![policy.name, limit, from.aggregate_type, from.aggregate_id, from.seq];
        query_all(conn, include_str!("sql/sweep/purge_scan_failed.sql"), arguments, position)?
    } else {
        let arguments = params![policy.name, before, limit, from.settled_at.unwrap_or(i64::MIN), from.seq];
        query_all(conn, include_str!("sql/sweep/purge_scan_settled.sql"), arguments, position)?
    };
    let seqs: Vec<i64> = positions.iter().map(|at| at.seq).collect();
    let rows_read = seqs.len() as u64;
    let next = positions.pop().filter(|_| rows_read == u64::from(limit));
    Ok(Page { seqs: purgeable(conn, policy, from, &seqs)?, rows_read, next })
}

/// Deletes those of the rows that retention may still delete, and returns their number.
pub(crate) fn delete(
    conn: &Connection,
    policy: &QueuePolicy,
    scan: &PurgeCursor,
    seqs: &[i64],
) -> Result<u64, Error> {
    let seqs = purgeable(conn, policy, scan, seqs)?;
    if scan.dead_letters {
        for seq in &seqs {
            // If this dead letter is blocking its key, unblock the key before deleting the row.
            release_key(conn, *seq)?;
        }
    }
    Ok(conn.prepare_cached(include_str!("sql/sweep/purge_rows.sql"))?.execute([json!(seqs).to_string()])?
        as u64)
}

/// Returns the time before which the rows of this scan have expired, or `None` if they never expire.
fn cutoff(conn: &Connection, policy: &QueuePolicy, scan: &PurgeCursor) -> Result<Option<i64>, Error> {
    let now = rows::now(conn)?;
    Ok(scan.keep_for(policy).map(|keep_for| now.saturating_sub(rows::milliseconds(keep_for))))
}

fn purgeable(
    conn: &Connection,
    policy: &QueuePolicy,
    scan: &PurgeCursor,
    seqs: &[i64],
) -> Result<Vec<i64>, Error> {
    let (seqs, before) = (json!(seqs).to_string(), cutoff(conn, policy, scan)?);
    let arguments = params![seqs, policy.name, before, scan.dead_letters];
    query_all(conn, include_str!("sql/sweep/purgeable.sql"), arguments, |row| Ok(row.get(0)?))
}

/// The numbers of the actions whose details are no longer needed.
pub(crate) struct OldActions {
    with_selection: Vec<i64>,
    with_events: Vec<i64>,
}

pub(crate) fn find_old_actions(conn: &Connection) -> Result<OldActions, Error> {
    let arguments = params![rows::now(conn)?, MAX_HISTORY_ROWS];
    let found: Vec<(i64, bool, bool)> =
        query_all(conn, include_str!("sql/sweep/tidy_find_actions.sql"), arguments, |row| {
            Ok((row.get(0)?, row.get(1)?, row.get(2)?))
        })?;
    Ok(OldActions {
        with_selection: found.iter().filter_map(|(no, is_old, _)| is_old.then_some(*no)).collect(),
        with_events: found.iter().filter_map(|(no, _, is_old)| is_old.then_some(*no)).collect(),
    })
}

/// Deletes one batch of old heartbeats, attempts and audit log details. Returns whether more may remain.
pub(crate) fn purge_history(conn: &Connection, actions: &OldActions) -> Result<bool, Error> {
    let now = rows::now(conn)?;
    conn.prepare_cached("DELETE FROM outbox_relays WHERE seen_at < ?1 - 86400000")?.execute([now])?;
    let mut ended =
        query_all(conn, include_str!("sql/sweep/tidy_unfinished.sql"), [now], |row| Ok(row.get(0)?))?;
    ended.extend_from_slice(&actions.with_selection);
    let attempts = conn
        .prepare_cached(include_str!("sql/sweep/tidy_attempts.sql"))?
        .execute(params![now, MAX_HISTORY_ROWS])?;
    conn.prepare_cached(include_str!("sql/sweep/tidy_snoozes.sql"))?
        .execute(params![now, MAX_HISTORY_ROWS])?;
    let has_events = delete_details(conn, include_str!("sql/sweep/tidy_actions.sql"), &actions.with_events)?;
    let has_selection = purge_selection(conn, &ended)?;
    Ok(has_events || has_selection || attempts == MAX_HISTORY_ROWS)
}

/// Deletes one batch of the selections of these actions, which have ended. Returns whether more may remain.
pub(crate) fn purge_selection(conn: &Connection, actions: &[i64]) -> Result<bool, Error> {
    delete_details(conn, include_str!("sql/sweep/tidy_selection.sql"), actions)
}

/// Runs `sql` for each action, until it has deleted one batch of rows. Returns whether it did.
fn delete_details(conn: &Connection, sql: &str, actions: &[i64]) -> Result<bool, Error> {
    let (mut delete, mut left) = (conn.prepare_cached(sql)?, MAX_HISTORY_ROWS);
    for action in actions {
        left -= delete.execute(params![action, left])?;
        if left == 0 {
            return Ok(true);
        }
    }
    Ok(false)
}
