//! Converts SQLite errors into [`StoreError`]s with actionable messages.

use outbox_store::StoreError;
use rusqlite::ErrorCode;

/// Wraps [`StoreError`] so that `?` can convert rusqlite errors.
#[derive(Debug)]
pub(crate) struct Error(pub(crate) StoreError);

impl Error {
    pub(crate) fn unfit(text: impl Into<String>) -> Self {
        Self(StoreError::Unfit(text.into()))
    }

    pub(crate) fn failed(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(StoreError::Failed(error.into()))
    }

    pub(crate) fn conflict(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(StoreError::Conflict(error.into()))
    }

    pub(crate) fn unavailable(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(StoreError::Unavailable(error.into()))
    }
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => Self::conflict(format!(
                "{error}: another connection has held the write lock for longer than `store.sqlite.busy_timeout`; \
                 keep write transactions short"
            )),
            Some(ErrorCode::CannotOpen | ErrorCode::SystemIoFailure | ErrorCode::DiskFull) => {
                Self::unavailable(error)
            }
            Some(ErrorCode::NotADatabase) => Self::unfit(
                "not a SQLite database: the file header is invalid; check the path in `store.url`",
            ),
            Some(ErrorCode::DatabaseCorrupt) => Self::unfit(format!(
                "the SQLite file is damaged ({error}): run `PRAGMA integrity_check` in the sqlite3 tool and restore a backup"
            )),
            Some(ErrorCode::ReadOnly) => Self::unfit(format!(
                "the SQLite file cannot be written ({error}): give the relay's user write access to the file and its directory"
            )),
            _ if error.to_string().contains("no such table: outbox_") => {
                Self::unfit(format!("{error}: the outbox tables are missing; run `outbox migrate up`"))
            }
            _ => Self::failed(error),
        }
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        Self(error)
    }
}

impl From<Error> for StoreError {
    fn from(error: Error) -> Self {
        error.0
    }
}

/// Returns whether the error means that another connection holds the lock, so that a retry may succeed.
pub(crate) fn is_busy(error: &rusqlite::Error) -> bool {
    matches!(error.sqlite_error_code(), Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked))
}

#[cfg(test)]
mod tests {
    use rusqlite::ffi;

    use super::*;

    #[test]
    fn a_problem_with_the_file_is_not_a_rejected_statement() {
        let is_rejected = |code| {
            let error = Error::from(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None));
            matches!(error.0, StoreError::Failed(_))
        };
        for code in [
            ffi::SQLITE_FULL,
            ffi::SQLITE_IOERR_WRITE,
            ffi::SQLITE_READONLY,
            ffi::SQLITE_CORRUPT,
            ffi::SQLITE_BUSY,
        ] {
            assert!(!is_rejected(code), "{code}");
        }
        assert!(is_rejected(ffi::SQLITE_CONSTRAINT_TRIGGER));
    }
}
