//! Creates and checks the source's tables. MySQL cannot roll back DDL, so the script is repeatable.

use outbox_store::SchemaState;

use super::connection::{Connection, ErrorKind, MySqlError, fill};
use super::row::Row;
use crate::source::SourceError;

/// The newest migration that this relay knows, and also the one that it needs.
pub(super) const VERSION: i64 = 1;

pub(super) const SCRIPT: &str = include_str!("../../migrations/0001_source.sql");

const COLUMNS: [&str; 16] = [
    "seq",
    "id",
    "idempotency_key",
    "queue",
    "aggregate_type",
    "aggregate_id",
    "event_type",
    "content_type",
    "destination",
    "headers",
    "payload",
    "delay_seconds",
    "priority",
    "max_retries",
    "inserted_us",
    "held",
];

pub(super) async fn state(connection: &mut Connection) -> Result<SchemaState, SourceError> {
    match connection.query("SELECT version, min_version FROM outbox_reader WHERE one = 1").await {
        Err(error) if error.kind == ErrorKind::MissingTable => Ok(SchemaState::Missing),
        rows => rows?.first().map_or(Ok(SchemaState::Missing), state_of),
    }
}

/// Interprets the row of `outbox_reader`.
pub(super) fn state_of(reader: &Row) -> Result<SchemaState, SourceError> {
    let applied = reader.integer("version")?;
    Ok(match reader.integer("min_version")? {
        needed if needed > VERSION => SchemaState::Newer { applied, known: VERSION },
        _ if applied < VERSION => SchemaState::Behind { applied, needed: VERSION },
        _ => SchemaState::Current { applied },
    })
}

pub(super) fn not_migrated() -> SourceError {
    "the source's tables are missing or incomplete: run `outbox migrate up`".into()
}

pub(super) fn require_current(state: &SchemaState) -> Result<(), SourceError> {
    match state {
        SchemaState::Current { .. } => Ok(()),
        SchemaState::Missing | SchemaState::Behind { .. } => Err(not_migrated()),
        SchemaState::Newer { applied, known } => Err(format!(
            "the source's tables have version {applied}, which is too new for this program's {known}: use a newer outbox version"
        )
        .into()),
    }
}

pub(super) async fn require_usable(connection: &mut Connection) -> Result<(), SourceError> {
    require_current(&state(connection).await?)?;
    check_tables(connection).await.map(drop)
}

/// Fails if an existing table is unsuitable. Returns whether `outbox_tasks` exists.
async fn check_tables(connection: &mut Connection) -> Result<bool, SourceError> {
    let columns = connection.query(include_str!("sql/columns.sql")).await?;
    let columns = columns.iter().map(|row| row.text("name")).collect::<Result<Vec<_>, _>>()?;
    let missing: Vec<_> = COLUMNS
        .into_iter()
        .filter(|name| !columns.iter().any(|column| column.eq_ignore_ascii_case(name)))
        .collect();
    if !columns.is_empty() && !missing.is_empty() {
        return Err(format!(
            "the existing table outbox_tasks lacks the columns {}, or this user may not read them: rename that table if it has \
             another purpose, or see `outbox migrate sql --source`",
            missing.join(", ")
        )
        .into());
    }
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
    match state(connection).await? {
        SchemaState::Current { .. } if has_table => return Ok(Vec::new()),
        newer @ SchemaState::Newer { .. } => require_current(&newer)?,
        _ => {}
    }
    for statement in fill(SCRIPT, &[]).split_terminator(';') {
        connection.execute(statement.trim()).await.map_err(migration_error)?;
    }
    // A server without InnoDB may have substituted another engine.
    check_tables(connection).await?;
    Ok(vec![VERSION])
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
