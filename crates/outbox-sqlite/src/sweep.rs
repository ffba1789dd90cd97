//! Recovers expired claims and orphaned rows, and unblocks keys whose blocking event is gone.

use outbox_store::{MAX_RETRIES_EXCEEDED, Ordering, OrphansFrom, QueuePolicy, Swept, SweptRow};
use rusqlite::types::Value;
use rusqlite::{Connection, OptionalExtension, params};
use uuid::Uuid;

use crate::error::Error;
use crate::rows;
use crate::settle::{block_key, failed_blocks, release_key};

/// The number of rows read per step of the orphan scan.
const ORPHAN_SCAN_ROWS: u32 = 10_000;

/// A claim whose lease has expired.
struct ExpiredClaim {
    token: i64,
    relay: String,
    task_count: u64,
    seq_from: Option<i64>,
    seq_to: Option<i64>,
    is_job: bool,
}

/// The rows that an expired claim had when [`find_lost_rows`] ran. A claim can lose rows later, but never gains any.
pub(crate) struct LostRows {
    token: i64,
    seqs: Vec<i64>,
}

/// Returns the tokens of the claims that were leased while the clock was ahead. They would keep a crashed process's rows
/// until the clock has caught up.
pub(crate) fn find_future_claims(conn: &Connection, queue: &str) -> Result<Vec<i64>, Error> {
    rows::query_all(
        conn,
        include_str!("sql/sweep/future_claims.sql"),
        params![queue, rows::now(conn)?],
        |row| Ok(row.get(0)?),
    )
}

pub(crate) fn restart_leases(conn: &Connection, tokens: &[i64]) -> Result<(), Error> {
    let (now, mut restart) =
        (rows::now(conn)?, conn.prepare_cached(include_str!("sql/sweep/claim_restart_lease.sql"))?);
    for token in tokens {
        restart.execute([*token, now])?;
    }
    Ok(())
}

/// Finds the rows of the queue's oldest expired claim. This may read the whole backlog, so do not hold the write lock.
pub(crate) fn find_lost_rows(conn: &Connection, policy: &QueuePolicy) -> Result<Option<LostRows>, Error> {
    let now = rows::now(conn)?;
    let Some(expired) = expired(conn, policy, now)? else { return Ok(None) };
    Ok(Some(LostRows { token: expired.token, seqs: lost_seqs(conn, policy, &expired, now)? }))
}

/// Recovers the rows of an expired claim. Returns `None` if that claim is no longer the queue's oldest expired one.
pub(crate) fn sweep(
    conn: &Connection,
    policy: &QueuePolicy,
    lost: &LostRows,
) -> Result<Option<Swept>, Error> {
    let now = rows::now(conn)?;
    let Some(expired) = expired(conn, policy, now)?.filter(|claim| claim.token == lost.token) else {
        return Ok(None);
    };
    let claimed: Option<u64> = conn
        .prepare_cached(include_str!("sql/settle/claim_delete.sql"))?
        .query_row([expired.token], |row| row.get(0))
        .optional()?;
    debug_assert_eq!(claimed, Some(expired.task_count));
    let mut swept = Swept {
        token: expired.token,
        relay: expired.relay,
        recovered: 0,
        event_types: Vec::new(),
        most_lost: 0,
        failed: None,
    };
    for seq in &lost.seqs {
        let Some(row) = lost_row(conn, *seq, lost.token)? else { continue };
        // Treat a row as a poison message only if it was alone in the claim. In a larger claim, any of the
        // other rows may have crashed the relay.
        let is_poison =
            expired.task_count == 1 && row.lost_count >= row.max_retries.unwrap_or(policy.max_retries);
        let lost_count = row.lost_count.saturating_add(1);
        if is_poison {
            dead_letter(conn, policy, &row, expired.token, now)?;
            swept.failed = Some(SweptRow { id: row.id, event_type: row.event_type, lost_count });
            continue;
        }
        conn.prepare_cached(include_str!("sql/settle/settle_release.sql"))?.execute(params![
            row.seq,
            expired.token,
            now,
            1
        ])?;
        swept.recovered += 1;
        swept.most_lost = swept.most_lost.max(lost_count);
        swept.event_types.extend(row.event_type.filter(|event_type| !swept.event_types.contains(event_type)));
    }
    Ok(Some(swept))
}

