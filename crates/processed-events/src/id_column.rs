//! Adds a suggested fix to the error that PostgreSQL returns when the table's `event_id` column is not of
//! type `text`.

use std::error::Error;

use crate::ProcessedError;
use crate::table::Table;

const DATATYPE_MISMATCH: &str = "42804";

#[derive(Debug, thiserror::Error)]
#[error("{message}; event ids are stored as text, so convert the column: {fix}")]
struct WrongIdType {
    message: String,
    fix: String,
    source: Box<dyn Error + Send + Sync>,
}

/// Converts an INSERT error to a `ProcessedError`. If the `event_id` column has the wrong type, the message
/// includes the `ALTER TABLE` statement that fixes the column.
pub(crate) fn explain(error: impl Into<ProcessedError>, table: &Table) -> ProcessedError {
    match error.into() {
        ProcessedError::Database(source) => ProcessedError::Database(match code_and_message(&*source) {
            Some((DATATYPE_MISMATCH, message)) if message.contains("event_id") => {
                let fix = table.render("ALTER TABLE {table} ALTER event_id TYPE text");
                Box::new(WrongIdType { message: message.to_owned(), fix, source })
            }
            _ => source,
        }),
        other => other,
    }
}

fn code_and_message<'a>(error: &'a (dyn Error + 'static)) -> Option<(&'a str, &'a str)> {
    #[cfg(feature = "postgres")]
    if let Some(sqlx::Error::Database(error)) = error.downcast_ref() {
        let error = error.try_downcast_ref::<sqlx::postgres::PgDatabaseError>()?;
        return Some((error.code(), error.message()));
    }
    #[cfg(feature = "tokio-postgres")]
    if let Some(error) = error.downcast_ref().and_then(tokio_postgres::Error::as_db_error) {
        return Some((error.code().code(), error.message()));
    }
    None
}
