//! Reads the evidence for `outbox why`: outstanding work, blocked keys, postponed events and open claims.

use std::time::Duration;

use outbox_store::stored_error::{INTERRUPTED, NO_HANDLER};
use outbox_store::{
    BlockedKey, EventState, HeldEvent, Hold, OpenClaims, OutstandingRow, OutstandingWork, PostponedEvents,
};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Row, params};

use crate::claim::keys::RawText;
use crate::error::Error;
use crate::rows::{self, query_all};
use crate::stats::queues;

/// The limits on counting the events that wait behind blocked keys: for one key, and for all keys together.
const MAX_WAITING_PER_KEY: u64 = 1000;
const MAX_WAITING: u64 = 100_000;

/// Returns the oldest unfinished work of a queue.
pub(crate) fn outstanding(
    conn: &Connection,
    queue: &str,
    successes: &[(String, Duration)],
) -> Result<OutstandingWork, Error> {
    let successes: Vec<_> = successes.iter().map(|(name, age)| (name, rows::milliseconds(*age))).collect();
    let arguments = params![
        queue,
        OutstandingWork::MAX_ROWS,
        rows::now(conn)?,
        OutstandingWork::MAX_RETRIED_ROWS,
        INTERRUPTED,
        NO_HANDLER,
        OutstandingWork::SEVERAL,
        serde_json::json!(successes).to_string()
    ];
    let rows = query_all(conn, include_str!("../sql/status/outstanding.sql"), arguments, |row| {
        Ok((rows::text(row, 0)?, outstanding_row(row)?))
    })?;
    Ok(OutstandingWork::from_rows(rows))
}

pub(crate) fn backlog_size(conn: &Connection, queue: &str, min_age: Duration) -> Result<u64, Error> {
    let since = rows::now(conn)?.saturating_sub(rows::milliseconds(min_age));
    let arguments = params![queue, OutstandingWork::MAX_BACKLOG_SIZE, since];
    Ok(conn.query_row(include_str!("../sql/status/backlog_size.sql"), arguments, |row| row.get(0))?)
}

pub(super) fn outstanding_row(row: &rusqlite::Row<'_>) -> Result<OutstandingRow, Error> {
    Ok(OutstandingRow {
        age: duration(row, 1)?,
        count: row.get(2)?,
        id: rows::id(row, 3).ok(),
        seq: row.get(4)?,
        key: (rows::text(row, 5)?, rows::text(row, 6)?),
    })
}

/// Returns up to `limit` blocked keys, starting with those that need operator action.
pub(crate) fn blocked_keys(conn: &Connection, limit: u32) -> Result<Vec<BlockedKey>, Error> {
    let arguments = [i64::from(limit), rows::now(conn)?];
    let found = query_all(conn, include_str!("../sql/status/blocked_keys.sql"), arguments, |row| {
        let key = (rows::text(row, 1)?, rows::text(row, 2)?);
        let mut blocked = BlockedKey::new(rows::text(row, 0)?, key, duration(row, 3)?);
        blocked.reason = rows::optional_text(row, 4)?.map(|error| error.lines().take(1).collect());
        if row.get_ref(5)? != ValueRef::Null {
            let state = EventState::of(&rows::text(row, 7)?, row.get(8)?);
            blocked.head = Some((rows::id(row, 5)?, rows::optional_text(row, 6)?, state));
        }
        let raw = |column| rows::bytes(row, column).map(|bytes| RawText(bytes.to_vec()));
        Ok((blocked, [raw(0)?, raw(1)?, raw(2)?], row.get::<_, i64>(9)?))
    })?;
    let cap = (MAX_WAITING / found.len().max(1) as u64).min(MAX_WAITING_PER_KEY);
    let mut count = conn.prepare_cached(include_str!("../sql/status/blocked_key_waiting.sql"))?;
    let mut keys = Vec::with_capacity(found.len());
    for (mut blocked, [queue, kind, id], after) in found {
        blocked.waiting = count.query_row(params![queue, kind, id, after, cap], |row| row.get(0))?;
        blocked.is_capped = blocked.waiting >= cap;
        keys.push(blocked);
    }
    Ok(keys)
}

/// Returns the events that wait for another attempt, grouped by queue, error and destination.
pub(crate) fn postponed(conn: &Connection, window: u32) -> Result<Vec<PostponedEvents>, Error> {
    let (now, mut groups) = (rows::now(conn)?, Vec::new());
    for queue in queues(conn)? {
        let sql = include_str!("../sql/status/postponed.sql");
        groups.extend(query_all(conn, sql, params![queue, window, now], |row| {
            let mut group = PostponedEvents {
                queue: String::from_utf8_lossy(&queue.0).into_owned(),
                is_snoozed: row.get(0)?,
                error: rows::text(row, 1)?,
                destination: rows::optional_text(row, 2)?,
                events: row.get(3)?,
                attempts: rows::count(row.get(4)?),
                waited: duration(row, 5)?,
                due_in: duration(row, 6)?,
                is_capped: row.get(7)?,
                example: rows::id(row, 9).ok(),
                ..PostponedEvents::default()
            };
            group.types.insert(rows::optional_text(row, 8)?, group.events);
            Ok(group)
        })?);
    }
    Ok(PostponedEvents::combine_types(groups))
}

/// Returns the open claims, grouped by queue and relay.
pub(crate) fn open_claims(conn: &Connection, overdue: Duration) -> Result<Vec<OpenClaims>, Error> {
    let arguments = [rows::milliseconds(overdue), rows::now(conn)?];
    query_all(conn, include_str!("../sql/status/open_claims.sql"), arguments, |row| {
        Ok(OpenClaims {
            queue: rows::text(row, 0)?,
            relay: rows::text(row, 1)?,
            events: row.get(2)?,
            overdue: row.get(3)?,
            expires_in: duration(row, 4)?,
        })
    })
}

pub(crate) fn holds(conn: &Connection) -> Result<Vec<Hold>, Error> {
    query_all(conn, include_str!("../sql/actions/holds.sql"), [rows::now(conn)?], |row| {
        Ok(Hold { queue: rows::text(row, 0)?, action: row.get("no")?, is_running: row.get("is_running")? })
    })
}

pub(crate) fn held_events(conn: &Connection, queue: &str, window: u32) -> Result<Vec<HeldEvent>, Error> {
    query_all(conn, include_str!("../sql/status/held_events.sql"), params![queue, window], |row| {
        let (key, has_blocks): (_, bool) =
            ((rows::text(row, 1)?, rows::text(row, 2)?), row.get("has_blocks")?);
        Ok(HeldEvent { id: rows::id(row, 0)?, ordering_key: has_blocks.then_some(key) })
    })
}

/// Reads a number of milliseconds. A negative number becomes zero. It is read as a float, because SQLite
/// returns one if a subtraction overflows.
fn duration(row: &Row<'_>, column: usize) -> Result<Duration, Error> {
    Ok(Duration::try_from_secs_f64(row.get::<_, f64>(column)? / 1000.0).unwrap_or_default())
}
