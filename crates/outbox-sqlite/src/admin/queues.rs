//! Lists blocked keys and unregisters unused queues.

use std::time::Duration;

use outbox_store::{BlockedKey, EventState};
use rusqlite::Connection;
use rusqlite::types::ValueRef;

use crate::error::Error;
use crate::rows::{self, query_all};

/// Unregisters a queue unless it has unsettled events or dead letters. Returns whether the queue was
/// unregistered.
pub(crate) fn forget(conn: &Connection, queue: &str) -> Result<bool, Error> {
    Ok(conn.prepare_cached(include_str!("../sql/queue_forget.sql"))?.execute([queue])? > 0)
}

/// Returns up to `limit` blocked keys, starting with those that need operator action.
pub(crate) fn blocked_keys(conn: &Connection, limit: u32) -> Result<Vec<BlockedKey>, Error> {
    let arguments = [i64::from(limit), rows::now(conn)?];
    query_all(conn, include_str!("../sql/blocked_keys.sql"), arguments, |row| {
        let key = (rows::text(row, 1)?, rows::text(row, 2)?);
        let held_for = Duration::from_millis(row.get::<_, i64>(3)?.max(0).cast_unsigned());
        let mut blocked = BlockedKey::new(rows::text(row, 0)?, key, held_for);
        blocked.reason = rows::optional_text(row, 4)?;
        blocked.waiting = row.get(9)?;
        if row.get_ref(5)? != ValueRef::Null {
            let state = EventState::of(&rows::text(row, 7)?, row.get(8)?);
            blocked.head = Some((rows::id(row, 5)?, rows::optional_text(row, 6)?, state));
        }
        Ok(blocked)
    })
}
