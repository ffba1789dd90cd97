//! Stores and enforces the limits of queues. Each function runs inside the caller's transaction.

use std::time::Duration;

use outbox_store::limits::{LimitChange, LimitOverride, LimitedQueue, QueueLimits, TokenBucket};
use rusqlite::{Connection, Row, params};

use crate::error::Error;
use crate::rows;

/// What a queue's limits allow a claim to take.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Admission {
    /// At most this many rows, and at least one.
    Rows(u64),
    /// Nothing. See [`outbox_store::ClaimOutcome::limit_wait`] for the duration.
    Wait(Duration),
}

/// Returns the limits in force for one queue, or for all queues.
pub(crate) fn list(conn: &Connection, queue: Option<&str>) -> Result<Vec<LimitedQueue>, Error> {
    rows::query_all(conn, include_str!("sql/limits/limits.sql"), params![queue, rows::now(conn)?], |row| {
        Ok(LimitedQueue::new(rows::text(row, 0)?, read_limits(row, "")?, row.get(5)?))
    })
}

/// Works like [`list`], and also reads the overrides, which claims do not need.
pub(crate) fn with_overrides(conn: &Connection, queue: Option<&str>) -> Result<Vec<LimitedQueue>, Error> {
    let mut queues = list(conn, queue)?;
    for limited in &mut queues {
        let sql = include_str!("sql/limits/override.sql");
        limited.overridden = rows::query_all(conn, sql, [&limited.queue], read_override)?.pop();
    }
    Ok(queues)
}

fn read_override(row: &Row<'_>) -> Result<LimitOverride, Error> {
    Ok(LimitOverride {
        limits: read_limits(row, "override_")?,
        configured: read_limits(row, "configured_")?,
        who: row.get("override_by")?,
        at: rows::date(row.get("override_at")?),
    })
}

/// Reads the four columns whose names start with `prefix`.
fn read_limits(row: &Row<'_>, prefix: &str) -> Result<QueueLimits, Error> {
    let get = |name: &str| row.get(format!("{prefix}{name}").as_str());
    Ok(QueueLimits::from_row([
        get("max_in_flight")?,
        get("rate_count")?,
        get("rate_seconds")?,
        get("rate_burst")?,
    ]))
}

/// Replaces the override of a registered queue. Returns `false` if the queue does not have the expected limits.
pub(crate) fn set_override(conn: &Connection, change: &LimitChange) -> Result<bool, Error> {
    let LimitChange { queue, limits, expected, who, .. } = change;
    let stored = with_overrides(conn, Some(queue))?.pop().unwrap_or_default();
    if [stored.limits, stored.configured()] != *expected {
        return Ok(false);
    }
    if *limits == QueueLimits::default() {
        conn.execute(include_str!("sql/limits/override_remove.sql"), [queue])?;
        set(conn, queue, stored.configured())?;
        return Ok(true);
    }
    if stored.overridden.is_none() {
        conn.execute("INSERT OR IGNORE INTO outbox_limits (queue) VALUES (?1)", [queue])?;
    }
    let [max_in_flight, count, seconds, _] = limits.to_row();
    let (now, old) = (rows::now(conn)?, stored.configured().to_row());
    let arguments = params![queue, max_in_flight, count, seconds, who, now, old[0], old[1], old[2], old[3]];
    Ok(conn.execute(include_str!("sql/limits/override_set.sql"), arguments)? > 0)
}

/// Replaces the configured limits of a registered queue, and returns whether they changed.
pub(crate) fn set(conn: &Connection, queue: &str, limits: QueueLimits) -> Result<bool, Error> {
    if with_overrides(conn, Some(queue))?.pop().unwrap_or_default().configured() == limits {
        return Ok(false);
    }
    // Under an override, triggers redirect these statements to the configured limits.
    let is_limited = limits != QueueLimits::default();
    conn.execute("UPDATE outbox_queues SET limited = ?2 WHERE queue = ?1", params![queue, is_limited])?;
    conn.execute("DELETE FROM outbox_limits WHERE queue = ?1", [queue])?;
    if is_limited {
        let [max_in_flight, count, seconds, burst] = limits.to_row();
        conn.execute(
            include_str!("sql/limits/limits_insert.sql"),
            params![queue, max_in_flight, count, seconds, burst],
        )?;
    }
    Ok(true)
}

/// Decides how many of the `wanted` rows a claim may take. The caller reports what it took to [`spend_tokens`].
pub(crate) fn admit(conn: &Connection, queue: &str, wanted: u64) -> Result<Admission, Error> {
    let Some(LimitedQueue { limits, bucket_full_in, .. }) = list(conn, Some(queue))?.pop() else {
        return Ok(Admission::Rows(wanted));
    };
    let mut admitted = wanted;
    if let Some(max) = limits.max_in_flight {
        let in_flight = conn
            .prepare_cached("SELECT coalesce(sum(task_count), 0) FROM outbox_claims WHERE queue = ?1")?
            .query_row([queue], |row| row.get(0))?;
        admitted = admitted.min(u64::from(max).saturating_sub(in_flight));
        if admitted == 0 {
            return Ok(Admission::Wait(Duration::ZERO));
        }
    }
    if let Some(limit) = limits.rate_limit {
        let bucket = TokenBucket::new(limit, limits.rate_burst);
        // Even an empty bucket fills within this time. A longer time comes from a clock that was ahead.
        let max_full_in = Duration::from_secs_f64(bucket.capacity / bucket.rate);
        if bucket_full_in > max_full_in {
            let full_at = rows::now(conn)? as f64 + max_full_in.as_secs_f64() * 1000.0;
            conn.execute(include_str!("sql/limits/limits_cap_bucket.sql"), params![queue, full_at])?;
        }
        let tokens = bucket.tokens(bucket_full_in.min(max_full_in));
        let needed = bucket.min_claim.min(admitted as f64);
        if tokens < needed {
            // The clock has a resolution of one millisecond.
            let milliseconds = ((needed - tokens) / bucket.rate * 1000.0).ceil();
            return Ok(Admission::Wait(Duration::from_millis(milliseconds as u64)));
        }
        admitted = admitted.min(tokens as u64);
    }
    Ok(Admission::Rows(admitted))
}

/// Takes `tokens` from the queue's token bucket, or returns them if negative.
pub(crate) fn spend_tokens(conn: &Connection, queue: &str, tokens: i64) -> Result<(), Error> {
    let mut spend = conn.prepare_cached(include_str!("sql/limits/limits_spend.sql"))?;
    spend.execute(params![queue, tokens, rows::now(conn)?])?;
    Ok(())
}
