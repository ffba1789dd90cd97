//! Runs queries, and reads the columns of their rows.

use rusqlite::types::ValueRef;
use rusqlite::{Connection, Params};

use crate::row::{Row, wrong_type};
use crate::source::{PayloadType, SourceError};

/// Decodes every row of a query.
pub(super) fn query<T>(
    connection: &Connection,
    sql: &str,
    parameters: impl Params,
    decode: impl Fn(&rusqlite::Row<'_>) -> Result<T, SourceError>,
) -> Result<Vec<T>, SourceError> {
    connection.prepare_cached(sql)?.query_and_then(parameters, decode)?.collect()
}

impl Row for rusqlite::Row<'_> {
    fn bytes(&self, column: &str) -> Result<Option<&[u8]>, SourceError> {
        self.get_ref(column)?.as_bytes_or_null().map_err(|_| wrong_type(column))
    }

    fn optional_integer(&self, column: &str) -> Result<Option<i64>, SourceError> {
        self.get_ref(column)?.as_i64_or_null().map_err(|_| wrong_type(column))
    }

    fn payload_type(&self) -> PayloadType {
        match self.get_ref("payload") {
            Ok(ValueRef::Text(_)) => PayloadType::Text,
            _ => PayloadType::Binary,
        }
    }
}
