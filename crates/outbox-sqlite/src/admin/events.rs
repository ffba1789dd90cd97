//! Searches for events and reads the history of an event.

use std::collections::HashMap;

use outbox_store::stored_error::StoredError;
use outbox_store::{
    BacklogSample, EventFilter, EventHistory, EventState, EventTry, FoundEvents, OutstandingWork, Payload,
    PhaseCount, RowKind, SampledRows, StoredEvent, StoredPayload,
};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Row, params};
use uuid::Uuid;

use super::{job_stats, tenants};
use crate::claim::keys::RawText;
use crate::error::Error;
use crate::rows::{self, INFINITY, optional_date, query_all, timestamp};
use crate::stats::queues;

/// A row limit that no queue can reach.
const UNLIMITED: i64 = i64::MAX;

/// Returns the latest `limit` events that match `filter`.
pub(crate) fn find(
    conn: &Connection,
    filter: &EventFilter,
    window: u32,
    limit: u32,
) -> Result<FoundEvents, Error> {
    // Fetch one extra row to detect whether there are more results.
    let limit_and_one = i64::from(limit) + 1;
    let window = i64::from(window);
    let (events, is_complete) = search(conn, filter, window, limit_and_one, stored_event)?;
    Ok(FoundEvents::of(events, limit, is_complete))
}

/// Returns the ids of all events that match `filter`, in seq order.
pub(crate) fn ids(conn: &Connection, filter: &EventFilter) -> Result<Vec<Uuid>, Error> {
    let (mut found, _) =
        search(conn, filter, UNLIMITED, UNLIMITED, |row| Ok((row.get(1)?, rows::id(row, 2)?)))?;
    found.sort_unstable_by_key(|(seq, _): &(i64, Uuid)| *seq);
    Ok(found.into_iter().map(|(_, id)| id).collect())
}

/// Returns the latest events that match `filter`, and whether the search covered all possible matches.
///
/// `window` is the maximum number of rows to scan, and `limit` is the maximum to return. Both limits apply
/// separately to each queue and each kind of row.
fn search<T>(
    conn: &Connection,
    filter: &EventFilter,
    window: i64,
    limit: i64,
    read: impl Fn(&Row<'_>) -> Result<T, Error>,
) -> Result<(Vec<T>, bool), Error> {
    let (mut found, mut is_complete) = (Vec::new(), true);
    if !filter.ids.is_empty() {
        let mut statement = conn.prepare_cached(include_str!("../sql/status/event_history.sql"))?;
        for id in &filter.ids {
            let mut rows = statement.query([id.to_string()])?;
            if let Some(row) = rows.next()? {
                let mut event = stored_event(row)?;
                if filter.tenant.is_some() {
                    event.tenant = tenants::of_delivery(conn, *id)?;
                }
                if filter.fits_ignoring_ids(&event) {
                    found.push(read(row)?);
                }
            }
        }
        return Ok((found, true));
    }
    let statuses: Vec<&str> =
        EventState::ALL.into_iter().filter(|state| filter.wants(*state)).map(EventState::status).collect();
    let statuses = serde_json::json!(statuses).to_string();
    let now = rows::now(conn)?;
    let Some((key_type, key_id)) = filter.key_parts() else { return Ok((found, true)) };
    let queues = match &filter.queue {
        Some(queue) => vec![RawText(queue.clone().into_bytes())],
        None => queues(conn)?,
    };
    for kind in filter.kinds() {
        let sql = match (kind, &key_type) {
            (RowKind::Failed, None) => include_str!("../sql/status/find_dead_letters.sql"),
            _ => include_str!("../sql/status/find_events.sql"),
        };
        let sql = sql.replace("{is_of_tenant}", include_str!("../sql/sources/is_of_tenant.sql"));
        let mut statement = conn.prepare_cached(&sql)?;
        for queue in &queues {
            let mut rows = statement.query(params![
                kind.name(),
                queue,
                statuses,
                filter.event_type,
                key_type,
                key_id,
                filter.error,
                filter.since.map(timestamp),
                filter.until.map(timestamp),
                filter.looks_at(kind, window, limit),
                limit,
                filter.text,
                filter.id_prefix(),
                filter.before.map(|(at, _)| timestamp(at)),
                filter.before.map(|(_, seq)| seq),
                now,
                filter.tenant,
            ])?;
            while let Some(row) = rows.next()? {
                is_complete &= !row.get::<_, bool>(0)?;
                if row.get_ref(1)? != ValueRef::Null {
                    found.push(read(row)?);
                }
            }
        }
    }
    Ok((found, is_complete))
}

/// Decodes a row of `find_events.sql`.
fn stored_event(row: &Row<'_>) -> Result<StoredEvent, Error> {
    let mut event = StoredEvent::new(rows::id(row, 2)?, row.get(1)?, rows::date(row.get(8)?));
    event.queue = rows::text(row, 3)?;
    event.aggregate_type = rows::text(row, 4)?;
    event.aggregate_id = rows::text(row, 5)?;
    event.event_type = rows::optional_text(row, 6)?;
    let failed_at = optional_date(row, 11)?;
    event.state = EventState::of(&rows::text(row, 7)?, failed_at.is_some());
    event.settled_at = failed_at.or(optional_date(row, 10)?);
    if event.settled_at.is_none() {
        let available_at: Option<i64> = row.get(9)?;
        event.is_behind = available_at == Some(INFINITY);
        event.due_at = available_at.filter(|at| *at != INFINITY).map(rows::date);
        event.is_snoozed = row.get("is_snoozed")?;
    }
    event.retry_count = rows::count(row.get(12)?);
    event.max_retries = row.get::<_, Option<i64>>(13)?.map(rows::count);
    event.lost_count = rows::count(row.get(14)?);
    event.last_error = rows::optional_text(row, 15)?;
    event.receipt = rows::optional_text(row, 16)?;
    Ok(event)
}

/// Picks rows at random from the first `window` entries of each of a queue's indexes.
pub(crate) fn sample(conn: &Connection, queue: &str, window: i64) -> Result<BacklogSample, Error> {
    let arguments = params![queue, window, SampledRows::MAX_ROWS];
    let rows = query_all(conn, include_str!("../sql/status/backlog_sample.sql"), arguments, |row| {
        Ok((row.get("kind")?, row.get("total")?, stored_event(row)?))
    })?;
    Ok(BacklogSample::from_rows(rows))
}

/// Counts a queue's dead letters, and picks about `size` of them at random.
pub(crate) fn dead_letter_sample(conn: &Connection, queue: &str, size: u32) -> Result<SampledRows, Error> {
    let arguments = params![queue, OutstandingWork::MAX_BACKLOG_SIZE, size];
    let rows = query_all(conn, include_str!("../sql/status/dead_letter_sample.sql"), arguments, |row| {
        Ok((row.get("total")?, stored_event(row)?))
    })?;
    Ok(SampledRows::from_rows(rows))
}

/// Counts a queue's events in each phase, scanning at most `window` rows for each.
pub(crate) fn phase_counts(conn: &Connection, queue: &str, window: u32) -> Result<Vec<PhaseCount>, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/status/phase_counts.sql"))?;
    Ok(statement.query_row(params![queue, window, rows::now(conn)?], |row| {
        PhaseCount::read_all(|column| Ok((row.get(column)?, row.get(column + 1)?)))
    })?)
}

