//! One connection with time limits, and the advice for its errors.

use std::fmt::{self, Display};
use std::time::Duration;

use sqlx::mysql::{MySqlConnection, MySqlDatabaseError, MySqlRow};
use sqlx::{AssertSqlSafe, ConnectOptions, Connection as _};
use tokio::time::{Instant, timeout};

use super::url::MySqlUrl;
use crate::connections::{CLOSE_TIMEOUT, CONNECT_TIMEOUT, MAX_CONNECTION_AGE, STATEMENT_TIMEOUT};
use crate::database::Inspection;
use crate::row::Row;
use crate::schema::absent;
use crate::source::SourceError;
use crate::sql::{self, Values};

/// The condition `{writable}`, which every change must have, because `read_only` does not apply to a privileged user. The casts cover
/// MariaDB 12, where `read_only` is an enumeration. Aurora's readers have `innodb_read_only`.
const WRITABLE: &str = "(CAST(@@global.read_only AS CHAR) IN ('0', 'OFF') AND CAST(@@global.innodb_read_only AS CHAR) IN ('0', 'OFF'))";

/// READ COMMITTED takes no gap locks, which would block inserts. With autocommit, a frozen relay holds no lock at all.
/// A server's defaults can differ from these values. Some proxies accept only one assignment per statement.
const SESSION_SETTINGS: [&str; 9] = [
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET autocommit = 1",
    "SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'",
    "SET sql_safe_updates = 0",
    "SET sql_big_selects = 1",
    "SET sql_select_limit = 18446744073709551615",
    "SET innodb_lock_wait_timeout = 2",
    "SET lock_wait_timeout = 2",
    "SET NAMES utf8mb4",
];

/// Fragments of the driver's errors, each with the suggested fix. It has no types for them.
const DRIVER_HINTS: [(&str, &str); 7] = [
    (
        "server does not support TLS",
        "enable TLS on the server, or remove the ssl parameters if the network is trusted",
    ),
    (
        "UnknownIssuer",
        "set ssl-ca=FILE in the URL to the certificate authority (CA) that signed the server's certificate",
    ),
    (
        "not valid for name",
        "connect with a name that the server's certificate has, also with verify_ca or ssl-ca, or through a proxy that verifies the server",
    ),
    (
        "UnsupportedCertVersion",
        "replace the server's X.509 version 1 certificate, or set ssl-mode=disabled if the network is trusted",
    ),
    (
        "alert: HandshakeFailure",
        "enable TLS 1.2 or 1.3 on the server, or set ssl-mode=disabled if the network is trusted",
    ),
    ("alert: ", "check the client certificate in ssl-cert and ssl-key"),
    ("authentication plugin", "create the user with caching_sha2_password or mysql_native_password"),
];

/// The kinds of error that the relay can give advice for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorKind {
    Login,
    UnknownDatabase,
    DeniedDatabase,
    MissingPrivilege,
    MissingTable,
    ChangedTable,
    ReadOnly,
    Locked,
    Other,
}

/// A failed statement or connection attempt.
#[derive(Debug)]
pub(super) struct MySqlError {
    pub(super) kind: ErrorKind,
    pub(super) message: String,
}

impl MySqlError {
    fn timed_out(what: &str, limit: Duration) -> Self {
        Self {
            kind: ErrorKind::Other,
            message: format!("{what} timed out after {} seconds", limit.as_secs()),
        }
    }

    fn hint(&self) -> Option<&'static str> {
        Some(match self.kind {
            ErrorKind::Login => "check the user, the password and the ssl parameters in source.url",
            ErrorKind::UnknownDatabase | ErrorKind::DeniedDatabase => {
                "check the database's name in source.url, and that its user has privileges there"
            }
            ErrorKind::MissingPrivilege => "grant the privileges that `outbox migrate sql --source` lists",
            ErrorKind::MissingTable => "run `outbox migrate up`",
            ErrorKind::ChangedTable => {
                "restore the columns and the index that `outbox migrate sql --source` prints"
            }
            ErrorKind::ReadOnly => "point source.url at the primary server",
            ErrorKind::Locked => "end the transaction that has locked outbox_tasks or outbox_reader",
            ErrorKind::Other => {
                return DRIVER_HINTS
                    .iter()
                    .find(|(text, _)| self.message.contains(text))
                    .map(|(_, hint)| *hint);
            }
        })
    }
}

impl From<sqlx::Error> for MySqlError {
    fn from(error: sqlx::Error) -> Self {
        if matches!(&error, sqlx::Error::Io(cause) if cause.kind() == std::io::ErrorKind::UnexpectedEof) {
            return Self {
                kind: ErrorKind::Other,
                message: "the server has closed the connection".to_owned(),
            };
        }
        let Some(database) =
            error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>())
        else {
            return Self { kind: ErrorKind::Other, message: error.to_string() };
        };
        let kind = match database.number() {
            1045 | 1698 | 3159 => ErrorKind::Login,
            1049 => ErrorKind::UnknownDatabase,
            1044 => ErrorKind::DeniedDatabase,
            1142 | 1143 => ErrorKind::MissingPrivilege,
            1146 => ErrorKind::MissingTable,
            1054 | 1176 => ErrorKind::ChangedTable,
            1290 | 1792 | 1836 => ErrorKind::ReadOnly,
            1205 => ErrorKind::Locked,
            _ => ErrorKind::Other,
        };
        Self { kind, message: database.message().to_owned() }
    }
}

