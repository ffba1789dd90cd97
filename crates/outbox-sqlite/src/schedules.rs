//! Stores schedules and enqueues their events. Each function runs inside the caller's transaction.

use outbox_store::EventState;
use outbox_store::schedules::{NewRun, Run, ScheduleRow, WaitingRetry};
use rusqlite::{Connection, OptionalExtension, Row, params};
use time::OffsetDateTime;

use crate::error::Error;
use crate::rows;

pub(crate) fn register(conn: &Connection, name: &str) -> Result<(), Error> {
    conn.execute(include_str!("sql/schedules/schedule_register.sql"), params![name, rows::now(conn)?])?;
    Ok(())
}

pub(crate) fn read(conn: &Connection) -> Result<(OffsetDateTime, Vec<ScheduleRow>), Error> {
    let schedules = rows::query_all(conn, include_str!("sql/schedules/schedules.sql"), [], |row| {
        Ok(ScheduleRow {
            name: rows::text(row, 0)?,
            revision: row.get(1)?,
            created_at: rows::date(row.get(2)?),
            last_tick: rows::date(row.get(3)?),
            checked_until: optional_date(row, 4)?,
            paused_at: optional_date(row, 5)?,
            state: rows::text(row, 6)?,
            last_run: event_state(row, 7)?,
            last_completed: optional_date(row, 9)?,
        })
    })?;
    Ok((rows::date(rows::now(conn)?), schedules))
}

pub(crate) fn definition(conn: &Connection, name: &str) -> Result<Option<String>, Error> {
    let select = "SELECT definition FROM outbox_schedules WHERE name = ?1";
    Ok(conn.query_row(select, [name], |row| row.get(0)).optional()?.flatten())
}

fn event_id(conn: &Connection, run: &NewRun) -> Result<String, Error> {
    if run.is_manual {
        return Ok(run.id.to_string());
    }
    let last_bits = (run.id.as_u64_pair().1 & ((1 << 48) - 1)).cast_signed();
    let mut select = conn.prepare_cached(include_str!("sql/schedules/tick_id.sql"))?;
    Ok(select.query_row(params![run.id.to_string(), last_bits], |row| row.get(0))?)
}

pub(crate) fn save(
    conn: &Connection,
    row: &ScheduleRow,
    definition: Option<&str>,
    run: Option<&NewRun>,
) -> Result<bool, Error> {
    let (name, id) = (&row.name, run.map(|run| event_id(conn, run)).transpose()?);
    let saved = conn.prepare_cached(include_str!("sql/schedules/schedule_save.sql"))?.execute(params![
        name,
        row.revision,
        rows::timestamp(row.created_at),
        rows::timestamp(row.last_tick),
        row.checked_until.map(rows::timestamp),
        row.paused_at.map(rows::timestamp),
        row.state,
        definition,
        id,
    ])?;
    if let Some(run) = run.filter(|_| saved > 0) {
        let NewRun { queue, event_type, payload, headers, max_retries, is_manual, .. } = run;
        let (scheduled_at, now) = (rows::timestamp(run.scheduled_at), rows::now(conn)?);
        conn.prepare_cached(include_str!("sql/schedules/schedule_enqueue.sql"))?.execute(params![
            id,
            queue,
            name,
            event_type,
            payload,
            headers,
            max_retries
        ])?;
        conn.prepare_cached(include_str!("sql/schedules/schedule_run_insert.sql"))?.execute(params![
            name,
            scheduled_at,
            id,
            is_manual,
            now
        ])?;
        conn.prepare_cached(include_str!("sql/schedules/schedule_runs_prune.sql"))?
            .execute(params![name, now])?;
    }
    Ok(saved > 0)
}

pub(crate) fn confirm(
    conn: &Connection,
    revisions: &[(String, i64)],
    until: OffsetDateTime,
) -> Result<(), Error> {
    let mut confirm = conn.prepare_cached(include_str!("sql/schedules/schedule_confirm.sql"))?;
    for (name, revision) in revisions {
        if confirm.execute(params![name, revision, rows::timestamp(until)])? > 0 {
            conn.prepare_cached(include_str!("sql/schedules/schedule_runs_copy.sql"))?.execute([name])?;
        }
    }
    Ok(())
}

pub(crate) fn runs(conn: &Connection, name: &str, limit: u32) -> Result<Vec<Run>, Error> {
    rows::query_all(conn, include_str!("sql/schedules/schedule_runs.sql"), params![name, limit], |row| {
        Ok(Run {
            id: rows::id(row, 0)?,
            scheduled_at: rows::date(row.get(1)?),
            is_manual: row.get(2)?,
            state: event_state(row, 3)?,
            finished_at: optional_date(row, 5)?,
            retry_count: rows::count(row.get(6)?),
            last_error: rows::optional_text(row, 7)?,
        })
    })
}

pub(crate) fn waiting_retry(
    conn: &Connection,
    name: &str,
    queue: &str,
) -> Result<Option<WaitingRetry>, Error> {
    let arguments = params![name, queue, rows::now(conn)?];
    let mut found =
        rows::query_all(conn, include_str!("sql/schedules/schedule_waiting_retry.sql"), arguments, |row| {
            Ok(WaitingRetry {
                id: rows::id(row, 0)?,
                retry_count: rows::count(row.get(1)?),
                due_at: rows::date(row.get(2)?),
                is_ordered: row.get(3)?,
            })
        })?;
    Ok(found.pop())
}

pub(crate) fn retry_early(conn: &Connection, retry: &WaitingRetry, counts: bool) -> Result<(), Error> {
    let arguments = params![retry.id.to_string(), retry.retry_count, counts, rows::now(conn)?];
    conn.execute(include_str!("sql/schedules/schedule_retry_early.sql"), arguments)?;
    Ok(())
}

fn optional_date(row: &Row<'_>, column: usize) -> Result<Option<OffsetDateTime>, Error> {
    Ok(row.get::<_, Option<i64>>(column)?.map(rows::date))
}

/// Reads a status, and from the next column whether `failed_at` is set.
fn event_state(row: &Row<'_>, column: usize) -> Result<Option<EventState>, Error> {
    let has_failed = row.get(column + 1)?;
    Ok(rows::optional_text(row, column)?.map(|status| EventState::of(&status, has_failed)))
}
