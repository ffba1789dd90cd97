//! Records the delivery result of each row in a claim, and blocks or unblocks the affected keys.

use std::collections::HashMap;

use outbox_store::lines::LineId;
use outbox_store::{Ordering, Published, QueuePolicy, Settled, Verdict};
use rusqlite::{Connection, OptionalExtension, params};
use serde_json::{Map, Value};
use uuid::Uuid;

use crate::claim::blocks;
use crate::error::Error;
use crate::rows;

/// A claimed row and the verdict to apply to it.
pub(crate) struct RowVerdict {
    pub(crate) seq: i64,
    pub(crate) verdict: Verdict,
    /// The line that the verdict puts the row into.
    pub(crate) line: Option<LineId>,
}

/// Applies the verdicts, and deletes the claim unless it has `remaining` other rows. Changes nothing if a sweep has
/// already deleted the claim.
pub(crate) fn settle(
    conn: &Connection,
    policy: &QueuePolicy,
    token: i64,
    verdicts: &[RowVerdict],
    remaining: usize,
) -> Result<Settled, Error> {
    let claimed: Option<usize> = conn
        .prepare_cached("SELECT task_count FROM outbox_claims WHERE token = ?1")?
        .query_row([token], |row| row.get(0))
        .optional()?;
    let Some(claimed) = claimed else {
        return Ok(Settled::LeaseLost);
    };
    // An earlier call has already settled this part.
    if remaining > 0 && claimed == remaining {
        return Ok(Settled::Done);
    }
    if claimed != verdicts.len() + remaining {
        return Err(Error::failed(format!(
            "cannot settle a claim of {claimed} rows with {} verdicts",
            verdicts.len()
        )));
    }
    if remaining > 0 {
        conn.prepare_cached(include_str!("sql/settle/claim_shrink.sql"))?
            .execute(params![token, verdicts.len()])?;
    } else {
        conn.prepare_cached(include_str!("sql/settle/claim_delete.sql"))?.query_row([token], |_| Ok(()))?;
    }
    if policy.ordering == Ordering::Key {
        settle_blocks(conn, policy, token, verdicts)?;
    }
    settle_rows(conn, policy, token, verdicts)?;
    Ok(Settled::Done)
}

/// Unblocks the keys whose blocking event is resolved, and blocks keys that must wait for an undelivered row.
///
/// `outbox_blocked_keys` is read again here, because more keys may have been blocked since the claim.
fn settle_blocks(
    conn: &Connection,
    policy: &QueuePolicy,
    token: i64,
    verdicts: &[RowVerdict],
) -> Result<(), Error> {
    let all_blocks = blocks::read_all(conn, &policy.name)?;
    let may_be_blocking = |seq| {
        all_blocks.as_ref().is_none_or(|blocks| blocks.iter().any(|(_, block)| block.hold_after == seq))
    };
    let mut blocking = Vec::new();
    for RowVerdict { seq, verdict, .. } in verdicts {
        match verdict {
            Verdict::Requeue => {}
            Verdict::Retry { error, .. } | Verdict::Snooze { error, .. } => blocking.push((*seq, error)),
            Verdict::Failed { error } if failed_blocks(conn, policy, *seq)? => blocking.push((*seq, error)),
            Verdict::Published { .. } | Verdict::Failed { .. } if may_be_blocking(*seq) => {
                release_key(conn, *seq)?;
            }
            Verdict::Published { .. } | Verdict::Failed { .. } => {}
        }
    }
    // This loop must run after the keys are unblocked above. One batch can deliver a key's blocking event and
    // fail on a later row of that key. In that case `block_key` leaves the key unblocked, so that the rows
    // before the failed row can be claimed.
    blocking.into_iter().try_for_each(|(seq, reason)| block_key(conn, seq, token, reason))
}

