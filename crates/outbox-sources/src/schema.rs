//! The version and the columns of a source's tables, on any engine.

use outbox_store::SchemaState;

use crate::source::SourceError;

/// The newest migration that this relay knows.
pub(crate) const VERSION: i64 = 2;

/// A source of version 1 is never migrated, because it must keep its ids.
pub(crate) const NEEDED_VERSION: i64 = 1;

pub(crate) const READ_VERSIONS: &str = "SELECT version, min_version FROM outbox_reader WHERE one = 1";

const NOT_MIGRATED: &str = "the source's tables are missing or incomplete: run `outbox migrate up`";

/// The columns of `outbox_tasks` that all engines have.
const COLUMNS: [&str; 14] = [
    "seq",
    "id",
    "queue",
    "aggregate_type",
    "aggregate_id",
    "event_type",
    "content_type",
    "destination",
    "headers",
    "payload",
    "priority",
    "max_retries",
    "inserted_us",
    "held",
];

/// The error for a database without `outbox_tasks`.
pub(crate) fn absent() -> SourceError {
    SourceError::Absent(NOT_MIGRATED.to_owned())
}

/// The error for a database that may have events, but lacks `outbox_reader` or its row.
pub(crate) fn not_migrated() -> SourceError {
    NOT_MIGRATED.into()
}

pub(crate) fn require_current(state: &SchemaState) -> Result<(), SourceError> {
    match state {
        SchemaState::Current { .. } => Ok(()),
        SchemaState::Missing | SchemaState::Behind { .. } => Err(not_migrated()),
        SchemaState::Newer { applied, known } => Err(format!(
            "the source's tables have version {applied}, which is too new for this program's {known}: use a newer outbox version"
        )
        .into()),
    }
}

/// Returns whether the script has to run. Fails if the tables are too new for it.
pub(crate) fn needs_migration(state: &SchemaState, has_table: bool) -> Result<bool, SourceError> {
    match state {
        SchemaState::Current { .. } => Ok(!has_table),
        SchemaState::Missing | SchemaState::Behind { .. } => Ok(true),
        SchemaState::Newer { .. } => require_current(state).map(|()| false),
    }
}

/// Fails if `outbox_tasks` has some columns, but lacks a common one or one of `engine_columns`.
pub(crate) fn check_columns(found: &[String], engine_columns: &[&str]) -> Result<(), SourceError> {
    let is_missing = |name: &&str| !found.iter().any(|column| column.eq_ignore_ascii_case(name));
    let missing: Vec<_> = COLUMNS.iter().chain(engine_columns).copied().filter(is_missing).collect();
    if found.is_empty() || missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the existing table outbox_tasks lacks the columns {}, or this user may not read them: rename that table if it has \
         another purpose, or see `outbox migrate sql --source`",
        missing.join(", ")
    )
    .into())
}
