//! Reads the columns of MySQL's text protocol.

use sqlx::mysql::MySqlRow;

use crate::row::{Row, wrong_type};
use crate::source::{PayloadType, SourceError};

impl Row for MySqlRow {
    fn bytes(&self, column: &str) -> Result<Option<&[u8]>, SourceError> {
        sqlx::Row::try_get_unchecked(self, column)
            .map_err(|error| format!("cannot read the column {column}: {error}").into())
    }

    fn optional_integer(&self, column: &str) -> Result<Option<i64>, SourceError> {
        let parse = |bytes| str::from_utf8(bytes).ok()?.parse().ok();
        self.bytes(column)?.map(|bytes| parse(bytes).ok_or_else(|| wrong_type(column))).transpose()
    }

    fn payload_type(&self) -> PayloadType {
        PayloadType::Untyped
    }
}
