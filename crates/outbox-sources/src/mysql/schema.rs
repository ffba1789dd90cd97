//! Creates and checks the source's tables. MySQL cannot roll back DDL, so the script is repeatable.

use outbox_store::SchemaState;

use super::connection::{Connection, ErrorKind, MySqlError, absent_if_missing, fill};
use crate::row::Row;
use crate::schema::{READ_VERSIONS, VERSION, check_columns, needs_migration, not_migrated, require_current};
use crate::source::SourceError;

pub(super) const SCRIPT: &str = include_str!("../../migrations/0002_source.sql");

pub(super) async fn state(connection: &mut Connection) -> Result<SchemaState, SourceError> {
    match connection.query(READ_VERSIONS).await {
        Err(error) if error.kind == ErrorKind::MissingTable => Ok(SchemaState::Missing),
        rows => rows?.first().map_or(Ok(SchemaState::Missing), Row::schema_state),
    }
}

pub(super) async fn require_usable(connection: &mut Connection) -> Result<(), SourceError> {
    // The catalogue would also omit a table that this user may not read.
    connection.query("SELECT 1 FROM outbox_tasks LIMIT 0").await.map_err(absent_if_missing)?;
    match connection.query(READ_VERSIONS).await {
        Err(error) if error.kind == ErrorKind::MissingTable => return Err(not_migrated()),
        // The reader inserts a missing row.
        rows => rows?.iter().try_for_each(|row| require_current(&row.schema_state()?))?,
    }
    check_tables(connection).await.map(drop)
}

/// Fails if an existing table is unsuitable. Returns whether `outbox_tasks` exists.
async fn check_tables(connection: &mut Connection) -> Result<bool, SourceError> {
    let columns = connection.query(include_str!("sql/columns.sql")).await?;
    let columns = columns.iter().map(|row| row.text("name")).collect::<Result<Vec<_>, _>>()?;
    check_columns(&columns, &["idempotency_key", "delay_seconds"])?;
    for table in connection.query(include_str!("sql/engines.sql")).await? {
        let (name, engine) = (table.text("name")?, table.text("engine")?);
        if engine != "InnoDB" {
            return Err(format!(
                "{name} is not an InnoDB table, so a rollback may not remove an event: run ALTER TABLE {name} ENGINE = InnoDB"
            )
            .into());
        }
    }
    Ok(!columns.is_empty())
}

pub(super) async fn migrate(connection: &mut Connection) -> Result<Vec<i64>, SourceError> {
    let has_table = check_tables(connection).await?;
    if !needs_migration(&state(connection).await?, has_table)? {
        return Ok(Vec::new());
    }
    for statement in fill(SCRIPT, &[]).split_terminator(';') {
        connection.execute(statement.trim()).await.map_err(migration_error)?;
    }
    // A server without InnoDB may have substituted another engine.
    check_tables(connection).await?;
    Ok(vec![VERSION])
}

/// Converts the error of `insert_reader.sql`.
pub(super) fn insert_error(error: MySqlError) -> SourceError {
    if error.kind != ErrorKind::MissingPrivilege {
        return error.into();
    }
    "outbox_reader has lost its row, as it does in a dump of the schema: run `outbox migrate up`, or let the relay insert the row \
     with GRANT INSERT ON outbox_reader"
        .into()
}

fn migration_error(error: MySqlError) -> SourceError {
    if error.kind != ErrorKind::MissingPrivilege {
        return error.into();
    }
    format!(
        "{}; ask an administrator to run the script that `outbox migrate sql --source` prints",
        error.message
    )
    .into()
}
