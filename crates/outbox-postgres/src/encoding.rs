//! Support for databases whose encoding is not UTF8.
//!
//! The server fails a whole statement if one value cannot be converted to or from UTF-8. Statements therefore
//! mark stored text as `/*escape*/(column)`. Parameters that send such text back to the server are marked as
//! `/*unescape*/($1)` or `/*unescape_each*/($1)`. In a UTF8 database these markers remain SQL comments and
//! have no effect. In other databases, the markers are replaced with function calls.

use std::fmt::Write;

use outbox_store::{Event, Payload, StoreError};
use sqlx::postgres::PgArguments;
use sqlx::query::Query;
use sqlx::{AssertSqlSafe, Execute, Postgres};

use crate::sql::Schema;

/// The prefix that `outbox_escape_text_v1` gives to a value that it escapes.
pub(crate) const ESCAPED_PREFIX: &[u8] = b"[unconvertible bytes] ";

const MARKS: [(&str, &str); 3] = [
    ("/*escape*/", "{schema}.outbox_escape_text_v1"),
    ("/*unescape*/", "{schema}.outbox_unescape_text_v1"),
    ("/*unescape_each*/", "{schema}.outbox_unescape_texts_v1"),
];

/// Replaces markers such as `/*escape*/` in a query with calls to the escaping functions.
pub(crate) fn with_escaping<'q>(
    schema: &Schema,
    mut query: Query<'q, Postgres, PgArguments>,
) -> Result<Query<'q, Postgres, PgArguments>, StoreError> {
    let arguments = query.take_arguments().map_err(StoreError::Failed)?.unwrap_or_default();
    let mut sql = query.sql().as_str().to_owned();
    for (mark, function) in MARKS {
        sql = sql.replace(mark, &schema.render(function));
    }
    // Safe: only fixed function names and the quoted schema name were inserted.
    Ok(sqlx::query_with(AssertSqlSafe(sql), arguments))
}

/// Marks a claimed event as unreadable if any of its columns could not be converted to UTF-8.
pub(crate) fn reject_escaped(event: &mut Event) {
    let json = if let Payload::Json(json) = &event.payload { Some(&json[..]) } else { None };
    let columns = [
        ("aggregate_type", Some(event.aggregate_type.as_bytes())),
        ("aggregate_id", Some(event.aggregate_id.as_bytes())),
        ("event_type", event.event_type.as_deref().map(str::as_bytes)),
        ("payload", json),
        ("content_type", event.content_type.as_deref().map(str::as_bytes)),
        ("headers", event.headers.as_deref().map(str::as_bytes)),
        ("destination", event.destination.as_deref().map(str::as_bytes)),
    ];
    let escaped =
        columns.into_iter().find_map(|(name, value)| value?.starts_with(ESCAPED_PREFIX).then_some(name));
    if let Some(column) = escaped {
        event.mark_unreadable(column);
    }
}

/// Writes non-ASCII characters as JSON's `\uXXXX`, which every encoding can store.
pub(crate) fn to_ascii(text: &str) -> String {
    let mut ascii = String::with_capacity(text.len());
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(byte.into()),
            _ => {
                let _ = write!(ascii, "\\u{unit:04x}");
            }
        }
    }
    ascii
}
