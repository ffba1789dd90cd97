//! Finds out whether a claim could have any effect, without the write lock and without reading a backlog.
//!
//! The result must be [`Activity::Empty`], [`Activity::InFlight`] or [`Activity::Paused`] only if
//! `claim::select` would change nothing and return no rows.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use outbox_store::{Claimed, Ordering, QueuePolicy};
use rusqlite::{Connection, OptionalExtension, Row, params};

use crate::error::Error;
use crate::rows;

/// The policies with which a claimer claims.
pub(crate) struct WatchedQueue {
    pub(crate) policy: Arc<QueuePolicy>,
    /// The stored text of the job policy, or `None` for a claimer of events.
    pub(crate) job_policy: Option<Arc<str>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Activity {
    Paused,
    /// The queue has no rows, except future rows, running jobs and the parked rows of blocked keys.
    Empty,
    /// The queue would be empty without its events in flight.
    InFlight,
    /// Ready or due rows are waiting, and a claim has nothing else to do.
    Waiting,
    /// Only a claim can tell, for example because a key was unblocked, a policy differs or the read failed.
    #[default]
    Unknown,
}

/// What a claim would find in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outlook {
    pub(crate) activity: Activity,
    /// The seq of the newest waiting row.
    pub(crate) waiting_seq: Option<i64>,
    /// The database time at which the outlook can change without a commit.
    pub(crate) expires_at: Option<i64>,
    /// The events that all relays have claimed. This also makes the outlook differ after a settle.
    pub(crate) events_in_flight: u64,
}

impl Outlook {
    /// Returns the result of a claim, unless the claim has to run.
    pub(crate) fn claim_result(self) -> Option<Claimed> {
        match self.activity {
            Activity::Paused => Some(Claimed::Paused),
            Activity::Empty => Some(Claimed::Empty { next_due: self.expires_at.map(time_until) }),
            Activity::InFlight => Some(Claimed::Held),
            Activity::Waiting | Activity::Unknown => None,
        }
    }

    pub(crate) fn may_have_work(self) -> bool {
        matches!(self.activity, Activity::Waiting | Activity::Unknown)
    }
}

/// Returns how long the system clock, which SQLite also uses, takes to reach a database time.
pub(crate) fn time_until(time: i64) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Duration::from_millis(time.max(0).cast_unsigned()).saturating_sub(now)
}

/// Reads the outlook at the database time `now`. The caller must have opened a transaction.
pub(crate) fn read(conn: &Connection, queue: &WatchedQueue, now: i64) -> Result<Outlook, Error> {
    let (name, is_ordered) = (&queue.policy.name, queue.policy.ordering == Ordering::Key);
    let mut statement = conn.prepare_cached(include_str!("../sql/watch/outlook.sql"))?;
    let mut found = statement.query(params![name, now, is_ordered, queue.job_policy.as_deref()])?;
    let mut outlook = Outlook::default();
    let Some(row) = found.next()? else { return Ok(outlook) };
    let (has_policy, has_ordering): (bool, bool) = (row.get(0)?, row.get(1)?);
    let held_until: Option<i64> = row.get(3)?;
    let is_paused = row.get::<_, bool>(2)? || held_until.is_some();
    // Claims turn ordering on in a paused queue, but not off.
    let changes_ordering = !has_ordering && (is_ordered || !is_paused);
    if !has_policy || changes_ordering {
        return Ok(outlook);
    }
    if is_paused {
        return Ok(Outlook { activity: Activity::Paused, expires_at: held_until, ..outlook });
    }

    let (mut needs_claim, has_ready): (bool, bool) = (row.get(4)?, row.get(5)?);
    let first_due_at: Option<i64> = row.get(6)?;
    let has_due = first_due_at.is_some_and(|at| at <= now);
    let has_rows = has_ready || has_due;
    outlook.expires_at = if has_due { next_due_at(conn, name, now)? } else { first_due_at };
    if has_rows || needs_claim || !is_ordered {
        outlook.events_in_flight = conn
            .prepare_cached(include_str!("../sql/claim/ordered/rows_in_claims.sql"))?
            .query_row([name], |row| row.get(0))?;
    }
    // A job queue has events in flight only just after it was an event queue.
    needs_claim |= queue.job_policy.is_some() && outlook.events_in_flight > 0;
    if has_rows {
        let mut newest = conn.prepare_cached(include_str!("../sql/watch/newest_rows.sql"))?;
        let mut found = newest.query(params![name, now, outlook.events_in_flight + 1])?;
        let mut in_flight = 0;
        while outlook.waiting_seq.is_none()
            && let Some(row) = found.next()?
        {
            match rows::bytes(row, 1)? {
                b"PENDING" => outlook.waiting_seq = Some(row.get(0)?),
                b"PROCESSING" if in_flight < outlook.events_in_flight => in_flight += 1,
                // Orphans and expired jobs may hide a waiting row.
                _ => needs_claim = true,
            }
        }
    }
    outlook.activity = match outlook.waiting_seq {
        _ if needs_claim => Activity::Unknown,
        Some(_) => Activity::Waiting,
        None if outlook.events_in_flight > 0 => Activity::InFlight,
        None => Activity::Empty,
    };
    Ok(outlook)
}

/// Returns the first time after `now` at which a row is due.
pub(crate) fn next_due_at(conn: &Connection, queue: &str, now: i64) -> Result<Option<i64>, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/claim/next_due.sql"))?;
    Ok(statement.query_row(params![queue, now], |row| row.get(0)).optional()?)
}

/// Returns the seqs of the first `limit` waiting rows, with ready rows before due rows.
pub(crate) fn waiting_seqs(conn: &Connection, queue: &str, limit: usize) -> Result<Vec<i64>, Error> {
    let seq = |row: &Row<'_>| Ok(row.get::<_, i64>(0)?);
    let ready = include_str!("../sql/claim/unordered/unordered_ready.sql");
    let due = include_str!("../sql/claim/unordered/unordered_due.sql");
    let mut seqs = rows::query_all(conn, ready, (queue, limit), seq)?;
    seqs.extend(rows::query_all(conn, due, (queue, limit - seqs.len(), rows::now(conn)?), seq)?);
    Ok(seqs)
}
