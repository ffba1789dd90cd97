//! Converts sqlx errors to store errors, and decides whether a connection can be reused after an error.

use outbox_store::{Refused, StoreError};
use sqlx::error::DatabaseError;
use sqlx::postgres::{PgDatabaseError, PgSeverity};

/// The advice added to errors that indicate a connection pooler.
const POOLER_HINT: &str = "the relay appears to be behind a connection pooler: set store.postgres.pooler \
     = \"transaction\" and enable max_prepared_statements in the pooler (PgBouncer 1.21 or newer). See \
     \"Connection poolers\" in docs/databases/postgres.md";

/// The advice added to authentication failures.
const LOGIN_HINT: &str = "check the user and password in the database URL (store.url or store.url_file)";

/// A statement failed because of the server's own state, whichever rows it had.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ServerFault(String);

/// Adapts the error of an insert whose caller takes [`StoreError::Failed`] to mean that a row was rejected.
pub(crate) fn server_fault_as_outage(error: StoreError) -> StoreError {
    match error {
        StoreError::Failed(cause) if cause.is::<ServerFault>() => StoreError::Unavailable(cause),
        other => other,
    }
}

/// The state of a connection after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionState {
    /// The connection can be reused.
    Reusable,
    /// This connection must be closed, but others are unaffected.
    Broken,
    /// All connections must be closed, because the server is unreachable or is no longer the primary.
    Lost,
}

/// Returns whether a connection can be reused or must be closed after `error`.
pub(crate) fn connection_state(error: &sqlx::Error) -> ConnectionState {
    match error {
        sqlx::Error::Database(error) => {
            let severity = error.try_downcast_ref::<PgDatabaseError>().map(PgDatabaseError::severity);
            match (severity, code(&**error).as_str()) {
                // 25006 (read-only transaction) suggests a failover. New connections may reach the new
                // primary.
                (Some(PgSeverity::Fatal | PgSeverity::Panic), _) | (_, "25006") => ConnectionState::Lost,
                // The session's prepared statements no longer match sqlx's statement cache.
                (_, "26000" | "42P05") => ConnectionState::Broken,
                _ => ConnectionState::Reusable,
            }
        }
        sqlx::Error::Io(_) | sqlx::Error::Tls(_) | sqlx::Error::Protocol(_) => ConnectionState::Lost,
        // Close the connection, because it may still hold unread results from the failed query.
        _ => ConnectionState::Broken,
    }
}

fn code(error: &dyn DatabaseError) -> String {
    error.code().unwrap_or_default().into_owned()
}

/// Converts a sqlx error to a [`StoreError`]. This function is public so that you can convert errors from
/// your own queries on a connection opened with [`PostgresOptions::open`].
///
/// [`PostgresOptions::open`]: crate::PostgresOptions::open
#[must_use]
pub fn store_error(error: sqlx::Error) -> StoreError {
    let is_lost = connection_state(&error) == ConnectionState::Lost;
    match error {
        // A proxy can end a session with any code.
        sqlx::Error::Database(error) if is_lost => StoreError::Unavailable(error.message().into()),
        // Use only the server's message, because sqlx's error text also includes a line number from the
        // PostgreSQL source code.
        sqlx::Error::Database(error) => {
            let context = error.try_downcast_ref::<PgDatabaseError>().and_then(PgDatabaseError::r#where);
            match context.and_then(application_function) {
                Some(function) => trigger_error(&code(&*error), error.message(), function),
                None => from_sqlstate(&code(&*error), error.message()),
            }
        }
        sqlx::Error::Configuration(error) => StoreError::Unfit(error.to_string()),
        _ if is_lost => StoreError::Unavailable(Box::new(error)),
        _ => StoreError::Failed(Box::new(error)),
    }
}

/// Returns the name of the user-defined SQL function, such as a trigger, that raised an error. Returns `None`
/// if one of the outbox's own functions raised the error.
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
        // Serialization failure, deadlock, or lock not available.
        "40001" | "40P01" | "55P03" => StoreError::Conflict(message.into()),
        // Unknown or duplicate prepared statement: a pooler has switched the server session.
        "26000" | "42P05" => Refused(format!("{message}; {POOLER_HINT}")).into(),
        // Unknown schema, table, column or function.
        "3F000" | "42P01" | "42703" | "42883" => StoreError::Unfit(format!(
            "{message}; run `outbox migrate up` with the schema this relay is configured for"
        )),
        "42501" => StoreError::Unfit(format!(
            "{message}; run `outbox check` to list the privileges that the relay's database role is missing. \
             See \"Privileges\" in docs/databases/postgres.md"
        )),
        // A system error such as failed I/O, a corrupt table or index, or an exhausted sequence.
        _ if code.starts_with("58") || matches!(code, "XX001" | "XX002" | "2200H") => {
            StoreError::Failed(Box::new(ServerFault(message.to_owned())))
        }
        _ if message.starts_with("operation is not allowed on this node") => StoreError::Unfit(format!(
            "{message}; this is a Citus worker node, so run the command with \
             PGOPTIONS='-c citus.enable_ddl_propagation=off'. See \"Citus\" in docs/scaling.md"
        )),
        _ => match code.get(..2) {
            // These SQLSTATE classes cover connection errors, authorization, insufficient resources, statement
            // timeouts and shutdown.
            Some("08" | "28" | "53" | "57") => StoreError::Unavailable(message.into()),
            _ => StoreError::Failed(message.into()),
        },
    }
}

