//! Decodes the rows of MySQL's text protocol. Every column is read as bytes, whatever its type and collation.

use std::time::Duration;

use bytes::Bytes;
use sqlx::Row as _;
use sqlx::mysql::MySqlRow;

use crate::source::{Body, RowIdentity, RowKey, SourceError, SourceRow};

pub(super) struct Row(pub(super) MySqlRow);

impl Row {
    fn bytes(&self, column: &str) -> Result<Option<&[u8]>, SourceError> {
        self.0
            .try_get_unchecked(column)
            .map_err(|error| format!("cannot read the column {column}: {error}").into())
    }

    fn owned(&self, column: &str) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(self.bytes(column)?.map(<[u8]>::to_vec))
    }

    /// Returns an empty string for NULL.
    pub(super) fn text(&self, column: &str) -> Result<String, SourceError> {
        Ok(String::from_utf8_lossy(self.bytes(column)?.unwrap_or_default()).into_owned())
    }

    pub(super) fn optional_integer(&self, column: &str) -> Result<Option<i64>, SourceError> {
        let parse = |bytes| str::from_utf8(bytes).ok()?.parse().ok();
        self.bytes(column)?.map(|bytes| parse(bytes).ok_or_else(|| wrong_type(column))).transpose()
    }

    pub(super) fn integer(&self, column: &str) -> Result<i64, SourceError> {
        self.optional_integer(column)?.ok_or_else(|| wrong_type(column))
    }

    pub(super) fn key(&self) -> Result<RowKey, SourceError> {
        Ok(RowKey { seq: self.integer("seq")?, inserted_us: self.integer("inserted_us")? })
    }

    pub(super) fn identity(&self) -> Result<RowIdentity, SourceError> {
        Ok(RowIdentity {
            key: self.key()?,
            id: self.owned("id")?,
            idempotency_key: self.owned("idempotency_key")?,
            queue: self.owned("queue")?,
        })
    }

    pub(super) fn body(&self) -> Result<Body, SourceError> {
        Ok(Body {
            headers: self.owned("headers")?,
            payload: self.bytes("payload")?.map(Bytes::copy_from_slice),
        })
    }

    /// Decodes a row of `unmarked.sql`, which omits headers and payloads above `max_bytes`.
    pub(super) fn source_row(&self, max_bytes: usize) -> Result<SourceRow, SourceError> {
        let size = |column| {
            Ok::<_, SourceError>(
                usize::try_from(self.optional_integer(column)?.unwrap_or(0)).unwrap_or(usize::MAX),
            )
        };
        let (identity, header_bytes, payload_bytes) =
            (self.identity()?, size("header_bytes")?, size("payload_bytes")?);
        let age_us = self.integer("now_us")?.saturating_sub(identity.key.inserted_us);
        Ok(SourceRow {
            identity,
            aggregate_type: self.owned("aggregate_type")?,
            aggregate_id: self.owned("aggregate_id")?,
            event_type: self.owned("event_type")?,
            content_type: self.owned("content_type")?,
            destination: self.owned("destination")?,
            delay_seconds: self.optional_integer("delay_seconds")?,
            priority: self.optional_integer("priority")?,
            max_retries: self.optional_integer("max_retries")?,
            age: Duration::from_micros(u64::try_from(age_us).unwrap_or(0)),
            header_bytes,
            payload_bytes,
            body: (header_bytes.max(payload_bytes) <= max_bytes).then(|| self.body()).transpose()?,
        })
    }
}

fn wrong_type(column: &str) -> SourceError {
    format!("the column {column} does not hold an integer: restore the type that `outbox migrate sql --source` prints").into()
}
