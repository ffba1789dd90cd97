//! Lists dead letters, optionally filtered by queue or by id.

use outbox_store::{FailedEvent, Selection};
use rusqlite::{Connection, ToSql};
use uuid::Uuid;

use crate::error::Error;
use crate::rows;

/// Returns up to `limit` of the selected dead letters, most recently failed first.
pub(crate) fn failed(
    conn: &Connection,
    selection: &Selection,
    limit: u32,
) -> Result<Vec<FailedEvent>, Error> {
    let (statement, argument) = match selection {
        Selection::All => (include_str!("../sql/status/failed_all.sql"), None),
        Selection::Queue(queue) => (include_str!("../sql/status/failed_queue.sql"), Some(queue.clone())),
        Selection::Ids(ids) => {
            (include_str!("../sql/status/failed_ids.sql"), Some(serde_json::json!(ids).to_string()))
        }
    };
    let mut statement = conn.prepare_cached(statement)?;
    let mut arguments: Vec<&dyn ToSql> = vec![&limit];
    if let Some(argument) = &argument {
        arguments.push(argument);
    }
    let mut found = statement.query(arguments.as_slice())?;
    let mut events = Vec::new();
    while let Some(row) = found.next()? {
        events.push(FailedEvent {
            seq: row.get(0)?,
            id: rows::id(row, 1)?,
            queue: rows::text(row, 2)?,
            aggregate_type: rows::text(row, 3)?,
            aggregate_id: rows::text(row, 4)?,
            event_type: rows::optional_text(row, 5)?,
            retry_count: rows::count(row.get(6)?),
            lost_count: rows::count(row.get(7)?),
            last_error: rows::optional_text(row, 8)?,
            failed_at: rows::date(row.get(9)?),
        });
    }
    Ok(events)
}

/// Returns the ids of the selected dead letters, in seq order.
pub(crate) fn selected_ids(conn: &Connection, selection: &Selection) -> Result<Vec<Uuid>, Error> {
    let mut events = failed(conn, selection, u32::MAX)?;
    events.sort_unstable_by_key(|event| event.seq);
    Ok(events.into_iter().map(|event| event.id).collect())
}
