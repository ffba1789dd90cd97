//! Queries and changes for the operator commands and the web console.

pub(crate) mod change;

use std::time::Duration;

use async_trait::async_trait;
use outbox_store::{
    Action, AdminStore, BlockedKey, Change, EventFilter, EventHistory, EventState, EventTry, FoundEvents,
    Payload, RelayHeartbeat, Session, StoreError, StoredEvent,
};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Row, params};
use time::OffsetDateTime;
use tokio::time::timeout;
use uuid::Uuid;

use crate::admin::change::change_events;
use crate::error::Error;
use crate::keys::RawText;
use crate::rows::{self, INFINITY};
use crate::stats::queues;
use crate::store::SqliteStore;

/// If the write lock cannot be acquired within this time, the database is reported as locked.
const WRITE_LOCK_PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A row limit that no queue can reach.
const UNLIMITED: i64 = i64::MAX;

#[async_trait]
impl AdminStore for SqliteStore {
    async fn find(&self, filter: &EventFilter, window: u32, limit: u32) -> Result<FoundEvents, StoreError> {
        let filter = filter.clone();
        // Fetch one extra row to detect whether there are more results.
        let limit_and_one = i64::from(limit) + 1;
        let window = i64::from(window);
        self.read(move |conn| {
            let (events, is_complete) = search(conn, &filter, window, limit_and_one, stored_event)?;
            Ok(FoundEvents::of(events, limit, is_complete))
        })
        .await
    }

    async fn ids(&self, filter: &EventFilter) -> Result<Vec<Uuid>, StoreError> {
        let filter = filter.clone();
        self.read(move |conn| {
            let (mut found, _) =
                search(conn, &filter, UNLIMITED, UNLIMITED, |row| Ok((row.get(1)?, rows::id(row, 2)?)))?;
            found.sort_unstable_by_key(|(seq, _): &(i64, Uuid)| *seq);
            Ok(found.into_iter().map(|(_, id)| id).collect())
        })
        .await
    }

    async fn story(&self, id: Uuid) -> Result<Option<EventHistory>, StoreError> {
        self.read(move |conn| history(conn, id)).await
    }

    async fn change(&self, change: &Change, ids: &[Uuid], action: Option<i64>) -> Result<u64, StoreError> {
        let (kind, ids) = (change.clone(), ids.to_vec());
        let changed = self.write(move |conn| change_events(conn, &kind, &ids, action)).await?;
        self.wake_claimers();
        Ok(changed)
    }

    async fn begin_action(&self, who: &str, what: &str, filter: &str) -> Result<i64, StoreError> {
        let texts = [who, what, filter].map(str::to_owned);
        self.write(move |conn| {
            conn.prepare_cached(include_str!("../sql/action_begin.sql"))?.execute(texts)?;
            Ok(conn.last_insert_rowid())
        })
        .await
    }

    async fn actions(&self, limit: u32) -> Result<Vec<Action>, StoreError> {
        self.read(move |conn| {
            query_all(conn, include_str!("../sql/actions.sql"), [limit], |row| {
                let (who, what, filter) = (rows::text(row, 2)?, rows::text(row, 3)?, rows::text(row, 4)?);
                let mut action = Action::new(row.get(0)?, rows::date(row.get(1)?), who, what, filter);
                action.events = row.get(5)?;
                action.undone_at = optional_date(row, 6)?;
                Ok(action)
            })
        })
        .await
    }

    async fn events_of(&self, action: i64) -> Result<Vec<(Uuid, String)>, StoreError> {
        self.read(move |conn| {
            query_all(conn, include_str!("../sql/action_events.sql"), [action], |row| {
                Ok((rows::id(row, 0)?, rows::text(row, 1)?))
            })
        })
        .await
    }

    async fn undone(&self, action: i64) -> Result<bool, StoreError> {
        self.write(move |conn| {
            let now = rows::now(conn)?;
            Ok(conn.prepare_cached(include_str!("../sql/action_undone.sql"))?.execute([action, now])? > 0)
        })
        .await
    }

    async fn tell(&self, relay: &RelayHeartbeat) -> Result<(), StoreError> {
        let relay = relay.clone();
        self.write(move |conn| {
            let (now, started_at) = (rows::now(conn)?, timestamp(relay.started_at));
            conn.prepare_cached(include_str!("../sql/relay_heartbeat.sql"))?.execute(params![
                relay.relay,
                relay.version.unwrap_or_default(),
                relay.host,
                started_at,
                now,
                relay.has_stopped,
                relay.report
            ])?;
            Ok(())
        })
        .await
    }

    async fn relays(&self) -> Result<Vec<RelayHeartbeat>, StoreError> {
        self.read(|conn| {
            query_all(conn, include_str!("../sql/relays.sql"), [rows::now(conn)?], |row| {
                let started_at = rows::date(row.get(3)?);
                let mut heartbeat = RelayHeartbeat::new(rows::text(row, 0)?, rows::text(row, 2)?, started_at);
                heartbeat.version = rows::optional_text(row, 1)?;
                heartbeat.silent_for = Duration::from_millis(row.get::<_, i64>(4)?.max(0).cast_unsigned());
                heartbeat.has_stopped = row.get(5)?;
                heartbeat.report = rows::text(row, 6)?;
                Ok(heartbeat)
            })
        })
        .await
    }

