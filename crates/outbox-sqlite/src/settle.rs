use outbox_store::{Ordering, Published, QueuePolicy, Settled, Verdict};
use rusqlite::{Connection, OptionalExtension, params};
use serde_json::{Map, Value};

use crate::blocks;
use crate::error::Error;
use crate::rows;

/// Why the rows of a key wait for one that is under way.
const AWAITING_RESPONSE: &str = "no answer yet";

/// What a settle did, and whether rows became claimable by it.
pub(crate) struct SettleOutcome {
    pub(crate) settled: Settled,
    pub(crate) claimable: bool,
}

/// One claimed row and what is to become of it.
pub(crate) struct RowVerdict {
    pub(crate) seq: i64,
    pub(crate) verdict: Verdict,
}

pub(crate) fn settle(
    conn: &Connection,
    policy: &QueuePolicy,
    token: i64,
    verdicts: &[RowVerdict],
) -> Result<SettleOutcome, Error> {
    let claimed: Option<u64> = conn
        .prepare_cached(include_str!("sql/claim_delete.sql"))?
        .query_row([token], |row| row.get(0))
        .optional()?;
    let Some(claimed) = claimed else {
        return Ok(SettleOutcome { settled: Settled::LeaseLost, claimable: false });
    };
    if claimed != verdicts.len() as u64 {
        return Err(Error::failed(format!(
            "cannot settle a claim of {claimed} rows with {} verdicts",
            verdicts.len()
        )));
    }
    let released = match policy.ordering {
        Ordering::Key => settle_blocks(conn, policy, token, verdicts)?,
        Ordering::None => false,
    };
    settle_rows(conn, policy, token, verdicts)?;
    let all_published = verdicts.iter().all(|row| matches!(row.verdict, Verdict::Published { .. }));
    Ok(SettleOutcome { settled: Settled::Done, claimable: released || !all_published })
}

/// Gives these rows of a claim, which have no answer yet, to another one with the same lease. False when the claim is gone.
///
/// They leave the ready rows, and in an ordered queue their keys wait for them as for rows that are retried: each later claim would
/// begin to look at them, and at all that comes behind them.
pub(crate) fn split(
    conn: &Connection,
    policy: &QueuePolicy,
    token: i64,
    new_token: i64,
    seqs: &[i64],
) -> Result<bool, Error> {
    let split = conn.prepare_cached(include_str!("sql/claim_split.sql"))?.execute(params![
        token,
        new_token,
        seqs.len()
    ])?;
    if split == 0 {
        return Ok(false);
    }
    conn.prepare_cached(include_str!("sql/claim_shrink.sql"))?.execute(params![token, seqs.len()])?;
    let now = rows::now(conn)?;
    let mut reassign = conn.prepare_cached(include_str!("sql/row_to_claim.sql"))?;
    for seq in seqs {
        if policy.ordering == Ordering::Key {
            block_key(conn, *seq, token, AWAITING_RESPONSE)?;
        }
        reassign.execute(params![seq, token, new_token, now, AWAITING_RESPONSE])?;
    }
    Ok(true)
}

/// Releases the keys whose head is done, and holds those of the rows that did not get through. True when a key was
/// released.
///
/// It looks at the blocks that there are now, not at those that the claim saw: one that came meanwhile is not missed.
fn settle_blocks(
    conn: &Connection,
    policy: &QueuePolicy,
    token: i64,
    verdicts: &[RowVerdict],
) -> Result<bool, Error> {
    let all_blocks = blocks::read_all(conn, &policy.name)?;
    let may_be_blocking = |seq| {
        all_blocks.as_ref().is_none_or(|blocks| blocks.iter().any(|(_, block)| block.hold_after == seq))
    };
    let mut released = false;
    for row in verdicts.iter().filter(|row| row.verdict.unblocks_key(policy) && may_be_blocking(row.seq)) {
        released |= release_key(conn, row.seq)?;
    }
    // After the releases: a head that is done makes its key a released one, which a hold above it leaves alone.
    for row in verdicts {
        if let Some(reason) = block_reason(policy, &row.verdict) {
            block_key(conn, row.seq, token, reason)?;
        }
    }
    Ok(released)
}

/// Why the rows of its key behind the row must wait, if they must.
fn block_reason<'v>(policy: &QueuePolicy, verdict: &'v Verdict) -> Option<&'v str> {
    match verdict {
        Verdict::Retry { error, .. } | Verdict::Hold { error, .. } => Some(error),
        Verdict::Failed { error } if policy.failed_blocks_key() => Some(error),
        Verdict::Published { .. } | Verdict::Failed { .. } | Verdict::Release => None,
    }
}

/// Lets the followers of a key out whose hold is this row. Must come before the row is deleted.
pub(crate) fn release_key(conn: &Connection, seq: i64) -> Result<bool, Error> {
    Ok(conn.prepare_cached(include_str!("sql/block_release.sql"))?.execute([seq])? > 0)
}

/// Makes the rows of the row's key behind it wait for it, unless plain SQL has taken it out of the claim.
pub(crate) fn block_key(conn: &Connection, seq: i64, token: i64, reason: &str) -> Result<(), Error> {
    conn.prepare_cached(include_str!("sql/block_hold.sql"))?.execute(params![seq, reason, token])?;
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
    let mut delete = conn.prepare_cached(include_str!("sql/settle_delete.sql"))?;
    let mut retry = conn.prepare_cached(include_str!("sql/settle_retry.sql"))?;
    let mut fail = conn.prepare_cached(include_str!("sql/settle_fail.sql"))?;
    let mut release = conn.prepare_cached(include_str!("sql/settle_release.sql"))?;
    // A row that is not in the claim any more has been deleted or put back by hand, which is nobody else's affair.
    for RowVerdict { seq, verdict } in verdicts {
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
            Verdict::Hold { after, error } => {
                retry.execute(params![seq, token, now, rows::after(now, *after), error, 0])?
            }
            Verdict::Failed { error } => {
                record_attempt(conn, *seq, now, error)?;
                fail.execute(params![seq, token, now, error, 1, 0])?
            }
            Verdict::Release => release.execute(params![seq, token, now, 0])?,
        };
    }
    if !receipts.is_empty() {
        let mut keep = conn.prepare_cached(include_str!("sql/settle_keep.sql"))?;
        keep.execute(params![Value::Object(receipts).to_string(), token, now])?;
    }
    Ok(())
}

/// A refusal that is charged to the event.
fn record_attempt(conn: &Connection, seq: i64, now: i64, error: &str) -> Result<(), Error> {
    conn.prepare_cached(include_str!("sql/attempt_insert.sql"))?.execute(params![seq, now, error])?;
    Ok(())
}
