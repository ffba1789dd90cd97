//! Adds advice to the errors of the server and the driver.

use std::time::Duration;

use sqlx::error::DatabaseError;
use sqlx::postgres::PgRow;

use crate::row::Row;
use crate::source::SourceError;

pub(super) const TOO_MANY_CONNECTIONS: &str = "53300";

const USE_PRIMARY: &str =
    "point source.url at the primary server, and turn default_transaction_read_only off";

pub(super) fn timed_out(what: &str, limit: Duration) -> SourceError {
    format!("{what} timed out after {} seconds", limit.as_secs()).into()
}

/// Fails unless the row's column `read_only` is off.
pub(super) fn require_writable(row: &PgRow) -> Result<(), SourceError> {
    match row.bytes("read_only")? {
        Some(b"off") => Ok(()),
        _ => Err(format!("the server is a standby, or the database is read-only; {USE_PRIMARY}").into()),
    }
}

/// Returns the SQLSTATE, or an empty string.
pub(super) fn code(error: &sqlx::Error) -> String {
    error.as_database_error().and_then(DatabaseError::code).unwrap_or_default().into_owned()
}

impl From<sqlx::Error> for SourceError {
    fn from(error: sqlx::Error) -> Self {
        let text = match &error {
            sqlx::Error::Database(error) => error.message().to_owned(),
            sqlx::Error::Configuration(cause) => cause.to_string(),
            sqlx::Error::Io(cause) if cause.kind() == std::io::ErrorKind::UnexpectedEof => {
                "the server has closed the connection".to_owned()
            }
            other => other.to_string(),
        };
        let (kind, hint): (fn(String) -> Self, _) = match &*code(&error) {
            "3D000" => (Self::Absent, "check the database's name in source.url"),
            "28000" | "28P01" => (Self::Denied, "check the user and the password in source.url"),
            "42501" if text.contains("row-level security") => (
                Self::Denied,
                "disable row-level security on that table, or let the relay's role own it or have BYPASSRLS",
            ),
            "42501" => (
                Self::Denied,
                "grant the privileges that `outbox migrate sql --source` lists, or let the schema's owner run that script",
            ),
            "3F000" | "42P01" => (Self::Source, "check source.schema, and run `outbox migrate up`"),
            "42703" => (Self::Source, "restore the columns that `outbox migrate sql --source` prints"),
            TOO_MANY_CONNECTIONS => {
                (Self::Source, "allow each process 5 connections, or 17 with a pattern of databases")
            }
            "25006" => (Self::Source, USE_PRIMARY),
            "55P03" => (Self::Source, "end the transaction that has locked outbox_tasks or outbox_reader"),
            _ => return Self::Source(text),
        };
        kind(format!("{text}; {hint}"))
    }
}
