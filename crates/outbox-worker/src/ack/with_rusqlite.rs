//! Acks a job through rusqlite.

use super::{AckError, LEASE_LOST, SQLITE_STATEMENT};

pub(crate) fn execute(connection: &rusqlite::Connection, token: &str) -> Result<(), AckError> {
    processed_events::autocommit::check_rusqlite(connection, "ack_blocking");
    let result = connection.prepare_cached(SQLITE_STATEMENT).and_then(|mut insert| insert.execute([token]));
    result.map(drop).map_err(|error| AckError {
        is_lease_lost: error.to_string().starts_with(LEASE_LOST),
        source: error.into(),
    })
}
