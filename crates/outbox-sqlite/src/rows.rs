//! Converts between SQLite values and Rust types: timestamps, text, payloads and events.

use bytes::Bytes;
use outbox_store::{Event, Payload, RowRef};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Row};
use serde::de::IgnoredAny;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::error::Error;

/// The `available_at` value of a parked row, which never becomes due.
pub(crate) const INFINITY: i64 = i64::MAX;

/// Returns the database's current time, in milliseconds since the Unix epoch.
pub(crate) fn now(conn: &Connection) -> Result<i64, Error> {
    Ok(conn
        .prepare_cached("SELECT CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)")?
        .query_row([], |row| row.get(0))?)
}

/// Converts a stored timestamp to a date. An out-of-range value, which only manual SQL can produce, becomes
/// the Unix epoch.
pub(crate) fn date(milliseconds: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(milliseconds) * 1_000_000)
        .ok()
        // RFC 3339 has no negative years.
        .filter(|date| date.year() >= 0)
        .unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// Returns `now + delay`, capped just below [`INFINITY`].
pub(crate) fn after(now: i64, delay: std::time::Duration) -> i64 {
    now.saturating_add(milliseconds(delay)).min(INFINITY - 1)
}

pub(crate) fn milliseconds(duration: std::time::Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(INFINITY)
}

pub(crate) fn count(value: i64) -> u32 {
    u32::try_from(value.max(0)).unwrap_or(u32::MAX)
}

pub(crate) fn id(row: &Row<'_>, column: usize) -> Result<Uuid, Error> {
    let text = bytes(row, column)?;
    Uuid::try_parse_ascii(text).map_err(|error| {
        Error::failed(format!(
            "outbox_tasks.id {:?} is not a valid UUID: {error}",
            String::from_utf8_lossy(text)
        ))
    })
}

/// Returns the raw bytes of a text or blob column, or an empty slice for NULL and numbers.
pub(crate) fn bytes<'r>(row: &'r Row<'_>, column: usize) -> Result<&'r [u8], Error> {
    Ok(match row.get_ref(column)? {
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => bytes,
        _ => &[],
    })
}

/// Reads a text column and replaces invalid UTF-8, which message headers and logs cannot carry.
pub(crate) fn text(row: &Row<'_>, column: usize) -> Result<String, Error> {
    Ok(String::from_utf8_lossy(bytes(row, column)?).into_owned())
}

pub(crate) fn optional_text(row: &Row<'_>, column: usize) -> Result<Option<String>, Error> {
    match row.get_ref(column)? {
        ValueRef::Null => Ok(None),
        _ => text(row, column).map(Some),
    }
}

/// Reads an event's payload, without checking whether text is JSON.
pub(crate) fn payload(row: &Row<'_>, column: usize) -> Result<Payload, Error> {
    Ok(match row.get_ref(column)? {
        ValueRef::Text(text) => Payload::Text(Bytes::copy_from_slice(text)),
        ValueRef::Blob(blob) => Payload::Binary(Bytes::copy_from_slice(blob)),
        _ => Payload::Tombstone,
    })
}

/// Decodes a row of `event.sql`. The caller uses [`classify`] to detect JSON payloads later, so that no
/// parsing happens while the write lock is held.
pub(crate) fn event(row: &Row<'_>, seq: i64, is_hold: bool) -> Result<Event, Error> {
    Ok(Event {
        id: id(row, 0)?,
        seq,
        row: RowRef(seq.cast_unsigned()),
        aggregate_type: text(row, 1)?,
        aggregate_id: text(row, 2)?,
        event_type: optional_text(row, 3)?,
        payload: payload(row, 4)?,
        content_type: optional_text(row, 5)?,
        headers: optional_text(row, 6)?,
        destination: optional_text(row, 7)?,
        created_at: date(row.get(8)?),
        retry_count: count(row.get(9)?),
        max_retries: row.get::<_, Option<i64>>(10)?.map(count),
        lost_count: count(row.get(11)?),
        is_hold,
    })
}

/// Marks the event's text payload as JSON if it parses as JSON.
pub(crate) fn classify(event: &mut Event) {
    if let Payload::Text(bytes) = &event.payload
        && is_json(bytes)
    {
        event.payload = Payload::Json(bytes.clone());
    }
}

pub(crate) fn is_json(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

/// Runs a query and decodes every row with `read`.
pub(crate) fn query_all<T>(
    conn: &Connection,
    sql: &str,
    arguments: impl rusqlite::Params,
    read: impl Fn(&Row<'_>) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let mut statement = conn.prepare_cached(sql)?;
    let (mut rows, mut found) = (statement.query(arguments)?, Vec::new());
    while let Some(row) = rows.next()? {
        found.push(read(row)?);
    }
    Ok(found)
}

pub(crate) fn optional_date(row: &Row<'_>, column: usize) -> Result<Option<OffsetDateTime>, Error> {
    Ok(row.get::<_, Option<i64>>(column)?.map(date))
}

/// Converts a date to milliseconds since the Unix epoch.
pub(crate) fn timestamp(time: OffsetDateTime) -> i64 {
    i64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(INFINITY)
}