/// Returns the payloads of events, but only the size of those that are larger than `max_bytes`.
pub(crate) fn payloads(
    conn: &Connection,
    ids: &[Uuid],
    max_bytes: u32,
) -> Result<HashMap<Uuid, StoredPayload>, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/status/payload.sql"))?;
    let mut payloads = HashMap::new();
    for id in ids {
        let mut found = statement.query(params![id.to_string(), max_bytes])?;
        let Some(row) = found.next()? else { continue };
        let payload = match row.get_ref(1)? {
            ValueRef::Null => StoredPayload::TooLarge(row.get(0)?),
            _ => StoredPayload::Bytes(rows::bytes(row, 1)?.to_vec()),
        };
        payloads.insert(*id, payload);
    }
    Ok(payloads)
}

/// Returns an event with its payload, claim, failed attempts and operator actions.
pub(crate) fn history(conn: &Connection, id: Uuid) -> Result<Option<EventHistory>, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/status/event_history.sql"))?;
    let mut found = statement.query([id.to_string()])?;
    let Some(row) = found.next()? else { return Ok(None) };
    let mut history = EventHistory::new(stored_event(row)?, rows::payload(row, 17)?);
    if let Payload::Text(text) = &history.payload
        && rows::is_json(text)
    {
        history.payload = Payload::Json(text.clone());
    }
    history.content_type = rows::optional_text(row, 18)?;
    history.headers = rows::optional_text(row, 19)?;
    history.destination = rows::optional_text(row, 20)?;
    history.claim = rows::optional_text(row, 21)?.zip(optional_date(row, 22)?);
    if history.event.last_error.as_deref().map(StoredError::parse) == Some(StoredError::Snoozed) {
        let sql = "SELECT count, reason FROM outbox_snoozes WHERE seq = ?1";
        let mut snoozes =
            query_all(conn, sql, [history.event.seq], |row| Ok((row.get(0)?, rows::optional_text(row, 1)?)))?;
        (history.snooze_count, history.snooze_reason) = snoozes.pop().unwrap_or_default();
    }
    if history.claim.is_some() {
        history.run = job_stats::runs(conn, &history.event.queue, Some(id))?.pop().map(|(.., run)| run);
    }
    let tries = query_all(
        conn,
        "SELECT at, error, worker FROM outbox_tries WHERE seq = ?1 ORDER BY at, rowid",
        [history.event.seq],
        |row| {
            Ok((
                EventTry { at: rows::date(row.get(0)?), error: rows::text(row, 1)? },
                rows::optional_text(row, 2)?,
            ))
        },
    )?;
    history.set_tries(tries);
    history.actions = query_all(
        conn,
        "SELECT action FROM outbox_action_events WHERE id = ?1 ORDER BY action",
        [id.to_string()],
        |row| Ok(row.get(0)?),
    )?;
    history.deliveries = super::audit_log::deliveries(conn, id)?;
    Ok(Some(history))
}