impl Display for MySqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        self.hint().map_or(Ok(()), |hint| write!(f, "; {hint}"))
    }
}

impl From<MySqlError> for SourceError {
    fn from(error: MySqlError) -> Self {
        match error.kind {
            ErrorKind::UnknownDatabase => Self::Absent(error.to_string()),
            ErrorKind::Login | ErrorKind::DeniedDatabase | ErrorKind::MissingPrivilege => {
                Self::Denied(error.to_string())
            }
            _ => Self::Source(error.to_string()),
        }
    }
}

pub(super) struct Connection {
    driver: MySqlConnection,
    pub(super) server: Inspection,
    /// Whether tenants share the connection.
    is_shared: bool,
    /// The tenant whose database is known to be the session's default.
    tenant: Option<String>,
    is_reusable: bool,
    opened_at: Instant,
}

impl Connection {
    pub(super) async fn open(url: &MySqlUrl) -> Result<Self, SourceError> {
        // The options are built for each connection, because they cache the certificates.
        let options = url.options()?;
        let connected = timeout(CONNECT_TIMEOUT, options.connect()).await;
        let connected = connected.map_err(|_| MySqlError::timed_out("connecting", CONNECT_TIMEOUT))?;
        Ok(Self {
            driver: connected.map_err(MySqlError::from)?,
            server: Inspection::default(),
            is_shared: url.pattern.is_some(),
            tenant: None,
            is_reusable: true,
            opened_at: Instant::now(),
        })
    }

    pub(super) fn tenant(&self) -> Option<&str> {
        self.tenant.as_deref()
    }

    pub(super) fn is_reusable(&self) -> bool {
        self.is_reusable && self.opened_at.elapsed() < MAX_CONNECTION_AGE
    }

    pub(super) async fn close(self) {
        // The socket is closed in any case.
        let _ = timeout(CLOSE_TIMEOUT, self.driver.close()).await;
    }

    pub(super) async fn require_writable(&mut self) -> Result<(), SourceError> {
        self.query_if_writable(fill("SELECT {writable} AS is_writable", &[])).await.map(drop)
    }

    /// Runs a query that returns one row, and fails unless its column `is_writable` is true.
    pub(super) async fn query_if_writable(&mut self, sql: String) -> Result<MySqlRow, SourceError> {
        let row = self.query(sql).await.map_err(absent_if_missing)?.pop();
        let row = row.ok_or("the server does not report whether it is read-only")?;
        if row.integer("is_writable")? == 1 {
            return Ok(row);
        }
        let message = "the server is read-only".to_owned();
        Ok(self.finish(Err(MySqlError { kind: ErrorKind::ReadOnly, message }))?)
    }

    pub(super) async fn configure(&mut self) -> Result<(), MySqlError> {
        for sql in SESSION_SETTINGS {
            self.execute(sql).await?;
        }
        Ok(())
    }

    /// Makes the tenant's database the default. Qualified names would not suffice, because a DELETE with a join needs a default.
    pub(super) async fn select(&mut self, tenant: Option<&str>) -> Result<(), MySqlError> {
        if let Some(name) = tenant.filter(|_| tenant != self.tenant()) {
            self.execute(format!("USE {}", identifier(name))).await?;
            self.tenant = Some(name.to_owned());
        }
        Ok(())
    }

    pub(super) async fn query(&mut self, sql: impl Into<String>) -> Result<Vec<MySqlRow>, MySqlError> {
        self.is_reusable = false;
        let rows = within_timeout(sqlx::raw_sql(AssertSqlSafe(sql.into())).fetch_all(&mut self.driver)).await;
        self.finish(rows)
    }

    /// Returns the number of matched rows, whether or not they have changed.
    pub(super) async fn execute(&mut self, sql: impl Into<String>) -> Result<u64, MySqlError> {
        self.is_reusable = false;
        let done = within_timeout(sqlx::raw_sql(AssertSqlSafe(sql.into())).execute(&mut self.driver)).await;
        Ok(self.finish(done)?.rows_affected())
    }

    /// A new connection can cure an error, for example after a failover. The errors of one tenant do not cost the others theirs.
    fn finish<T>(&mut self, result: Result<T, MySqlError>) -> Result<T, MySqlError> {
        use ErrorKind::{ChangedTable, DeniedDatabase, Locked, MissingTable, UnknownDatabase};
        self.is_reusable = match &result {
            Ok(_) => true,
            Err(error) => {
                self.is_shared
                    && matches!(
                        error.kind,
                        ChangedTable | DeniedDatabase | Locked | MissingTable | UnknownDatabase
                    )
            }
        };
        result
    }
}

pub(super) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

async fn within_timeout<T>(statement: impl Future<Output = sqlx::Result<T>>) -> Result<T, MySqlError> {
    Ok(timeout(STATEMENT_TIMEOUT, statement)
        .await
        .map_err(|_| MySqlError::timed_out("a statement", STATEMENT_TIMEOUT))??)
}

/// Converts the error of a query that reads only `outbox_tasks`.
pub(super) fn absent_if_missing(error: MySqlError) -> SourceError {
    if error.kind == ErrorKind::MissingTable { absent() } else { error.into() }
}

/// Replaces `{writable}` and each other `{name}` in a statement.
pub(super) fn fill(sql: &str, values: Values<'_>) -> String {
    sql::fill(&sql.replace("{writable}", WRITABLE), values)
}