fn expired(conn: &Connection, policy: &QueuePolicy, now: i64) -> Result<Option<ExpiredClaim>, Error> {
    Ok(conn
        .prepare_cached(include_str!("sql/sweep/expired_claim.sql"))?
        .query_row(params![policy.name, now], |row| {
            Ok(ExpiredClaim {
                token: row.get(0)?,
                relay: row.get(1)?,
                task_count: row.get(2)?,
                seq_from: row.get(3)?,
                seq_to: row.get(4)?,
                is_job: row.get(5)?,
            })
        })
        .optional()?)
}

/// A row of the expired claim.
struct LostRow {
    seq: i64,
    id: Uuid,
    event_type: Option<String>,
    lost_count: u32,
    max_retries: Option<u32>,
}

/// Returns the seqs of an expired claim's rows.
///
/// `claim_token` is not indexed. Ready rows are therefore found by the claim's seq range, due rows by time,
/// and parked rows by key.
fn lost_seqs(
    conn: &Connection,
    policy: &QueuePolicy,
    expired: &ExpiredClaim,
    now: i64,
) -> Result<Vec<i64>, Error> {
    if expired.is_job {
        return Ok(expired.seq_from.into_iter().collect());
    }
    let queue = &policy.name;
    let mut seqs: Vec<i64> = Vec::new();
    let left = |found: usize| expired.task_count.saturating_sub(found as u64);
    if let (Some(from), Some(to)) = (expired.seq_from, expired.seq_to) {
        let mut statement = conn.prepare_cached(include_str!("sql/sweep/lost_ready.sql"))?;
        for seq in statement.query_map(params![queue, from, to, expired.token, left(0)], |row| row.get(0))? {
            seqs.push(seq?);
        }
    }
    let limit = left(seqs.len());
    let due_between = |from: i64, to: i64, limit: u64| {
        let arguments = params![queue, from, to, expired.token, limit];
        rows::query_all(conn, include_str!("sql/sweep/lost_due.sql"), arguments, |row| {
            Ok(row.get::<_, i64>(0)?)
        })
    };
    seqs.extend(due_between(i64::MIN, now, limit)?);
    let limit = left(seqs.len());
    let mut statement = conn.prepare_cached(include_str!("sql/sweep/lost_followers.sql"))?;
    for seq in statement.query_map(params![queue, expired.token, limit], |row| row.get(0))? {
        seqs.push(seq?);
    }
    // If the clock was set back, rows that were due when they were claimed now lie in the future.
    seqs.extend(due_between(now + 1, i64::MAX, left(seqs.len()))?);
    seqs.sort_unstable();
    Ok(seqs)
}

/// Reads a row, unless it has left the claim.
fn lost_row(conn: &Connection, seq: i64, token: i64) -> Result<Option<LostRow>, Error> {
    let mut statement = conn.prepare_cached(include_str!("sql/sweep/lost_row.sql"))?;
    let mut found = statement.query([seq, token])?;
    let Some(row) = found.next()? else { return Ok(None) };
    Ok(Some(LostRow {
        seq,
        id: rows::id(row, 0)?,
        event_type: rows::optional_text(row, 1)?,
        lost_count: rows::count(row.get(2)?),
        max_retries: row.get::<_, Option<i64>>(3)?.map(rows::count),
    }))
}

fn dead_letter(
    conn: &Connection,
    policy: &QueuePolicy,
    row: &LostRow,
    token: i64,
    now: i64,
) -> Result<(), Error> {
    if failed_blocks(conn, policy, row.seq)? {
        block_key(conn, row.seq, token, MAX_RETRIES_EXCEEDED)?;
    } else if policy.ordering == Ordering::Key {
        release_key(conn, row.seq)?;
    }
    conn.prepare_cached(include_str!("sql/settle/settle_fail.sql"))?.execute(params![
        row.seq,
        token,
        now,
        MAX_RETRIES_EXCEEDED,
        0,
        1
    ])?;
    Ok(())
}

