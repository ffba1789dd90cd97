//! Reads the evidence for `outbox why`: outstanding work, blocked keys, postponed events, open claims and locks.

use std::time::Duration;

use outbox_store::stored_error::{INTERRUPTED, NO_HANDLER};
use outbox_store::{
    BlockedKey, EventState, HeldEvent, Hold, OpenClaims, OutstandingRow, OutstandingWork, PostponedEvents,
    RowLock, Session, StoreError,
};
use sqlx::Row;
use sqlx::postgres::PgRow;

use super::seconds;
use crate::shared::Shared;
use crate::wire::{big_count, count, millis, read};

/// The number of rows of each kind, per queue, that are inspected for row locks.
const ROW_LOCK_WINDOW: i64 = 1000;

/// A transaction of unknown age is reported only if it still holds its row locks after this delay. Otherwise
/// it could be a relay's claim.
const HIDDEN_LOCK_DELAY: Duration = Duration::from_millis(500);

/// A standby is reported as missing only if the same evidence remains after this delay.
const MISSING_STANDBY_DELAY: Duration = Duration::from_secs(1);

pub(super) async fn outstanding(
    shared: &Shared,
    queue: &str,
    successes: &[(String, Duration)],
) -> Result<OutstandingWork, StoreError> {
    let (types, ages): (Vec<_>, Vec<_>) =
        successes.iter().map(|(name, age)| (name.clone(), millis(*age))).unzip();
    let query = shared.query(&shared.statements.outstanding).bind(queue).bind(OutstandingWork::MAX_ROWS);
    let query = query.bind(shared.scan_starts.of(queue)).bind(OutstandingWork::MAX_RETRIED_ROWS);
    let query = query.bind(INTERRUPTED).bind(NO_HANDLER).bind(i64::from(OutstandingWork::SEVERAL));
    let rows = shared.rows(&shared.slow, query.bind(types).bind(ages)).await?;
    Ok(OutstandingWork::from_rows(read(&rows, |row| Ok((row.try_get("kind")?, outstanding_row(row)?)))?))
}

pub(super) fn outstanding_row(row: &sqlx::postgres::PgRow) -> sqlx::Result<OutstandingRow> {
    Ok(OutstandingRow {
        id: row.try_get("id")?,
        seq: row.try_get("seq")?,
        key: (row.try_get("aggregate_type")?, row.try_get("aggregate_id")?),
        age: seconds(row, "age")?,
        count: big_count(row, "count")?,
    })
}

pub(super) async fn blocked_keys(shared: &Shared, limit: u32) -> Result<Vec<BlockedKey>, StoreError> {
    let query = shared.query(&shared.statements.blocked_keys).bind(i64::from(limit));
    read(&shared.rows(&shared.slow, query).await?, |row| {
        let key = (row.try_get("aggregate_type")?, row.try_get("aggregate_id")?);
        let mut blocked = BlockedKey::new(row.try_get("queue")?, key, seconds(row, "held_for")?);
        blocked.reason = row.try_get("reason")?;
        blocked.waiting = big_count(row, "waiting")?;
        blocked.is_capped = blocked.waiting >= big_count(row, "cap")?;
        if let Some(id) = row.try_get("id")? {
            let state = EventState::of(row.try_get("status")?, row.try_get("is_failed")?);
            blocked.head = Some((id, row.try_get("event_type")?, state));
        }
        Ok(blocked)
    })
}

pub(super) async fn postponed(shared: &Shared, window: u32) -> Result<Vec<PostponedEvents>, StoreError> {
    let query = shared.query(&shared.statements.postponed).bind(i64::from(window));
    let rows = read(&shared.rows(&shared.slow, query).await?, |row| {
        let mut group = PostponedEvents {
            queue: row.try_get("queue")?,
            error: row.try_get("error")?,
            destination: row.try_get("destination")?,
            is_snoozed: row.try_get("is_snoozed")?,
            events: big_count(row, "events")?,
            attempts: count(row, "attempts")?,
            waited: seconds(row, "waited")?,
            due_in: seconds(row, "due_in")?,
            is_capped: row.try_get("is_capped")?,
            example: row.try_get("example")?,
            ..PostponedEvents::default()
        };
        group.types.insert(row.try_get("event_type")?, group.events);
        Ok(group)
    })?;
    Ok(PostponedEvents::combine_types(rows))
}