/// Returns whether row `seq` blocks its key when it becomes a dead letter.
pub(crate) fn failed_blocks(conn: &Connection, policy: &QueuePolicy, seq: i64) -> Result<bool, Error> {
    let mut statement = conn.prepare_cached("SELECT aggregate_type FROM outbox_tasks WHERE seq = ?1")?;
    let mut found = statement.query([seq])?;
    let Some(row) = found.next()? else { return Ok(false) };
    Ok(policy.failed_blocks(&String::from_utf8_lossy(rows::bytes(row, 0)?)))
}

/// If row `seq` is blocking its key, unblocks the key. Must be called before the row is deleted.
pub(crate) fn release_key(conn: &Connection, seq: i64) -> Result<(), Error> {
    conn.prepare_cached(include_str!("sql/blocks/block_release.sql"))?.execute([seq])?;
    Ok(())
}

/// Blocks the key of row `seq`, so that the key's later rows wait for that row. Does nothing if a manual
/// update has removed the row from the claim.
pub(crate) fn block_key(conn: &Connection, seq: i64, token: i64, reason: &str) -> Result<(), Error> {
    conn.prepare_cached(include_str!("sql/blocks/block_hold.sql"))?.execute(params![seq, reason, token])?;
    Ok(())
}

fn settle_rows(
    conn: &Connection,
    policy: &QueuePolicy,
    token: i64,
    verdicts: &[RowVerdict],
) -> Result<(), Error> {
    let now = rows::now(conn)?;
    let mut receipts = Map::new();
    let mut delete = conn.prepare_cached(include_str!("sql/settle/settle_delete.sql"))?;
    let mut retry = conn.prepare_cached(include_str!("sql/settle/settle_retry.sql"))?;
    let mut fail = conn.prepare_cached(include_str!("sql/settle/settle_fail.sql"))?;
    let mut release = conn.prepare_cached(include_str!("sql/settle/settle_release.sql"))?;
    // A row may have been deleted or requeued manually since the claim. The UPDATE for such a row has no
    // effect, and the other rows are settled as usual.
    for RowVerdict { seq, verdict, line } in verdicts {
        match verdict {
            Verdict::Published { receipt } => match policy.published {
                Published::Keep => {
                    receipts.insert(seq.to_string(), receipt.as_deref().into());
                    continue;
                }
                Published::Delete => delete.execute([seq, &token])?,
            },
            Verdict::Retry { after, error } => {
                record_attempt(conn, *seq, now, error)?;
                retry.execute(params![seq, token, now, rows::after(now, *after), error, 1])?
            }
            Verdict::Snooze { after, error } => {
                let until = line.map_or_else(|| rows::after(now, *after), |line| line.0);
                retry.execute(params![seq, token, now, until, error, 0])?
            }
            Verdict::Failed { error } => {
                record_attempt(conn, *seq, now, error)?;
                fail.execute(params![seq, token, now, error, 1, 0])?
            }
            Verdict::Requeue => release.execute(params![seq, token, now, 0])?,
        };
    }
    if !receipts.is_empty() {
        let mut keep = conn.prepare_cached(include_str!("sql/settle/settle_keep.sql"))?;
        keep.execute(params![Value::Object(receipts).to_string(), token, now])?;
    }
    Ok(())
}

/// Returns the `last_error` of each of these events that was snoozed.
pub(crate) fn snooze_errors(conn: &Connection, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, Error> {
    let mut statement = conn.prepare_cached(include_str!("sql/settle/snooze_error.sql"))?;
    let mut errors = HashMap::new();
    for id in ids {
        let error = statement.query_row([id.to_string()], |row| row.get(0)).optional()?;
        errors.extend(error.map(|error| (*id, error)));
    }
    Ok(errors)
}

/// Adds a failed attempt to the event's history.
fn record_attempt(conn: &Connection, seq: i64, now: i64, error: &str) -> Result<(), Error> {
    conn.prepare_cached("INSERT INTO outbox_tries (seq, at, error) VALUES (?1, ?2, ?3)")?
        .execute(params![seq, now, error])?;
    Ok(())
}
