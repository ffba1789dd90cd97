//! Creates and checks the source's tables.

use outbox_store::SchemaState;
use rusqlite::Connection;

use super::row::query;
use crate::row::Row;
use crate::schema::{READ_VERSIONS, VERSION, absent, check_columns, needs_migration, require_current};
use crate::source::SourceError;

pub(super) const SCRIPT: &str = include_str!("../../sqlite-migrations/0002_source.sql");

/// Fails if the file is a store.
pub(super) fn state(connection: &Connection) -> Result<SchemaState, SourceError> {
    if has_table(connection, "outbox_reader")? {
        return Ok(query(connection, READ_VERSIONS, [], |row| row.schema_state())?
            .pop()
            .unwrap_or(SchemaState::Missing));
    }
    if has_table(connection, "_outbox_migrations")? {
        return Err("the file is a store, which cannot be a source: give it a relay of its own with store.url, or change source.url \
                    so that it does not match"
            .into());
    }
    Ok(SchemaState::Missing)
}

pub(super) fn require_usable(connection: &Connection) -> Result<(), SourceError> {
    if !has_table(connection, "outbox_tasks")? {
        return Err(absent());
    }
    match state(connection)? {
        // The reader inserts a missing row.
        SchemaState::Missing if has_table(connection, "outbox_reader")? => Ok(()),
        state => require_current(&state),
    }
}

/// Returns whether [`migrate`] would change the file. Fails if it could not.
pub(super) fn is_outdated(connection: &Connection) -> Result<bool, SourceError> {
    let state = state(connection)?;
    let columns =
        query(connection, "SELECT name FROM pragma_table_info('outbox_tasks')", [], |row| row.text("name"))?;
    check_columns(&columns, &["available_at"])?;
    needs_migration(&state, !columns.is_empty())
}

pub(crate) fn migrate(connection: &Connection) -> Result<Vec<i64>, SourceError> {
    if !is_outdated(connection)? {
        return Ok(Vec::new());
    }
    connection.execute_batch(SCRIPT)?;
    Ok(vec![VERSION])
}

pub(super) fn has_table(connection: &Connection, name: &str) -> Result<bool, SourceError> {
    Ok(connection.table_exists(Some("main"), name)?)
}
