//! Checks the version of the database schema.

use outbox_store::SchemaState;

/// Checks that the schema is up to date. If it is not, the error explains what to do.
pub fn require_current(state: &SchemaState) -> Result<(), String> {
    match *state {
        SchemaState::Current { .. } => Ok(()),
        SchemaState::Missing => Err("the database has no outbox tables: run `outbox migrate up`".into()),
        SchemaState::Behind { applied: 0, .. } => Err(String::from(
            "the outbox tables exist but their migration history is empty, as in a schema-only copy: \
             run `outbox migrate up`",
        )),
        SchemaState::Behind { applied, needed } if applied >= needed => Err(format!(
            "a migration before version {applied} is missing, for example because an index build was interrupted: run `outbox migrate up`"
        )),
        SchemaState::Behind { applied, needed } => Err(format!(
            "the database is at migration {applied} and this binary needs {needed}: run `outbox migrate up`, or apply the output of \
             `outbox migrate sql --after {applied}`"
        )),
        SchemaState::Newer { applied, known } => Err(newer(applied, known)),
    }
}

/// Returns the error for a database whose schema is too new for this binary.
pub fn newer(applied: i64, known: i64) -> String {
    format!(
        "the database is at migration {applied}, but this binary supports only up to {known}: use the newer outbox version that migrated the database"
    )
}