/// A row in an inconsistent state: PROCESSING without a claim, or PUBLISHED or FAILED without `settled_at`.
#[derive(Clone)]
pub(crate) struct Orphan {
    seq: i64,
    /// The row's `claim_token` at the time of the scan. Manual SQL may have stored a value of any type.
    token: Value,
}

/// Scans one page of the queue's unsettled rows. Returns the rows that are in an inconsistent state, and
/// where the next page starts.
pub(crate) fn scan_orphans(
    conn: &Connection,
    policy: &QueuePolicy,
    from: &OrphansFrom,
) -> Result<(Vec<Orphan>, OrphansFrom), Error> {
    let untouched_since = rows::now(conn)?.saturating_sub(rows::milliseconds(policy.lease));
    let OrphansFrom { step, aggregate_type, aggregate_id, seq } = from;
    let (mut parked, mut ready);
    let mut found = if *step == 0 {
        parked = conn.prepare_cached(include_str!("sql/sweep/orphans_parked.sql"))?;
        parked.query(params![
            policy.name,
            untouched_since,
            ORPHAN_SCAN_ROWS,
            aggregate_type,
            aggregate_id,
            seq
        ])?
    } else {
        ready = conn.prepare_cached(include_str!("sql/sweep/orphans_ready.sql"))?;
        ready.query(params![policy.name, untouched_since, ORPHAN_SCAN_ROWS, seq])?
    };
    let (mut orphans, mut read) = (Vec::new(), 0);
    let mut next = OrphansFrom { step: step + 1, ..OrphansFrom::default() };
    while let Some(row) = found.next()? {
        let seq = row.get(0)?;
        if row.get(2)? {
            orphans.push(Orphan { seq, token: row.get(1)? });
        }
        read += 1;
        if read == ORPHAN_SCAN_ROWS {
            next = OrphansFrom { step: *step, aggregate_type: row.get(3)?, aggregate_id: row.get(4)?, seq };
        }
    }
    Ok((orphans, next))
}

/// Repairs the given rows if their state is still inconsistent, and returns how many were set back to
/// PENDING.
pub(crate) fn recover_orphans(
    conn: &Connection,
    policy: &QueuePolicy,
    orphans: &[Orphan],
) -> Result<u64, Error> {
    let now = rows::now(conn)?;
    let untouched_since = now.saturating_sub(rows::milliseconds(policy.lease));
    let mut statement = conn.prepare_cached(include_str!("sql/sweep/orphan_recover.sql"))?;
    let mut recovered = 0;
    for Orphan { seq, token } in orphans {
        conn.prepare_cached(include_str!("sql/sweep/orphan_settle.sql"))?.execute([seq])?;
        recovered += statement.execute(params![seq, token, now, untouched_since])? as u64;
    }
    Ok(recovered)
}

/// Finds the keys whose blocking event no longer exists. If the queue now skips dead letters, also finds the keys that are
/// waiting for a dead letter. Returns the rowids of their blocks.
pub(crate) fn find_headless(conn: &Connection, policy: &QueuePolicy) -> Result<Vec<i64>, Error> {
    let arguments = params![policy.name, !policy.failed_blocks_key()];
    rows::query_all(conn, include_str!("sql/blocks/blocks_headless.sql"), arguments, |row| Ok(row.get(0)?))
}

/// Releases those of the blocks that [`find_headless`] would still find.
pub(crate) fn release_headless(conn: &Connection, policy: &QueuePolicy, blocks: &[i64]) -> Result<(), Error> {
    let blocks = serde_json::json!(blocks).to_string();
    let mut release = conn.prepare_cached(include_str!("sql/blocks/block_release_headless.sql"))?;
    release.execute(params![policy.name, !policy.failed_blocks_key(), blocks])?;
    Ok(())
}
