//! Records the forms of the web console that have been sent.

use rusqlite::Connection;
use uuid::Uuid;

use crate::error::Error;
use crate::rows::{self, query_all};

pub(crate) fn claim(conn: &Connection, id: Uuid) -> Result<bool, Error> {
    Ok(conn.execute("INSERT OR IGNORE INTO outbox_forms (id) VALUES (?1)", [id.to_string()])? > 0)
}

pub(crate) fn finish(conn: &Connection, id: Uuid, result: Option<&str>) -> Result<(), Error> {
    match result {
        Some(result) => {
            conn.execute("UPDATE outbox_forms SET result = ?2 WHERE id = ?1", [&id.to_string(), result])?
        }
        None => conn.execute("DELETE FROM outbox_forms WHERE id = ?1", [id.to_string()])?,
    };
    Ok(())
}

pub(crate) fn result(conn: &Connection, id: Uuid) -> Result<Option<String>, Error> {
    let sql = "SELECT result FROM outbox_forms WHERE id = ?1";
    Ok(query_all(conn, sql, [id.to_string()], |row| rows::optional_text(row, 0))?.pop().flatten())
}
