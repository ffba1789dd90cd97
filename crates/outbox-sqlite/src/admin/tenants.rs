//! Lists and removes the tenants of a source.

use rusqlite::{Connection, params};
use uuid::Uuid;

use crate::error::Error;
use crate::rows::{self, query_all};

pub(crate) fn list(conn: &Connection) -> Result<Vec<String>, Error> {
    query_all(conn, "SELECT name FROM outbox_sources WHERE name <> '' ORDER BY name", [], |row| {
        rows::text(row, 0)
    })
}

pub(crate) fn of_delivery(conn: &Connection, id: Uuid) -> Result<Option<String>, Error> {
    let sql = include_str!("../sql/sources/delivery_tenant.sql");
    Ok(query_all(conn, sql, [id.to_string()], |row| rows::optional_text(row, 0))?.pop().flatten())
}

/// Deletes a tenant's row and its records, if the row still has `token`.
pub(crate) fn forget(conn: &Connection, name: &str, token: i64) -> Result<bool, Error> {
    if conn.execute("DELETE FROM outbox_sources WHERE name = ?1 AND token = ?2", params![name, token])? == 0 {
        return Ok(false);
    }
    conn.execute("DELETE FROM outbox_source_rows WHERE source = ?1", [name])?;
    Ok(true)
}
