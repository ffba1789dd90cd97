//! Decodes the results of a source's queries, whose columns have the same names on every engine.

use std::time::Duration;

use bytes::Bytes;
use outbox_store::SchemaState;
use outbox_store::sources::RowKey;

use crate::schema::{NEEDED_VERSION, VERSION, not_migrated, require_current};
use crate::source::{Body, Extent, PayloadType, ReaderRow, SourceError, SourceRow, UnmarkedRows};

/// Larger headers or payloads are read by a second statement.
pub(crate) const MAX_INLINE_BYTES: usize = 16 << 10;

/// A row of a result. Text is read as bytes, whatever its type and collation.
pub(crate) trait Row: Sized {
    fn bytes(&self, column: &str) -> Result<Option<&[u8]>, SourceError>;

    /// Servers send numbers as text.
    fn optional_integer(&self, column: &str) -> Result<Option<i64>, SourceError> {
        let parse = |bytes| str::from_utf8(bytes).ok()?.parse().ok();
        self.bytes(column)?.map(|bytes| parse(bytes).ok_or_else(|| wrong_type(column))).transpose()
    }

    fn payload_type(&self) -> PayloadType {
        PayloadType::Untyped
    }

    fn owned(&self, column: &str) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(self.bytes(column)?.map(<[u8]>::to_vec))
    }

    fn optional_text(&self, column: &str) -> Result<Option<String>, SourceError> {
        Ok(self.bytes(column)?.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
    }

    /// Returns an empty string for NULL.
    fn text(&self, column: &str) -> Result<String, SourceError> {
        Ok(self.optional_text(column)?.unwrap_or_default())
    }

    fn integer(&self, column: &str) -> Result<i64, SourceError> {
        self.optional_integer(column)?.ok_or_else(|| wrong_type(column))
    }

    fn key(&self) -> Result<RowKey, SourceError> {
        Ok(RowKey { seq: self.integer("seq")?, inserted_us: self.integer("inserted_us")? })
    }

    fn body(&self) -> Result<Body, SourceError> {
        Ok(Body {
            headers: self.owned("headers")?,
            payload: self.bytes("payload")?.map(Bytes::copy_from_slice),
            payload_type: self.payload_type(),
        })
    }

    /// Decodes the versions in `outbox_reader`.
    fn schema_state(&self) -> Result<SchemaState, SourceError> {
        let applied = self.integer("version")?;
        Ok(match self.integer("min_version")? {
            needed if needed > VERSION => SchemaState::Newer { applied, known: VERSION },
            _ if applied < NEEDED_VERSION => SchemaState::Behind { applied, needed: NEEDED_VERSION },
            _ => SchemaState::Current { applied },
        })
    }

    /// Decodes the row of `extent.sql`. Fails if a migration has locked this relay out.
    fn extent(&self) -> Result<Extent, SourceError> {
        let reader = |token| {
            require_current(&self.schema_state()?)?;
            Ok::<_, SourceError>(ReaderRow {
                token,
                holder: self.optional_text("holder")?,
                lease_until: self.integer("lease_until")?,
                is_leased: self.integer("is_leased")? == 1,
            })
        };
        Ok(Extent {
            reader: self.optional_integer("token")?.map(reader).transpose()?,
            first_unmarked: self.optional_integer("first_unmarked")?,
            highest: self.optional_integer("highest")?,
        })
    }

    /// Decodes a row of `unmarked.sql`, which omits headers and payloads above [`MAX_INLINE_BYTES`].
    fn source_row(&self) -> Result<SourceRow, SourceError> {
        let size = |column| {
            Ok::<_, SourceError>(
                usize::try_from(self.optional_integer(column)?.unwrap_or(0)).unwrap_or(usize::MAX),
            )
        };
        let (key, header_bytes, payload_bytes) = (self.key()?, size("header_bytes")?, size("payload_bytes")?);
        let age_us = self.integer("now_us")?.saturating_sub(key.inserted_us);
        Ok(SourceRow {
            key,
            id: self.owned("id")?,
            idempotency_key: self.owned("idempotency_key")?,
            id_offset: self.integer("id_offset")?,
            queue: self.owned("queue")?,
            aggregate_type: self.owned("aggregate_type")?,
            aggregate_id: self.owned("aggregate_id")?,
            event_type: self.owned("event_type")?,
            content_type: self.owned("content_type")?,
            destination: self.owned("destination")?,
            delay_seconds: self.optional_integer("delay_seconds")?,
            available_at_ms: self.optional_integer("available_at")?,
            priority: self.optional_integer("priority")?,
            max_retries: self.optional_integer("max_retries")?,
            age: Duration::from_micros(u64::try_from(age_us).unwrap_or(0)),
            header_bytes,
            payload_bytes,
            body: (header_bytes.max(payload_bytes) <= MAX_INLINE_BYTES).then(|| self.body()).transpose()?,
        })
    }
}

/// Decodes the result of a server's `unmarked.sql`, whose first row also has the token and the highest mark.
pub(crate) fn unmarked_rows(
    page: &[impl Row],
    is_flushed: bool,
) -> Result<Option<UnmarkedRows>, SourceError> {
    let Some(first) = page.first() else { return Ok(None) };
    let token = first.optional_integer("token")?.ok_or_else(not_migrated)?;
    let highest_held = first.optional_integer("held_seq")?.zip(first.optional_integer("held_inserted_us")?);
    let highest_held = highest_held.map(|(seq, inserted_us)| RowKey { seq, inserted_us });
    let mut rows = page.iter().map(Row::source_row).collect::<Result<Vec<_>, _>>()?;
    // A join need not keep the order.
    rows.sort_by_key(|row| row.key);
    Ok(Some(UnmarkedRows { token, highest_held, rows, is_flushed }))
}

pub(crate) fn wrong_type(column: &str) -> SourceError {
    format!(
        "the column {column} has the wrong type: restore the one that `outbox migrate sql --source` prints"
    )
    .into()
}
