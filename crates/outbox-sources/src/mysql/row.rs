//! Reads the columns of MySQL's text protocol.

use sqlx::mysql::MySqlRow;

use crate::row::Row;
use crate::source::SourceError;

impl Row for MySqlRow {
    fn bytes(&self, column: &str) -> Result<Option<&[u8]>, SourceError> {
        sqlx::Row::try_get_unchecked(self, column)
            .map_err(|error| format!("cannot read the column {column}: {error}").into())
    }
}
