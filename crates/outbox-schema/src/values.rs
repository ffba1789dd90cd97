//! SQLite insert statements and their parameters.
//!
//! Compiling a statement takes longer than running it, so a batch is padded to one of a few sizes, whose
//! statements the drivers cache. Splitting the batch instead would need a savepoint to keep it atomic, which a
//! cancelled future would leave open.

use std::borrow::Cow;

use uuid::Uuid;

use crate::batch::{MAX_CHUNK_EVENTS, Table};
use crate::{EnqueueError, NewEvent};

const INSERT: &str = include_str!("sql/sqlite_insert.sql");
const INSERT_RETURNING: &str = include_str!("sql/sqlite_insert_returning.sql");
const ROW: &str = include_str!("sql/sqlite_row.sql");
const BATCH: &str = include_str!("sql/sqlite_batch.sql");

pub(crate) const SELECT_OFFSET: &str = concat!("SELECT ", include_str!("sql/sqlite_offset.sql"));

/// Run this only after a write has failed, for the reason that [`LOCK`] gives.
pub(crate) const IS_SOURCE: &str = include_str!("sql/sqlite_is_source.sql");

/// Waits for the write lock, and inserts nothing. A deferred transaction that read the offset first could not wait for that lock,
/// and would fail with `SQLITE_BUSY`.
pub(crate) const LOCK: &str = "INSERT INTO {table} (id) SELECT NULL WHERE 0";

const PARAMETERS_PER_ROW: usize = 12;

/// The sizes below [`MAX_CHUNK_EVENTS`]. 83 rows fit into the 999 parameters of SQLite before 3.32.
const PADDED_SIZES: [usize; 4] = [1, 16, 83, 250];

/// A SQLite parameter value that both sqlx and rusqlite can bind.
pub(crate) enum Value<'a> {
    Text(Option<Cow<'a, str>>),
    Blob(&'a [u8]),
    Integer(Option<i64>),
}

impl<'a> Value<'a> {
    fn text(text: Option<&'a str>) -> Self {
        Self::Text(text.map(Cow::Borrowed))
    }
}

pub(crate) fn insert(table: &Table, rows: usize) -> String {
    statement(table, INSERT, rows)
}

pub(crate) fn insert_returning(table: &Table, rows: usize) -> String {
    statement(table, INSERT_RETURNING, rows)
}

fn statement(table: &Table, sql: &str, rows: usize) -> String {
    if rows == 1 {
        return table.render(&sql.replace("{rows}", ROW));
    }
    let row = format!("({})", ["?"; PARAMETERS_PER_ROW].join(","));
    let batch = BATCH.replace("{values}", &vec![row.as_str(); padded_size(rows)].join(","));
    table.render(&sql.replace("{rows}", &batch))
}

fn padded_size(rows: usize) -> usize {
    PADDED_SIZES.into_iter().find(|size| *size >= rows).unwrap_or(MAX_CHUNK_EVENTS)
}

/// Returns the parameters for [`insert`] or [`insert_returning`], in bind order.
pub(crate) fn values(events: &[NewEvent]) -> Result<impl Iterator<Item = Value<'_>>, EnqueueError> {
    let ids = events.iter().map(NewEvent::event_id).collect::<Result<Vec<_>, _>>()?;
    let rows = events.len();
    let padding = (0..(padded_size(rows) - rows) * PARAMETERS_PER_ROW).map(|_| Value::Integer(None));
    let limit = (rows != 1).then(|| Value::Integer(i64::try_from(rows).ok()));
    Ok(ids.into_iter().zip(events).flat_map(row).chain(padding).chain(limit))
}

fn row((id, event): (Uuid, &NewEvent)) -> [Value<'_>; PARAMETERS_PER_ROW] {
    [
        Value::Text(Some(id.to_string().into())),
        Value::text(Some(&event.queue)),
        Value::text(Some(&event.aggregate_type)),
        Value::text(Some(&event.aggregate_id)),
        Value::text(event.event_type.as_deref()),
        // SQLite has a single untyped payload column. JSON is stored as TEXT and binary data as BLOB.
        match event.payload.bytes() {
            Some(bytes) => Value::Blob(bytes),
            None => Value::text(event.payload.json()),
        },
        Value::text(event.content_type.as_deref()),
        Value::Text(event.headers_json().map(Cow::Owned)),
        Value::text(event.destination.as_deref()),
        Value::Integer(event.max_retries.map(i64::from)),
        Value::Integer(Some(event.priority.into())),
        Value::Integer(event.delay_ms()),
    ]
}