pub(super) async fn open_claims(shared: &Shared, overdue: Duration) -> Result<Vec<OpenClaims>, StoreError> {
    let query = shared.query(&shared.statements.open_claims).bind(millis(overdue));
    read(&shared.rows(&shared.slow, query).await?, |row| {
        Ok(OpenClaims {
            queue: row.try_get("queue")?,
            relay: row.try_get("relay")?,
            events: big_count(row, "events")?,
            overdue: big_count(row, "overdue")?,
            expires_in: seconds(row, "expires_in")?,
        })
    })
}

pub(super) async fn holds(shared: &Shared) -> Result<Vec<Hold>, StoreError> {
    read(&shared.rows(&shared.slow, shared.query(&shared.statements.holds)).await?, |row| {
        Ok(Hold {
            queue: row.try_get("queue")?,
            action: row.try_get("action")?,
            is_running: row.try_get("is_running")?,
        })
    })
}

pub(super) async fn held_events(
    shared: &Shared,
    queue: &str,
    window: u32,
) -> Result<Vec<HeldEvent>, StoreError> {
    let query = shared.query(&shared.statements.held_events).bind(queue).bind(i64::from(window));
    read(&shared.rows(&shared.slow, query).await?, |row| {
        let key = (row.try_get("aggregate_type")?, row.try_get("aggregate_id")?);
        let has_blocks: bool = row.try_get("has_blocks")?;
        Ok(HeldEvent { id: row.try_get("id")?, ordering_key: has_blocks.then_some(key) })
    })
}

pub(super) async fn sessions(shared: &Shared) -> Result<Vec<Session>, StoreError> {
    let query = shared.query(&shared.statements.sessions).bind(shared.schema.name().to_owned());
    read(&shared.rows(&shared.slow, query).await?, |row| {
        let mut session = read_session(row)?;
        session.locks_table = row.try_get("locks_table")?;
        session.blocks_reads = row.try_get("blocks_reads")?;
        session.spares_delivery = row.try_get("spares_delivery")?;
        session.waiter = row.try_get::<Option<i64>, _>("waiter_pid")?.zip(row.try_get("waiter_query")?);
        Ok(session)
    })
}

pub(super) async fn missing_standby(shared: &Shared) -> Result<Option<String>, StoreError> {
    let earlier = sample_missing_standby(shared).await?;
    if earlier.is_empty() {
        return Ok(None);
    }
    tokio::time::sleep(MISSING_STANDBY_DELAY).await;
    let later = sample_missing_standby(shared).await?;
    Ok(later.into_iter().find(|found| earlier.contains(found)).map(|(names, _)| names))
}

async fn sample_missing_standby(shared: &Shared) -> Result<Vec<(String, String)>, StoreError> {
    match shared.rows(&shared.slow, shared.query(&shared.statements.missing_standby)).await {
        // A hosted database may withhold its replication state.
        Err(StoreError::Unfit(_) | StoreError::Failed(_)) => Ok(Vec::new()),
        rows => read(&rows?, |row| Ok((row.try_get("names")?, row.try_get("evidence")?))),
    }
}

pub(super) async fn row_locks(shared: &Shared) -> Result<Vec<RowLock>, StoreError> {
    let mut locks = sample_row_locks(shared).await?;
    if locks.iter().any(|(_, lock)| lock.session.is_hidden) {
        tokio::time::sleep(HIDDEN_LOCK_DELAY).await;
        let later = sample_row_locks(shared).await?;
        locks.retain(|(transaction, _)| later.iter().any(|(other, _)| other == transaction));
    }
    Ok(locks.into_iter().map(|(_, lock)| lock).collect())
}

/// Returns the current row locks, each with the id of its transaction.
async fn sample_row_locks(shared: &Shared) -> Result<Vec<(String, RowLock)>, StoreError> {
    let query = shared.query(&shared.statements.row_locks).bind(ROW_LOCK_WINDOW);
    read(&shared.rows(&shared.slow, query).await?, |row| {
        let mut lock = RowLock::new(row.try_get("queue")?, read_session(row)?);
        lock.events = row.try_get::<Option<i64>, _>("events")?.map(i64::cast_unsigned);
        Ok((row.try_get("xid")?, lock))
    })
}

fn read_session(row: &PgRow) -> Result<Session, sqlx::Error> {
    let mut session = Session::new(row.try_get("pid")?, Duration::ZERO);
    (session.application, session.user) = (row.try_get("application")?, row.try_get("role")?);
    session.is_hidden = row.try_get::<Option<f64>, _>("open_for")?.is_none();
    if !session.is_hidden {
        (session.open_for, session.query) = (seconds(row, "open_for")?, row.try_get("query")?);
    }
    Ok(session)
}
