//! Advances the `AUTOINCREMENT` counter that assigns `seq`.

use outbox_store::SeqAdvance;
use rusqlite::Connection;

use crate::error::Error;

/// Advances the counter, and returns its old and new values.
pub(crate) fn advance(conn: &Connection, advance: SeqAdvance) -> Result<(i64, i64), Error> {
    let (highest_seq, counter) = read(conn)?;
    let target = advance.target(counter, highest_seq)?;
    set(conn, target)?;
    Ok((counter, target))
}

/// Advances the counter to `min_seq`, unless it is already higher.
pub(crate) fn raise(conn: &Connection, min_seq: i64) -> Result<(), Error> {
    let (_, counter) = read(conn)?;
    if counter < min_seq { set(conn, min_seq) } else { Ok(()) }
}

/// Returns the highest existing `seq` and the counter.
fn read(conn: &Connection) -> Result<(i64, i64), Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/support/sequence.sql"))?;
    Ok(statement.query_row([], |row| Ok((row.get(0)?, row.get(1)?)))?)
}

fn set(conn: &Connection, target: i64) -> Result<(), Error> {
    // The row does not exist before the first insert, and `sqlite_sequence` has no key for an upsert.
    conn.execute("DELETE FROM sqlite_sequence WHERE name = 'outbox_tasks'", [])?;
    conn.execute("INSERT INTO sqlite_sequence (name, seq) VALUES ('outbox_tasks', ?1)", [target])?;
    Ok(())
}
