//! Stores the selection, progress and state of bulk actions.

use outbox_store::{ACTION_LEASE, ActionLease, ActionState, ActionUpdate, Change, NewAction};
use rusqlite::{Connection, OptionalExtension, params};
use uuid::Uuid;

use super::change::change_events;
use crate::error::Error;
use crate::rows::{self, query_all};

/// Records a running action and returns its number.
pub(crate) fn open(conn: &Connection, action: &NewAction, runner: i64) -> Result<i64, Error> {
    let NewAction { who, what, filter, command, total, skipped, interval, .. } = action;
    let interval_us = interval.map(|interval| i64::try_from(interval.as_micros()).unwrap_or(i64::MAX));
    let lease_until = rows::after(rows::now(conn)?, ACTION_LEASE);
    let arguments = params![who, what, filter, command, total, skipped, interval_us, runner, lease_until];
    conn.prepare_cached(include_str!("../sql/actions/action_open.sql"))?.execute(arguments)?;
    Ok(conn.last_insert_rowid())
}

/// Makes a move hold `queues`, and renews its lease. Returns false if the lease is not valid.
pub(crate) fn hold_queues(conn: &Connection, lease: ActionLease, queues: &[String]) -> Result<bool, Error> {
    let arguments = params![lease.no, lease.runner, serde_json::json!(queues).to_string()];
    conn.execute(include_str!("../sql/actions/action_hold_queues.sql"), arguments)?;
    update(conn, lease, &ActionUpdate::Renew)
}

/// Corrects an action's counts. Returns false if the lease is not valid.
pub(crate) fn set_total(
    conn: &Connection,
    lease: ActionLease,
    total: u64,
    skipped: u64,
) -> Result<bool, Error> {
    let arguments = params![lease.no, lease.runner, total, skipped];
    Ok(conn.execute(include_str!("../sql/actions/action_set_total.sql"), arguments)? > 0)
}

/// Appends events to the selection. Returns false if the lease is not valid.
pub(crate) fn add_events(
    conn: &Connection,
    lease: ActionLease,
    ids: &[Uuid],
    change: &Change,
) -> Result<bool, Error> {
    let json = serde_json::json!(ids).to_string();
    let first: Option<i64> = conn
        .prepare_cached(include_str!("../sql/actions/action_grow.sql"))?
        .query_row(params![lease.no, lease.runner, ids.len(), json], |row| row.get(0))
        .optional()?;
    let Some(first) = first else { return Ok(false) };
    conn.prepare_cached(include_str!("../sql/actions/action_select.sql"))?.execute(params![
        lease.no,
        first,
        json,
        change.name(),
        change.to()
    ])?;
    update(conn, lease, &ActionUpdate::Renew)
}

/// Changes the next events that have the same change. Returns how many were processed and how many were changed, or
/// `None` if the lease is not valid or nothing is left.
pub(crate) fn apply_next(
    conn: &Connection,
    lease: ActionLease,
    limit: u32,
) -> Result<Option<(u64, u64)>, Error> {
    let next = query_all(
        conn,
        include_str!("../sql/actions/action_next.sql"),
        [lease.no, lease.runner, limit.into(), rows::now(conn)?],
        |row| {
            let name = rows::text(row, 1)?;
            let change = Change::named(&name, rows::optional_text(row, 2)?.as_deref())
                .ok_or_else(|| Error::unfit(format!("action {} has the unknown kind {name:?}", lease.no)))?;
            Ok((rows::id(row, 0)?, change))
        },
    )?;
    let Some((_, change)) = next.first() else { return Ok(None) };
    let ids: Vec<Uuid> = next.iter().take_while(|(_, other)| other == change).map(|(id, _)| *id).collect();
    let changed = change_events(conn, change, &ids, Some(lease.no))?;
    conn.prepare_cached("UPDATE outbox_actions SET processed = processed + ?2 WHERE no = ?1")?
        .execute(params![lease.no, ids.len()])?;
    conn.prepare_cached(include_str!("../sql/actions/action_unselect.sql"))?.execute([lease.no])?;
    if change.to().is_some() {
        // A move's hold changes with its first and its last batch.
        update_holds(conn, lease.no)?;
    }
    Ok(Some((ids.len() as u64, changed)))
}

/// Adds to an action's counts. Returns false if the lease is not valid.
pub(crate) fn add_progress(
    conn: &Connection,
    lease: ActionLease,
    processed: u64,
    changed: u64,
) -> Result<bool, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/actions/action_add_progress.sql"))?;
    Ok(statement.query_row(params![lease.no, lease.runner, processed, changed], |row| row.get(0))?)
}

/// Changes the state of an unfinished action, and the hold on its queues. Returns whether the update applied. If it
/// ends the action, the caller deletes the selection, which may be too large for one transaction.
pub(crate) fn update(conn: &Connection, lease: ActionLease, update: &ActionUpdate) -> Result<bool, Error> {
    let (now, state) = (rows::now(conn)?, update.state());
    let is_updated =
        conn.prepare_cached(include_str!("../sql/actions/action_set_state.sql"))?.execute(params![
            lease.no,
            update.needs_lease().then_some(lease.runner),
            update.keeps_selection().then_some(lease.runner),
            state.name(),
            update.error(),
            if state == ActionState::Running { rows::after(now, ACTION_LEASE) } else { now },
            now,
        ])? > 0;
    if is_updated {
        update_holds(conn, lease.no)?;
    }
    Ok(is_updated)
}

fn update_holds(conn: &Connection, action: i64) -> Result<(), Error> {
    conn.prepare_cached(include_str!("../sql/actions/holds_update.sql"))?.execute([action])?;
    Ok(())
}

/// Returns the events that an action has yet to change, each with its target queue.
pub(crate) fn remaining(conn: &Connection, no: i64) -> Result<Vec<(Uuid, Option<String>)>, Error> {
    query_all(
        conn,
        "SELECT id, target FROM outbox_action_selection WHERE action = ?1 ORDER BY ordinal",
        [no],
        |row| Ok((rows::id(row, 0)?, rows::optional_text(row, 1)?)),
    )
}