    async fn forget_queue(&self, queue: &str) -> Result<bool, StoreError> {
        let queue = queue.to_owned();
        self.write(move |conn| {
            Ok(conn.prepare_cached(include_str!("../sql/queue_forget.sql"))?.execute([queue])? > 0)
        })
        .await
    }

    async fn blocked_keys(&self, limit: u32) -> Result<Vec<BlockedKey>, StoreError> {
        self.read(move |conn| {
            let arguments = [i64::from(limit), rows::now(conn)?];
            query_all(conn, include_str!("../sql/blocked_keys.sql"), arguments, |row| {
                let key = (rows::text(row, 1)?, rows::text(row, 2)?);
                let held_for = Duration::from_millis(row.get::<_, i64>(3)?.max(0).cast_unsigned());
                let mut blocked = BlockedKey::new(rows::text(row, 0)?, key, held_for);
                blocked.reason = rows::optional_text(row, 4)?;
                blocked.waiting = row.get(9)?;
                if row.get_ref(5)? != ValueRef::Null {
                    let state = EventState::of(&rows::text(row, 7)?, row.get(8)?);
                    blocked.head = Some((rows::id(row, 5)?, rows::optional_text(row, 6)?, state));
                }
                Ok(blocked)
            })
        })
        .await
    }

    /// Returns one placeholder session if another connection holds the write lock. SQLite cannot identify
    /// that connection.
    async fn sessions(&self) -> Result<Vec<Session>, StoreError> {
        match timeout(WRITE_LOCK_PROBE_TIMEOUT, self.write(|_| Ok(()))).await {
            Ok(Ok(())) => Ok(Vec::new()),
            Ok(Err(error)) if !matches!(error, StoreError::Conflict(_)) => Err(error),
            _ => {
                let mut session = Session::new(0, WRITE_LOCK_PROBE_TIMEOUT);
                session.locks_table = true;
                Ok(vec![session])
            }
        }
    }

    async fn tidy(&self) -> Result<bool, StoreError> {
        self.write(|conn| {
            let now = rows::now(conn)?;
            let delete =
                |old: &str| -> Result<usize, Error> { Ok(conn.prepare_cached(old)?.execute([now])?) };
            delete(include_str!("../sql/tidy_relays.sql"))?;
            let tries = delete(include_str!("../sql/tidy_attempts.sql"))?;
            let events = delete(include_str!("../sql/tidy_actions.sql"))?;
            Ok(tries.max(events) == 1000)
        })
        .await
    }
}

/// Returns the latest events that match `filter`, and whether the search covered all possible matches.
///
/// At most `window` rows are scanned and `limit` returned for each queue and each kind of row (ready, parked,
/// failed or settled).
fn search<T>(
    conn: &Connection,
    filter: &EventFilter,
    window: i64,
    limit: i64,
    read: impl Fn(&Row<'_>) -> Result<T, Error>,
) -> Result<(Vec<T>, bool), Error> {
    let (mut found, mut is_complete) = (Vec::new(), true);
    if !filter.ids.is_empty() {
        let mut statement = conn.prepare_cached(include_str!("../sql/event_history.sql"))?;
        for id in &filter.ids {
            let mut rows = statement.query([id.to_string()])?;
            if let Some(row) = rows.next()?
                && filter.fits(&stored_event(row)?)
            {
                found.push(read(row)?);
            }
        }
        return Ok((found, true));
    }
    let statuses: Vec<&str> =
        EventState::ALL.into_iter().filter(|state| filter.wants(*state)).map(EventState::status).collect();
    let statuses = serde_json::json!(statuses).to_string();
    let (key_type, key_id) = filter.key.clone().unzip();
    let queues = match &filter.queue {
        Some(queue) => vec![RawText(queue.clone().into_bytes())],
        None => queues(conn)?,
    };
    let mut statement = conn.prepare_cached(include_str!("../sql/find_events.sql"))?;
    for queue in &queues {
        for kind in filter.kinds() {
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
                limit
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
    }
    event.retry_count = rows::count(row.get(12)?);
    event.max_retries = row.get::<_, Option<i64>>(13)?.map(rows::count);
    event.lost_count = rows::count(row.get(14)?);
    event.last_error = rows::optional_text(row, 15)?;
    event.receipt = rows::optional_text(row, 16)?;
    Ok(event)
}

fn history(conn: &Connection, id: Uuid) -> Result<Option<EventHistory>, Error> {
    let mut statement = conn.prepare_cached(include_str!("../sql/event_history.sql"))?;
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
    history.tries = query_all(conn, include_str!("../sql/event_attempts.sql"), [history.event.seq], |row| {
        Ok(EventTry { at: rows::date(row.get(0)?), error: rows::text(row, 1)? })
    })?;
    history.actions =
        query_all(conn, include_str!("../sql/event_actions.sql"), [id.to_string()], |row| Ok(row.get(0)?))?;
    Ok(Some(history))
}

fn query_all<T>(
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

fn optional_date(row: &Row<'_>, column: usize) -> Result<Option<OffsetDateTime>, Error> {
    Ok(row.get::<_, Option<i64>>(column)?.map(rows::date))
}

fn timestamp(time: OffsetDateTime) -> i64 {
    i64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(INFINITY)
}
