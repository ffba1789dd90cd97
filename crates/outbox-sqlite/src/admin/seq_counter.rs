//! Advances the `AUTOINCREMENT` counter that assigns `seq`.

use outbox_store::SeqAdvance;
use rusqlite::Connection;

use crate::error::Error;

/// Advances the counter, and returns its old and new values.
pub(crate) fn advance(conn: &Connection, advance: SeqAdvance) -> Result<(i64, i64), Error> {
    let (highest_seq, counter) = conn
        .query_row(include_str!("../sql/support/sequence.sql"), [], |row| Ok((row.get(0)?, row.get(1)?)))?;
    let target = advance.target(counter, highest_seq)?;
    // The row does not exist before the first insert, and `sqlite_sequence` has no key for an upsert.
    conn.execute("DELETE FROM sqlite_sequence WHERE name = 'outbox_tasks'", [])?;
    conn.execute("INSERT INTO sqlite_sequence (name, seq) VALUES ('outbox_tasks', ?1)", [target])?;
    Ok((counter, target))
}
