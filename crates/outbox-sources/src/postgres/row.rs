//! Reads the columns of PostgreSQL's text protocol.

use sqlx::postgres::PgRow;

use crate::row::{Row, wrong_type};
use crate::source::{Body, PayloadType, SourceError};

impl Row for PgRow {
    fn bytes(&self, column: &str) -> Result<Option<&[u8]>, SourceError> {
        let text: Option<&str> = sqlx::Row::try_get_unchecked(self, column)
            .map_err(|error| format!("cannot read the column {column}: {error}"))?;
        Ok(text.map(str::as_bytes))
    }

    fn body(&self) -> Result<Body, SourceError> {
        let (payload, payload_type) = match (self.owned("payload")?, self.bytes("hex_payload")?) {
            (json, None) => (json, PayloadType::Text),
            (None, Some(digits)) => {
                (Some(hex::decode(digits).map_err(|_| wrong_type("payload_bytes"))?), PayloadType::Binary)
            }
            (json, Some(_)) => (json, PayloadType::Both),
        };
        Ok(Body { headers: self.owned("headers")?, payload: payload.map(Into::into), payload_type })
    }
}
