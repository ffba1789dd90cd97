//! Defines [`ProcessedError`] and classifies driver errors as retryable or not.

use std::error::Error;

/// An error from an operation on a consumer's tables.
///
/// After `TryAgain` or `Database`, a PostgreSQL or MySQL transaction must be rolled back. The other variants are
/// returned before anything is changed, so they leave an open transaction usable.
///
/// Driver errors convert into `TryAgain` or `Database` through `From`. You can therefore use this error type
/// for your own statements and for the commit, where serialisation failures can also occur.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessedError {
    /// A field exceeds its limit.
    #[error("{field}: {actual} {unit}, at most {limit} are allowed")]
    TooLarge {
        /// The field's name.
        field: &'static str,
        /// The actual size or value.
        actual: u64,
        /// The maximum allowed.
        limit: u64,
        /// The unit of `actual` and `limit`: bytes, rows or seconds.
        unit: &'static str,
    },
    /// A field has an invalid value.
    #[error("{field}: {reason}")]
    Invalid {
        /// The field's name.
        field: &'static str,
        /// The rule that the value violates.
        reason: String,
    },
    /// The transaction conflicted with another one. Roll back and retry it from the beginning.
    ///
    /// This covers serialisation failures, deadlocks and lock timeouts: PostgreSQL codes 40001, 40P01 and
    /// 55P03, MySQL errors 1020, 1205, 1213 and 3572, and all `SQLITE_BUSY` codes.
    #[error("try the transaction again: {0}")]
    TryAgain(#[source] Box<dyn Error + Send + Sync>),
    /// The database rejected the statement or is unreachable. If the table is missing, create it with
    /// `migrate`.
    #[error("database operation failed: {0}")]
    Database(#[source] Box<dyn Error + Send + Sync>),
}

impl ProcessedError {
    /// Returns `true` if the transaction conflicted with another one and should be retried.
    #[must_use]
    pub fn is_try_again(&self) -> bool {
        matches!(self, Self::TryAgain(_))
    }

    #[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite", feature = "_rusqlite"))]
    pub(crate) fn transaction_ended() -> Self {
        let reason = "the database has already rolled back this transaction; begin a new one".to_owned();
        Self::Invalid { field: "tx", reason }
    }

    #[cfg(any(
        feature = "postgres",
        feature = "mysql",
        feature = "_sqlite",
        feature = "tokio-postgres",
        feature = "_rusqlite"
    ))]
    fn from_driver(try_again: bool, error: impl Error + Send + Sync + 'static) -> Self {
        if try_again { Self::TryAgain(error.into()) } else { Self::Database(error.into()) }
    }
}

/// Returns `true` for `serialization_failure`, `deadlock_detected` and `lock_not_available`.
#[cfg(any(feature = "postgres", feature = "tokio-postgres"))]
fn is_retryable_sqlstate(code: &str) -> bool {
    matches!(code, "40001" | "40P01" | "55P03")
}

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
impl From<sqlx::Error> for ProcessedError {
    fn from(error: sqlx::Error) -> Self {
        let try_again = error.as_database_error().is_some_and(is_retryable_sqlx_error);
        Self::from_driver(try_again, error)
    }
}

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
fn is_retryable_sqlx_error(error: &dyn sqlx::error::DatabaseError) -> bool {
    #[cfg(feature = "postgres")]
    if let Some(error) = error.try_downcast_ref::<sqlx::postgres::PgDatabaseError>() {
        return is_retryable_sqlstate(error.code());
    }
    #[cfg(feature = "mysql")]
    if let Some(error) = error.try_downcast_ref::<sqlx::mysql::MySqlDatabaseError>() {
        // ER_CHECKREAD (MariaDB's `innodb_snapshot_isolation`), ER_LOCK_WAIT_TIMEOUT, ER_LOCK_DEADLOCK and ER_LOCK_NOWAIT.
        return matches!(error.number(), 1020 | 1205 | 1213 | 3572);
    }
    #[cfg(feature = "_sqlite")]
    if error.try_downcast_ref::<sqlx::sqlite::SqliteError>().is_some() {
        // The lowest byte of an extended result code is the primary result code.
        const SQLITE_BUSY: u32 = 5;
        let code = error.code().and_then(|code| code.parse::<u32>().ok());
        return code.is_some_and(|code| code & 0xff == SQLITE_BUSY);
    }
    false
}

#[cfg(feature = "tokio-postgres")]
impl From<tokio_postgres::Error> for ProcessedError {
    fn from(error: tokio_postgres::Error) -> Self {
        let try_again = error.code().is_some_and(|code| is_retryable_sqlstate(code.code()));
        Self::from_driver(try_again, error)
    }
}

#[cfg(feature = "_rusqlite")]
impl From<rusqlite::Error> for ProcessedError {
    fn from(error: rusqlite::Error) -> Self {
        let try_again = error.sqlite_error_code() == Some(rusqlite::ErrorCode::DatabaseBusy);
        Self::from_driver(try_again, error)
    }
}