/// Fragments of certificate errors from rustls and PostgreSQL, each with the suggested fix.
const TLS_HINTS: [(&[&str], &str); 6] = [
    (
        &["server does not support TLS"],
        "the URL or a PGSSL* variable demands TLS: enable it on the server, or remove that demand if the network is trusted",
    ),
    (
        &["not valid for name", "NotValidForName"],
        "the certificate must match the host name, also with verify-ca or sslrootcert: put the certificate's name in the \
         URL and the address in hostaddr, or connect through a proxy that verifies the server, such as the Cloud SQL Auth \
         Proxy. sslmode=require without sslrootcert verifies nothing",
    ),
    (
        &["UnsupportedCertVersion"],
        "the server has an X.509 version 1 certificate, such as the one that Citus generates, and the relay \
         supports only version 3: replace the server's certificate, or add sslmode=disable to the URL if the \
         network is trusted",
    ),
    (
        &["UnknownIssuer"],
        "set sslrootcert=FILE in the URL to the certificate authority (CA) that signed the server's \
         certificate",
    ),
    (
        &["alert: CertificateExpired", "alert: CertificateRevoked"],
        "the server rejected the relay's client certificate: renew the file given as sslcert in the URL",
    ),
    (
        &[
            "alert: BadCertificate",
            "alert: CertificateRequired",
            "alert: UnknownCA",
            "valid client certificate",
        ],
        "the server requires a trusted client certificate: add sslcert=FILE&sslkey=FILE to the URL",
    ),
];

/// Returns the suggested fix for a TLS error, if there is one.
pub(crate) fn tls_hint(error: &str) -> Option<&'static str> {
    TLS_HINTS
        .iter()
        .find(|(fragments, _)| fragments.iter().any(|fragment| error.contains(fragment)))
        .map(|(_, hint)| *hint)
}

/// Converts an error from opening a connection, adding advice for TLS, pooler and authentication problems.
/// Every proxy has its own codes, so the database is unavailable unless the cause is a known mistake.
pub(crate) fn connect_error(error: sqlx::Error) -> StoreError {
    let text = match &error {
        sqlx::Error::Database(database) => database.message().to_owned(),
        other => other.to_string(),
    };
    if let Some(hint) = tls_hint(&text) {
        return Refused(format!("{text}; {hint}")).into();
    }
    let database = match &error {
        sqlx::Error::Database(database) => &**database,
        sqlx::Error::Configuration(_) => return store_error(error),
        _ => return StoreError::Unavailable(Box::new(error)),
    };
    let code = code(database);
    // A proxy can use one code for all its errors, so that only the text identifies the cause.
    if code == "0A000" || text.contains("startup parameter") {
        return Refused(format!("{text}; {POOLER_HINT}")).into();
    }
    if code.starts_with("28") || text.contains("authentication failed") || text.contains("no such user") {
        return Refused(format!("{text}; {LOGIN_HINT}")).into();
    }
    // PostgreSQL names the routine that raised an error. Its codes here mean a missing privilege, or an
    // invalid setting in the URL.
    let is_from_server = database.try_downcast_ref().and_then(PgDatabaseError::routine).is_some();
    if is_from_server && ["22", "42", "55P02"].iter().any(|class| code.starts_with(class)) {
        return StoreError::Unfit(format!(
            "{text}; check the options in the database URL, and that its user has the CONNECT privilege"
        ));
    }
    StoreError::Unavailable(text.into())
}

/// Adapts an error from opening a connection to a password that came from `store.password_command`.
pub(crate) fn fetched_password_error(error: StoreError) -> StoreError {
    let text = match &error {
        // The message from sqlx quotes a character of the password.
        StoreError::Unfit(text) if text.contains("saslprep password") => {
            "store.password_command printed a character that the relay cannot use for SCRAM authentication, \
             such as a tab or an emoji: choose another password"
                .to_owned()
        }
        StoreError::Unavailable(cause) if cause.to_string().ends_with(LOGIN_HINT) => {
            let hint =
                "check the user in the database URL, and the password that store.password_command prints";
            cause.to_string().replace(LOGIN_HINT, hint)
        }
        _ => return error,
    };
    Refused(text).into()
}

/// Returns the error for a result row with a missing or invalid value.
pub(crate) fn decode_error(what: impl Into<String>) -> sqlx::Error {
    sqlx::Error::Decode(what.into().into())
}

/// Returns the error for an operation that the database did not complete in time.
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
