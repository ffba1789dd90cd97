//! Enqueues events through rusqlite.
//!
//! [`enqueue`] and [`enqueue_all`] accept a `Transaction`, a `Savepoint` or a `Connection`.
//!
//! ```
//! # fn example(connection: &mut rusqlite::Connection) -> Result<(), Box<dyn std::error::Error>> {
//! use outbox_schema::NewEvent;
//! use outbox_schema::rusqlite::enqueue;
//! use rusqlite::TransactionBehavior;
//!
//! let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
//! tx.execute("INSERT INTO orders (id, total_cents) VALUES ('101', 4200)", [])?;
//! enqueue(&tx, NewEvent::new("Order", "101").event_type("OrderCreated").json_text(r#"{"total_cents": 4200}"#))?;
//! tx.commit()?;
//! # Ok(())
//! # }
//! ```
//!
//! # rusqlite versions
//!
//! Cargo allows only one version of `libsqlite3-sys` in an application, so it normally selects your version
//! of rusqlite for this crate too. There are three exceptions:
//!
//! * If you also use sqlx 0.9, even for PostgreSQL only, you need rusqlite 0.32 to 0.43.
//! * rusqlite 0.42 and 0.43 use the same `libsqlite3-sys`. If you use 0.42, Cargo can add 0.43 as well, and
//!   the compiler reports mismatched `Connection` types. To fix this, run
//!   `cargo update rusqlite@0.43 --precise 0.42.0`.
//! * The SQLite support in `outbox-worker` requires rusqlite 0.39 to 0.43.

use std::collections::HashSet;

use rusqlite::types::Type;
use rusqlite::{Connection, Statement};
use uuid::Uuid;

use crate::batch::{self, Table};
use crate::change::{Change, RunAt};
use crate::values::{self, IS_SOURCE, LOCK, SELECT_OFFSET, Value};
use crate::{EnqueueError, Enqueued, NewEvent, id_with_offset};

/// A handle for enqueueing into an outbox in an attached database.
///
/// For the main database, use this module's free functions.
#[derive(Clone, Debug, Default)]
pub struct Outbox {
    table: Table,
}

impl Outbox {
    /// Returns a handle to the outbox in the attached database `schema`. The name is quoted and used
    /// verbatim.
    ///
    /// Prefer to keep the outbox in the same SQLite file as your own tables. The relay needs WAL mode, in
    /// which a commit to several files is not atomic. After a crash, your data could be committed without its
    /// event, or the event without your data.
    ///
    /// # Errors
    /// Returns [`EnqueueError::Invalid`] if the name is empty or contains NUL, and [`EnqueueError::TooLarge`]
    /// if it is longer than 63 bytes.
    pub fn in_schema(schema: &str) -> Result<Self, EnqueueError> {
        Ok(Self { table: Table::in_schema(schema)? })
    }

    /// Inserts one event into this outbox. See [`enqueue`].
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue`].
    pub fn enqueue(&self, connection: &Connection, event: NewEvent) -> Result<Enqueued, EnqueueError> {
        let mut events = [batch::prepare(event)?];
        replace_keys(connection, &self.table, &mut events)?;
        let inserted = insert(connection, &self.table, &events)?;
        Ok(batch::outcome(events[0].event_id()?, inserted == 1))
    }

    /// Inserts several events into this outbox. See [`enqueue_all`].
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue_all`].
    pub fn enqueue_all(
        &self,
        connection: &Connection,
        events: impl IntoIterator<Item = NewEvent>,
    ) -> Result<Vec<Enqueued>, EnqueueError> {
        let mut events = batch::prepare_all(events)?;
        replace_keys(connection, &self.table, &mut events)?;
        let mut enqueued = Vec::with_capacity(events.len());
        for chunk in batch::chunks(&events) {
            if batch::has_chosen_ids(chunk) {
                let inserted = insert_returning(connection, &self.table, chunk)?;
                enqueued.extend(batch::outcomes_by_id(chunk, inserted)?);
            } else {
                let inserted = insert(connection, &self.table, chunk)?;
                enqueued.extend(batch::outcomes_by_count(chunk, inserted)?);
            }
        }
        Ok(enqueued)
    }

    /// Returns the id of an idempotency key in this outbox. See [`id_for_key`].
    ///
    /// # Errors
    /// Returns the same errors as [`id_for_key`].
    pub fn id_for_key(&self, connection: &Connection, queue: &str, key: &str) -> Result<Uuid, EnqueueError> {
        Ok(id_with_offset(queue, key, offset(connection, &self.table)?))
    }

    /// Cancels a waiting job of this outbox. See [`cancel_job`].
    ///
    /// # Errors
    /// Returns the same errors as [`cancel_job`].
    pub fn cancel_job(&self, connection: &Connection, id: Uuid) -> Result<bool, EnqueueError> {
        change_job(connection, &self.table, id, Change::Cancel)
    }

    /// Changes when a waiting job of this outbox runs. See [`reschedule_job`].
    ///
    /// # Errors
    /// Returns the same errors as [`reschedule_job`].
    pub fn reschedule_job(
        &self,
        connection: &Connection,
        id: Uuid,
        run_at: impl Into<RunAt>,
    ) -> Result<bool, EnqueueError> {
        change_job(connection, &self.table, id, Change::Reschedule(run_at.into()))
    }
}

