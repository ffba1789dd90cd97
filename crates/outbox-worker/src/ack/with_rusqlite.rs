//! Acks a job through rusqlite.

use super::{AckError, LEASE_LOST, SQLITE_IS_SOURCE, SQLITE_STATEMENT};

pub(crate) fn execute(tx: &rusqlite::Transaction<'_>, token: &str) -> Result<(), AckError> {
    if tx.is_autocommit() {
        return Err(AckError::transaction_ended());
    }
    let result = tx.prepare_cached(SQLITE_STATEMENT).and_then(|mut insert| insert.execute([token]));
    if result.is_err() && tx.query_row(SQLITE_IS_SOURCE, [], |row| row.get(0)).unwrap_or(false) {
        return Err(AckError::in_source());
    }
    result.map(drop).map_err(|error| AckError {
        is_lease_lost: error.to_string().starts_with(LEASE_LOST),
        source: error.into(),
    })
}
