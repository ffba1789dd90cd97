//! Reads and writes the audit log of operator actions.

use std::time::Duration;

use outbox_store::{Action, ActionState, Delivery};
use rusqlite::{Connection, params};
use uuid::Uuid;

use crate::error::Error;
use crate::rows::{self, optional_date, query_all};

/// Records a new action and returns its number.
pub(crate) fn begin(conn: &Connection, actor: &str, operation: &str, filter: &str) -> Result<i64, Error> {
    conn.prepare_cached("INSERT INTO outbox_actions (who, what, filter) VALUES (?1, ?2, ?3)")?
        .execute([actor, operation, filter])?;
    Ok(conn.last_insert_rowid())
}

/// Returns the actions with a number up to `newest`, newest first. If `command` is set, returns only those that it can resume.
pub(crate) fn list(
    conn: &Connection,
    newest: i64,
    command: Option<&str>,
    limit: u32,
) -> Result<Vec<Action>, Error> {
    query_all(
        conn,
        include_str!("../sql/actions/actions.sql"),
        params![newest, command, limit, rows::now(conn)?],
        |row| {
            let (who, what, filter) = (rows::text(row, 2)?, rows::text(row, 3)?, rows::text(row, 4)?);
            let mut action = Action::new(row.get(0)?, rows::date(row.get(1)?), who, what, filter);
            action.events = row.get(5)?;
            action.undone_at = optional_date(row, 6)?;
            action.state = ActionState::of(rows::optional_text(row, 7)?.as_deref());
            action.error = rows::optional_text(row, 8)?;
            (action.total, action.skipped, action.can_resume) = (row.get(9)?, row.get(10)?, row.get(11)?);
            action.interval = row.get::<_, Option<u64>>(12)?.map(Duration::from_micros);
            Ok(action)
        },
    )
}

/// Returns the deliveries that an event had before it was replayed, oldest first.
pub(crate) fn deliveries(conn: &Connection, id: Uuid) -> Result<Vec<Delivery>, Error> {
    query_all(conn, include_str!("../sql/status/event_deliveries.sql"), [id.to_string()], |row| {
        Ok(Delivery::new(rows::date(row.get(0)?), rows::optional_text(row, 1)?))
    })
}

/// Returns the id and the original queue of each event that the action changed.
pub(crate) fn events_of(conn: &Connection, action: i64) -> Result<Vec<(Uuid, String)>, Error> {
    query_all(conn, include_str!("../sql/actions/action_events.sql"), [action], |row| {
        Ok((rows::id(row, 0)?, rows::text(row, 1)?))
    })
}

/// Marks an action as undone. Returns false if it does not exist or was already undone.
pub(crate) fn mark_undone(conn: &Connection, action: i64) -> Result<bool, Error> {
    let now = rows::now(conn)?;
    Ok(conn
        .prepare_cached("UPDATE outbox_actions SET undone_at = ?2 WHERE no = ?1 AND undone_at IS NULL")?
        .execute([action, now])?
        > 0)
}
