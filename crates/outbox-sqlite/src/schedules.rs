//! Stores the progress of schedules and enqueues their events. Each function runs inside the caller's transaction.

use outbox_store::schedules::{Cursors, Fired, TickEvent};
use rusqlite::{Connection, OptionalExtension, params};
use time::OffsetDateTime;

use crate::error::Error;
use crate::rows;

pub(crate) fn register(conn: &Connection, name: &str) -> Result<(), Error> {
    conn.execute(include_str!("sql/schedule_register.sql"), params![name, rows::now(conn)?])?;
    Ok(())
}

pub(crate) fn cursors(conn: &Connection) -> Result<Cursors, Error> {
    let schedules = rows::query_all(conn, include_str!("sql/schedules.sql"), [], |row| {
        Ok((rows::text(row, 0)?, rows::date(row.get(1)?), rows::date(row.get(2)?)))
    })?;
    Ok(Cursors::new(rows::date(rows::now(conn)?), schedules))
}

pub(crate) fn fire(
    conn: &Connection,
    name: &str,
    tick: OffsetDateTime,
    event: Option<&TickEvent>,
) -> Result<Fired, Error> {
    let overlaps: Option<bool> = conn
        .prepare_cached(include_str!("sql/schedule_advance.sql"))?
        .query_row(params![name, rows::timestamp(tick)], |row| row.get(0))
        .optional()?;
    let Some(overlaps) = overlaps else { return Ok(Fired::AlreadyDone) };
    let Some(event) = event.filter(|event| !(event.skip_overlap && overlaps)) else {
        return Ok(Fired::Skipped);
    };
    let TickEvent { id, queue, event_type, payload, headers, .. } = event;
    let id = id.to_string();
    conn.prepare_cached(include_str!("sql/schedule_enqueue.sql"))?
        .execute(params![id, queue, name, event_type, payload, headers])?;
    conn.prepare_cached("UPDATE outbox_schedules SET last_id = ?2 WHERE name = ?1")?
        .execute(params![name, id])?;
    Ok(Fired::Enqueued)
}
