//! Implements `Store::split` and `Store::alarms`, which only programs written against earlier releases call.

use std::time::Duration;

use outbox_store::stored_error::{SINK_IS_DOWN, SNOOZED, STARTED};
use outbox_store::{Ordering, QueueAlarm, QueuePolicy};
use rusqlite::{Connection, params};

use crate::error::Error;
use crate::rows;
use crate::settle::block_key;

/// Moves rows that still await the sink's response to a new claim with the same lease. Returns false if the
/// original claim no longer exists.
///
/// The moved rows are treated like retried rows: they leave the index of ready rows, and in an ordered queue
/// they block their keys. Otherwise every later claim would reread the moved rows and all later rows with the
/// same keys.
pub(crate) fn split(
    conn: &Connection,
    policy: &QueuePolicy,
    token: i64,
    new_token: i64,
    seqs: &[i64],
) -> Result<bool, Error> {
    let split = conn.prepare_cached(include_str!("sql/compat/claim_split.sql"))?.execute(params![
        token,
        new_token,
        seqs.len()
    ])?;
    if split == 0 {
        return Ok(false);
    }
    conn.prepare_cached(include_str!("sql/settle/claim_shrink.sql"))?.execute(params![token, seqs.len()])?;
    let now = rows::now(conn)?;
    let mut reassign = conn.prepare_cached(include_str!("sql/compat/row_to_claim.sql"))?;
    for seq in seqs {
        if policy.ordering == Ordering::Key {
            block_key(conn, *seq, token, STARTED)?;
        }
        reassign.execute(params![seq, token, new_token, now, STARTED])?;
    }
    Ok(true)
}

/// Returns an alarm for each queue that has snoozed events or overdue claims. An event is snoozed if it was
/// postponed without counting an attempt. A claim is overdue if its lease expired more than `overdue` ago.
pub(crate) fn alarms(conn: &Connection, overdue: Duration) -> Result<Vec<QueueAlarm>, Error> {
    let mut statement = conn.prepare_cached(include_str!("sql/compat/alarms.sql"))?;
    let mut found = statement.query(params![rows::milliseconds(overdue), SINK_IS_DOWN, SNOOZED])?;
    let mut alarms = Vec::new();
    while let Some(row) = found.next()? {
        let mut alarm = QueueAlarm::of(rows::text(row, 0)?);
        alarm.snoozed = row.get(1)?;
        alarm.reason = rows::optional_text(row, 2)?;
        alarm.expired_claims = row.get(3)?;
        alarms.push(alarm);
    }
    Ok(alarms)
}
