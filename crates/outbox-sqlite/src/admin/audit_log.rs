//! Reads and writes the audit log of operator actions.

use outbox_store::Action;
use rusqlite::Connection;
use uuid::Uuid;

use crate::error::Error;
use crate::rows::{self, optional_date, query_all};

/// Records a new action and returns its number.
pub(crate) fn begin(conn: &Connection, actor: &str, operation: &str, filter: &str) -> Result<i64, Error> {
    conn.prepare_cached(include_str!("../sql/action_begin.sql"))?.execute([actor, operation, filter])?;
    Ok(conn.last_insert_rowid())
}

/// Returns the latest actions, newest first.
pub(crate) fn list(conn: &Connection, limit: u32) -> Result<Vec<Action>, Error> {
    query_all(conn, include_str!("../sql/actions.sql"), [limit], |row| {
        let (who, what, filter) = (rows::text(row, 2)?, rows::text(row, 3)?, rows::text(row, 4)?);
        let mut action = Action::new(row.get(0)?, rows::date(row.get(1)?), who, what, filter);
        action.events = row.get(5)?;
        action.undone_at = optional_date(row, 6)?;
        Ok(action)
    })
}

/// Returns the id and the original queue of each event that the action changed.
pub(crate) fn events_of(conn: &Connection, action: i64) -> Result<Vec<(Uuid, String)>, Error> {
    query_all(conn, include_str!("../sql/action_events.sql"), [action], |row| {
        Ok((rows::id(row, 0)?, rows::text(row, 1)?))
    })
}

/// Marks an action as undone. Returns false if it does not exist or was already undone.
pub(crate) fn mark_undone(conn: &Connection, action: i64) -> Result<bool, Error> {
    let now = rows::now(conn)?;
    Ok(conn.prepare_cached(include_str!("../sql/action_undone.sql"))?.execute([action, now])? > 0)
}
