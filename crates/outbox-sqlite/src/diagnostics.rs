//! Detects database problems for `outbox check`: a reset `seq` counter and missing triggers.

use rusqlite::Connection;

use crate::error::Error;

/// If the `seq` counter is lower than the highest existing `seq`, returns a message that explains how to fix
/// the counter. Sequence numbers must not be reused, because they define the delivery order and consumers may
/// track them.
pub(crate) fn sequence_set_back(conn: &Connection) -> Result<Option<String>, Error> {
    let sql = include_str!("sql/support/sequence.sql");
    let (newest, counter): (i64, i64) = conn.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?)))?;
    Ok((counter < newest).then(|| {
        format!(
            "the counter for outbox_tasks.seq was set back to {counter}, but a row with seq {newest} \
             exists. After that row is deleted, seq values will be reused, and consumers that track seq \
             will skip new events. Run: DELETE FROM sqlite_sequence WHERE name = 'outbox_tasks'; INSERT \
             INTO sqlite_sequence VALUES ('outbox_tasks', {newest}), or a higher number if a higher seq \
             was already delivered"
        )
    }))
}

/// Returns an error message if required triggers are missing, for example after a table rebuild or a schema
/// copy. Without the triggers, changed events could be stuck forever.
pub(crate) fn missing_triggers(conn: &Connection) -> Result<Option<String>, Error> {
    let names: Option<String> = conn
        .prepare_cached(include_str!("sql/support/missing_triggers.sql"))?
        .query_row([], |row| row.get(0))?;
    Ok(names.map(|names| {
        format!(
            "cannot change events, because triggers are missing ({names}): recreate them with the statements \
             printed by `outbox migrate sql`"
        )
    }))
}
