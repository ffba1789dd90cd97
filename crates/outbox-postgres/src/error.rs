use outbox_store::{Refused, StoreError};
use sqlx::error::DatabaseError;
use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::certificates;

/// What a pooler is told by, in words that its user can act on.
const POOLER_HINT: &str = "the relay appears to be behind a connection pooler: set store.postgres.pooler \
     = \"transaction\" and enable max_prepared_statements in the pooler (PgBouncer 1.21 or newer). See \
     \"Connection poolers\" in docs/databases/postgres.md";

/// What an error says of the connection that it came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionState {
    /// It can be used again.
    Reusable,
    /// It cannot.
    Broken,
    /// Nor can any other: the server has gone, or has become another one.
    Lost,
}

/// What is left of a connection after this error.
pub(crate) fn connection_state(error: &sqlx::Error) -> ConnectionState {
    match error {
        sqlx::Error::Database(error) => {
            let severity = error.try_downcast_ref::<PgDatabaseError>().map(PgDatabaseError::severity);
            match (severity, code(&**error).as_str()) {
                // Read-only: what was the primary is none any more, but new connections may reach the new one.
                (Some(PgSeverity::Fatal | PgSeverity::Panic), _) | (_, "25006") => ConnectionState::Lost,
                // Its prepared statements are not what sqlx takes them for.
                (_, "26000" | "42P05") => ConnectionState::Broken,
                _ => ConnectionState::Reusable,
            }
        }
        sqlx::Error::Io(_) | sqlx::Error::Tls(_) | sqlx::Error::Protocol(_) => ConnectionState::Lost,
        // Rows that could not be read may still be on their way.
        _ => ConnectionState::Broken,
    }
}

fn code(error: &dyn DatabaseError) -> String {
    error.code().unwrap_or_default().into_owned()
}

/// What a failed statement means to the relay, also one on a connection of [`PostgresOptions::open`].
///
/// [`PostgresOptions::open`]: crate::PostgresOptions::open
#[must_use]
pub fn store_error(error: sqlx::Error) -> StoreError {
    match error {
        // sqlx would add the line of the server's source.
        sqlx::Error::Database(error) => {
            let context = error.try_downcast_ref::<PgDatabaseError>().and_then(PgDatabaseError::r#where);
            match context.and_then(application_function) {
                Some(function) => trigger_error(&code(&*error), error.message(), function),
                None => from_sqlstate(&code(&*error), error.message()),
            }
        }
        sqlx::Error::Configuration(error) => StoreError::Unfit(error.to_string()),
        sqlx::Error::Io(_) | sqlx::Error::Tls(_) | sqlx::Error::Protocol(_) => {
            StoreError::Unavailable(Box::new(error))
        }
        _ => StoreError::Failed(Box::new(error)),
    }
}

/// The function that an error came from, if it is none of the outbox: an application's trigger called it.
fn application_function(context: &str) -> Option<&str> {
    let called = |line: &'_ str| -> Option<(usize, usize)> {
        let start = line.find("function ")? + "function ".len();
        Some((start, start + line[start..].find('(')?))
    };
    let (line, (start, end)) = context.lines().find_map(|line| Some((line, called(line)?)))?;
    Some(&line[start..end]).filter(|function| !function.contains("outbox_"))
}

fn trigger_error(code: &str, message: &str, function: &str) -> StoreError {
    match code {
        "3F000" | "42P01" | "42703" | "42883" => StoreError::Unfit(format!(
            "{message}, in the function {function} of a trigger on an outbox table. The relay's statements \
             do not use your search_path: qualify the names in that function with their schema, or run \
             ALTER FUNCTION {function} SET search_path = …"
        )),
        _ => from_sqlstate(code, &format!("{message} (raised by the trigger function {function})")),
    }
}

fn from_sqlstate(code: &str, message: &str) -> StoreError {
    match code {
        // serialization failure, deadlock, lock not available
        "40001" | "40P01" | "55P03" => StoreError::Conflict(message.into()),
        // query canceled (statement_timeout), read-only transaction (a failover is under way), a transaction's timeouts,
        // no such database
        "57014" | "25006" | "25P03" | "25P04" | "3D000" => StoreError::Unavailable(message.into()),
        // a prepared statement that is not there, or is there already: another session's
        "26000" | "42P05" => Refused(format!("{message}; {POOLER_HINT}")).into(),
        // schema, table, column or function that is not there
        "3F000" | "42P01" | "42703" | "42883" => StoreError::Unfit(format!(
            "{message}; run `outbox migrate up` with the schema this relay is configured for"
        )),
        "42501" => StoreError::Unfit(format!(
            "{message}; run `outbox check` to list the privileges that the role in store.url is missing. \
             See \"Privileges\" in docs/databases/postgres.md"
        )),
        _ => match code.get(..2) {
            // connection, authorization, resources, shutdown
            Some("08" | "28" | "53" | "57") => StoreError::Unavailable(message.into()),
            _ => StoreError::Failed(message.into()),
        },
    }
}

/// What it means that a connection could not be opened.
pub(crate) fn connect_error(error: sqlx::Error) -> StoreError {
    let text = match &error {
        sqlx::Error::Database(database) => database.message().to_owned(),
        other => other.to_string(),
    };
    if let Some(hint) = certificates::hint(&text) {
        return Refused(format!("{text}; {hint}")).into();
    }
    let sqlx::Error::Database(database) = &error else { return store_error(error) };
    let (code, message) = (code(&**database), database.message());
    // pgbouncer has one code for all that it says itself, that its server is away included.
    let pooler_reports = |fragment: &str| code == "08P01" && message.contains(fragment);
    if code == "0A000" || pooler_reports("startup parameter") {
        return Refused(format!("{message}; {POOLER_HINT}")).into();
    }
    if code.starts_with("28") || pooler_reports("authentication failed") || pooler_reports("no such user") {
        return Refused(format!("{message}; check user and password in store.url")).into();
    }
    store_error(error)
}

/// A row does not have the column or the value that it must have.
pub(crate) fn decode_error(what: impl Into<String>) -> sqlx::Error {
    sqlx::Error::Decode(what.into().into())
}

/// The database did not answer in time.
pub(crate) fn timed_out(what: &str) -> StoreError {
    StoreError::Unavailable(format!("{what} timed out").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn application_functions_are_distinguished_from_outbox_functions() {
        let outbox = "PL/pgSQL function \"jobs\".outbox_claim_v1(text,bigint) line 3 at RETURN QUERY";
        let audited = format!(
            "SQL statement \"insert into log\"\nPL/pgSQL function public.audit() line 1 at SQL statement\n{outbox}"
        );
        assert_eq!(application_function(&audited), Some("public.audit"));
        assert_eq!(application_function(outbox), None);
        assert_eq!(application_function("while scanning block 1"), None);
    }
}