/// Inserts one event into the outbox as part of the caller's transaction. Outside a transaction, the event
/// commits immediately.
///
/// # Errors
/// Returns an error if the event fails [validation](NewEvent::validate) or the insert fails.
pub fn enqueue(connection: &Connection, event: NewEvent) -> Result<Enqueued, EnqueueError> {
    Outbox::default().enqueue(connection, event)
}

/// Inserts several events in order and returns their outcomes in the same order.
///
/// All events are validated before the first is inserted. Large batches are split into one statement per
/// 1,000 events or 32 MiB of payload.
///
/// # Errors
/// Returns the same errors as [`enqueue`]. Outside a transaction, a batch that needs several statements may
/// be left partly inserted.
pub fn enqueue_all(
    connection: &Connection,
    events: impl IntoIterator<Item = NewEvent>,
) -> Result<Vec<Enqueued>, EnqueueError> {
    Outbox::default().enqueue_all(connection, events)
}

/// Returns the id of the event that has, or would have, the idempotency key `key` in `queue`. It differs between databases.
///
/// This is a read. If it comes first in a deferred transaction, a later write can fail with `SQLITE_BUSY`.
///
/// # Errors
/// Returns the database's error.
pub fn id_for_key(connection: &Connection, queue: &str, key: &str) -> Result<Uuid, EnqueueError> {
    Outbox::default().id_for_key(connection, queue, key)
}

/// Cancels a waiting job as part of the caller's transaction. Later jobs with its ordering key continue.
///
/// Returns `false` and changes nothing if the job is running, finished, a dead letter or unknown.
///
/// # Errors
/// Returns [`EnqueueError::JobInSource`] on a source, and otherwise the database's error.
pub fn cancel_job(connection: &Connection, id: Uuid) -> Result<bool, EnqueueError> {
    Outbox::default().cancel_job(connection, id)
}

/// Changes when a waiting job runs, as part of the caller's transaction. `run_at` is a `Duration` or a `SystemTime`.
///
/// With a future time, the job is delayed, so later jobs with its ordering key pass it. Otherwise it runs as soon as the
/// earlier jobs with its key allow. The attempts that it has used still count.
///
/// Returns `false` and changes nothing if the job is running, finished, a dead letter or unknown.
///
/// # Errors
/// Returns the same errors as [`cancel_job`], and [`EnqueueError::TooLarge`] for a time beyond [`MAX_DELAY`](crate::MAX_DELAY).
pub fn reschedule_job(
    connection: &Connection,
    id: Uuid,
    run_at: impl Into<RunAt>,
) -> Result<bool, EnqueueError> {
    Outbox::default().reschedule_job(connection, id, run_at)
}

fn change_job(
    connection: &Connection,
    table: &Table,
    id: Uuid,
    change: Change,
) -> Result<bool, EnqueueError> {
    let change = change.on_sqlite()?;
    let is_source = || connection.query_row(IS_SOURCE, [table.schema()], |row| row.get(0)).unwrap_or(false);
    let mut statement = match connection.prepare_cached(&table.render(change.sql)) {
        Err(_) if is_source() => return Err(EnqueueError::JobInSource),
        statement => statement?,
    };
    statement.raw_bind_parameter(1, id.to_string())?;
    for (position, time) in (2..).zip(change.times) {
        statement.raw_bind_parameter(position, time)?;
    }
    // Outside a transaction, the commit happens after the last row, and can fail.
    let ids = statement.raw_query().mapped(|row| row.get(0)).collect::<Result<Vec<String>, _>>()?;
    Ok(!ids.is_empty())
}

fn offset(connection: &Connection, table: &Table) -> rusqlite::Result<i64> {
    connection.prepare_cached(&table.render(SELECT_OFFSET))?.query_row([], |row| row.get(0))
}

fn replace_keys(connection: &Connection, table: &Table, events: &mut [NewEvent]) -> rusqlite::Result<()> {
    if batch::has_keys(events) {
        connection.prepare_cached(&table.render(LOCK))?.raw_execute()?;
        batch::replace_keys(events, offset(connection, table)?);
    }
    Ok(())
}

/// Inserts the events and returns the number of new rows.
fn insert(connection: &Connection, table: &Table, events: &[NewEvent]) -> Result<u64, EnqueueError> {
    let mut statement = connection.prepare_cached(&values::insert(table, events.len()))?;
    bind(&mut statement, events)?;
    Ok(statement.raw_execute()? as u64)
}

/// Inserts the events and returns the ids of the new rows.
fn insert_returning(
    connection: &Connection,
    table: &Table,
    events: &[NewEvent],
) -> Result<HashSet<Uuid>, EnqueueError> {
    let mut statement = connection.prepare_cached(&values::insert_returning(table, events.len()))?;
    bind(&mut statement, events)?;
    let mut rows = statement.raw_query();
    let mut ids = HashSet::new();
    while let Some(row) = rows.next()? {
        let id = Uuid::parse_str(row.get_ref(0)?.as_str().map_err(rusqlite::Error::from)?)
            .map_err(|error| rusqlite::Error::FromSqlConversionFailure(0, Type::Text, error.into()))?;
        ids.insert(id);
    }
    Ok(ids)
}

fn bind(statement: &mut Statement<'_>, events: &[NewEvent]) -> Result<(), EnqueueError> {
    for (position, value) in (1..).zip(values::values(events)?) {
        match value {
            Value::Text(text) => statement.raw_bind_parameter(position, text.as_deref())?,
            Value::Blob(bytes) => statement.raw_bind_parameter(position, bytes)?,
            Value::Integer(number) => statement.raw_bind_parameter(position, number)?,
        }
    }
    Ok(())
}
