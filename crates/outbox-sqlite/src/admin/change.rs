//! Applies operator changes to events, such as retry, cancel and move.
//!
//! Each statement sets only the columns that describe the change, as a manual `UPDATE` would. The trigger
//! `outbox_changed` then updates the other columns and the key's entry in `outbox_blocked_keys`.

use outbox_store::{CANCELLED, Change, DISCARDED, EventState};
use rusqlite::{Connection, ToSql, params};
use uuid::Uuid;

use super::audit_log;
use crate::diagnostics::missing_triggers;
use crate::error::Error;
use crate::rows;

/// The columns of a row that decide whether a change applies to it.
struct Target {
    seq: i64,
    queue: String,
    state: EventState,
    is_cancelled: bool,
    is_in_backoff: bool,
    is_running_job: bool,
    is_parked: bool,
}

/// Applies `change` to the given events and returns how many were changed. Skips events whose state does not
/// allow the change.
pub(crate) fn change_events(
    conn: &Connection,
    change: &Change,
    ids: &[Uuid],
    action: Option<i64>,
) -> Result<u64, Error> {
    if let Some(problem) = missing_triggers(conn)? {
        return Err(Error::unfit(problem));
    }
    let now = rows::now(conn)?;
    let mut register = conn.prepare_cached(include_str!("../sql/claim/queue_register.sql"))?;
    if let Some(to) = change.to() {
        register.execute([to])?;
    }
    let (mut changed, replay_id) = (0, action.unwrap_or(now));
    for id in ids {
        let Some(Target { seq, queue, state, is_cancelled, is_in_backoff, is_running_job, is_parked }) =
            target(conn, id, now)?
        else {
            continue;
        };
        let cancels = change.is_cancel() && state == EventState::Waiting
            || *change == Change::CancelRunning && is_running_job;
        let last_delivery = if cancels { audit_log::deliveries(conn, *id)?.pop() } else { None };
        let (delivered_at, receipt) =
            last_delivery.map(|last| (rows::timestamp(last.at), last.receipt)).unzip();
        let (sql, arguments): (&str, &[&dyn ToSql]) = match (change, state) {
            (Change::Retry, EventState::Failed) => {
                ("UPDATE outbox_tasks SET status = 'PENDING' WHERE seq = ?1", params![seq])
            }
            (Change::RetryNow, EventState::Waiting) if is_in_backoff => {
                conn.prepare_cached(include_str!("../sql/routing/endpoint_end_pause.sql"))?
                    .execute([seq, now])?;
                (
                    "UPDATE outbox_tasks SET available_at = ?2, updated_at = ?2 WHERE seq = ?1",
                    params![seq, now],
                )
            }
            (Change::Release, EventState::Waiting) if is_parked => {
                conn.prepare_cached(include_str!("../sql/actions/change_release_key.sql"))?.execute([seq])?;
                (include_str!("../sql/actions/change_release.sql"), params![seq, now])
            }
            (Change::Replay, EventState::Delivered) => {
                (include_str!("../sql/actions/change_replay.sql"), params![seq, replay_id])
            }
            (Change::Discard, EventState::Failed) => {
                (include_str!("../sql/actions/change_cancel_or_discard.sql"), params![seq, now, DISCARDED])
            }
            _ if cancels && delivered_at.is_some() => {
                (include_str!("../sql/actions/change_cancel_replay.sql"), params![seq, delivered_at, receipt])
            }
            _ if cancels => {
                (include_str!("../sql/actions/change_cancel_or_discard.sql"), params![seq, now, CANCELLED])
            }
            (Change::Restore, EventState::Discarded) if is_cancelled => {
                (include_str!("../sql/actions/change_restore_cancelled.sql"), params![seq])
            }
            (Change::Restore, EventState::Discarded) => {
                (include_str!("../sql/actions/change_restore_discarded.sql"), params![seq, now])
            }
            (Change::Copy, EventState::Delivered) => {
                (include_str!("../sql/actions/change_copy.sql"), params![seq])
            }
            (Change::Move { to }, EventState::Waiting | EventState::Failed) if *to != queue => {
                ("UPDATE outbox_tasks SET queue = ?3, updated_at = ?2 WHERE seq = ?1", params![seq, now, *to])
            }
            _ => continue,
        };
        if let Some(action) = action {
            conn.prepare_cached(include_str!("../sql/actions/action_add_event.sql"))?.execute(params![
                action,
                seq,
                *change == Change::Replay
            ])?;
        }
        // Register the queue, so that searches can find its cancelled and discarded events.
        if cancels || *change == Change::Discard {
            register.execute([&queue])?;
        }
        conn.prepare_cached(sql)?.execute(arguments)?;
        changed += 1;
    }
    if let Some(action) = action {
        conn.prepare_cached("UPDATE outbox_actions SET events = events + ?2 WHERE no = ?1")?
            .execute(params![action, changed])?;
    }
    Ok(changed)
}

/// Deletes those of the events that are delivered, discarded or cancelled, and returns their number.
pub(crate) fn delete_finished(conn: &Connection, ids: &[Uuid]) -> Result<u64, Error> {
    let mut delete = conn.prepare_cached(
        "DELETE FROM outbox_tasks WHERE id = ?1 AND status IN ('PUBLISHED', 'FAILED') AND failed_at IS NULL",
    )?;
    ids.iter().map(|id| Ok(delete.execute([id.to_string()])? as u64)).sum()
}

fn target(conn: &Connection, id: &Uuid, now: i64) -> Result<Option<Target>, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/actions/change_row.sql"))?;
    let mut found = statement.query(params![id.to_string(), now])?;
    let Some(row) = found.next()? else { return Ok(None) };
    Ok(Some(Target {
        seq: row.get(0)?,
        queue: rows::text(row, 1)?,
        state: EventState::of(&rows::text(row, 2)?, row.get(3)?),
        is_cancelled: rows::optional_text(row, 4)?.as_deref() == Some(CANCELLED),
        is_in_backoff: row.get(5)?,
        is_running_job: row.get(6)?,
        is_parked: row.get("is_parked")?,
    }))
}
