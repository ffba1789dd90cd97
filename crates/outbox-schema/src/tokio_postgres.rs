//! Enqueues events through tokio-postgres.
//!
//! [`enqueue`] and [`enqueue_all`] accept a `Transaction` or a `Client`, including one borrowed from a pool.
//!
//! ```
//! # async fn example(client: &mut tokio_postgres::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use outbox_schema::NewEvent;
//! use outbox_schema::tokio_postgres::enqueue;
//!
//! let tx = client.transaction().await?;
//! tx.execute("INSERT INTO orders (id, total_cents) VALUES ('101', 4200)", &[]).await?;
//! enqueue(&tx, NewEvent::new("Order", "101").event_type("OrderCreated").json_text(r#"{"total_cents": 4200}"#)).await?;
//! tx.commit().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Each statement takes one round trip. No named prepared statements are used, so this module also works
//! behind a transaction pooler.

use std::collections::HashSet;

use tokio_postgres::GenericClient;
use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

use crate::batch::{self, Table};
use crate::change::{Change, RunAt};
use crate::columns::{self, Columns, Fields, INSERT, INSERT_RETURNING, IS_SOURCE, SELECT_SAMPLE_ID};
use crate::{EnqueueError, Enqueued, NewEvent, id_with_offset};

/// A handle for enqueueing into an outbox in a specific schema.
///
/// For the default schema, use this module's free functions.
#[derive(Clone, Debug, Default)]
pub struct Outbox {
    table: Table,
}

impl Outbox {
    /// Returns a handle to the outbox in `schema`, which must match the relay's `store.postgres.schema`
    /// or `source.schema`. The name is quoted and used verbatim.
    ///
    /// # Errors
    /// Returns [`EnqueueError::Invalid`] if the name is empty or contains NUL, and [`EnqueueError::TooLarge`]
    /// if it is longer than 63 bytes. PostgreSQL would truncate a longer name.
    pub fn in_schema(schema: &str) -> Result<Self, EnqueueError> {
        Ok(Self { table: Table::in_schema(schema)? })
    }

    /// Inserts one event into this outbox. See [`enqueue`].
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue`].
    pub async fn enqueue<C: GenericClient + Sync + ?Sized>(
        &self,
        client: &C,
        event: NewEvent,
    ) -> Result<Enqueued, EnqueueError> {
        let event = batch::prepare(event)?;
        if let Some(key) = event.get_idempotency_key() {
            return insert_key(client, &self.table, key, &event).await;
        }
        let inserted = insert(client, &self.table, std::slice::from_ref(&event)).await?;
        Ok(batch::outcome(event.event_id()?, inserted == 1))
    }

    /// Inserts several events into this outbox. See [`enqueue_all`].
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue_all`].
    pub async fn enqueue_all<C: GenericClient + Sync + ?Sized>(
        &self,
        client: &C,
        events: impl IntoIterator<Item = NewEvent>,
    ) -> Result<Vec<Enqueued>, EnqueueError> {
        let mut events = batch::prepare_all(events)?;
        if batch::has_keys(&events) {
            batch::replace_keys(&mut events, offset(client, &self.table).await?);
        }
        let mut enqueued = Vec::with_capacity(events.len());
        for chunk in batch::chunks(&events) {
            if batch::has_chosen_ids(chunk) {
                let inserted = insert_returning(client, &self.table, chunk).await?;
                enqueued.extend(batch::outcomes_by_id(chunk, inserted)?);
            } else {
                let inserted = insert(client, &self.table, chunk).await?;
                enqueued.extend(batch::outcomes_by_count(chunk, inserted)?);
            }
        }
        Ok(enqueued)
    }

    /// Returns the id of an idempotency key in this outbox. See [`id_for_key`].
    ///
    /// # Errors
    /// Returns the same errors as [`id_for_key`].
    pub async fn id_for_key<C: GenericClient + Sync + ?Sized>(
        &self,
        client: &C,
        queue: &str,
        key: &str,
    ) -> Result<Uuid, EnqueueError> {
        Ok(id_with_offset(queue, key, offset(client, &self.table).await?))
    }

    /// Cancels a waiting job of this outbox. See [`cancel_job`].
    ///
    /// # Errors
    /// Returns the same errors as [`cancel_job`].
    pub async fn cancel_job<C: GenericClient + Sync + ?Sized>(
        &self,
        client: &C,
        id: Uuid,
    ) -> Result<bool, EnqueueError> {
        change_job(client, &self.table, id, Change::Cancel).await
    }

    /// Changes when a waiting job of this outbox runs. See [`reschedule_job`].
    ///
    /// # Errors
    /// Returns the same errors as [`reschedule_job`].
    pub async fn reschedule_job<C: GenericClient + Sync + ?Sized>(
        &self,
        client: &C,
        id: Uuid,
        run_at: impl Into<RunAt>,
    ) -> Result<bool, EnqueueError> {
        change_job(client, &self.table, id, Change::Reschedule(run_at.into())).await
    }
}

/// Inserts one event into the outbox as part of the caller's transaction. Outside a transaction, the event
/// commits immediately.
///
/// The PostgreSQL role needs only `INSERT` on `outbox_tasks`. In a source, an idempotency key also needs
/// `SELECT (id_offset)` on `outbox_reader`.
///
/// If another open PostgreSQL transaction has inserted the same id or acked the job with that id, this call
/// waits until that transaction ends. Under REPEATABLE READ or SERIALIZABLE, the call may then fail with a
/// serialization error, like any conflicting insert.
///
/// # Errors
/// Returns an error if the event fails [validation](NewEvent::validate) or the insert fails. After a failed
/// insert, the transaction must be rolled back.
pub async fn enqueue<C: GenericClient + Sync + ?Sized>(
    client: &C,
    event: NewEvent,
) -> Result<Enqueued, EnqueueError> {
    Outbox::default().enqueue(client, event).await
}

/// Inserts several events in order and returns their outcomes in the same order.
///
/// All events are validated before the first is inserted. Large batches are split into one statement per
/// 1,000 events or 32 MiB of payload.
///
/// If any event has an idempotency key or an explicit id, the statement reads back the inserted ids. The
/// PostgreSQL role then needs `SELECT (id)` in addition to `INSERT`.
///
/// # Errors
/// Returns the same errors as [`enqueue`]. Outside a transaction, a batch that needs several statements may
/// be left partly inserted.
pub async fn enqueue_all<C: GenericClient + Sync + ?Sized>(
    client: &C,
    events: impl IntoIterator<Item = NewEvent>,
) -> Result<Vec<Enqueued>, EnqueueError> {
    Outbox::default().enqueue_all(client, events).await
}

/// Returns the id of the event that has, or would have, the idempotency key `key` in `queue`. It differs between databases.
///
/// # Errors
/// Returns the database's error, or [`EnqueueError::KeyIdUnavailable`] if a migration or a privilege is missing.
pub async fn id_for_key<C: GenericClient + Sync + ?Sized>(
    client: &C,
    queue: &str,
    key: &str,
) -> Result<Uuid, EnqueueError> {
    Outbox::default().id_for_key(client, queue, key).await
}

/// Cancels a waiting job as part of the caller's transaction. Later jobs with its ordering key continue.
///
/// Returns `false` and changes nothing if the job is running, finished, a dead letter or unknown.
///
/// The PostgreSQL role needs `SELECT (id, status)` and `UPDATE (status, receipt)` on `outbox_tasks`.
///
/// # Errors
/// Returns [`EnqueueError::JobInSource`] on a source, and otherwise the database's error.
pub async fn cancel_job<C: GenericClient + Sync + ?Sized>(
    client: &C,
    id: Uuid,
) -> Result<bool, EnqueueError> {
    Outbox::default().cancel_job(client, id).await
}

/// Changes when a waiting job runs, as part of the caller's transaction. `run_at` is a `Duration` or a `SystemTime`.
///
/// With a future time, the job is delayed, so later jobs with its ordering key pass it. Otherwise it runs as soon as the
/// earlier jobs with its key allow. The attempts that it has used still count.
///
/// Returns `false` and changes nothing if the job is running, finished, a dead letter or unknown.
///
/// The PostgreSQL role needs `SELECT (id, status)` and `UPDATE (status, settled_at, available_at, last_error)` on `outbox_tasks`.
///
/// # Errors
/// Returns the same errors as [`cancel_job`], and [`EnqueueError::TooLarge`] for a time beyond [`MAX_DELAY`](crate::MAX_DELAY).
pub async fn reschedule_job<C: GenericClient + Sync + ?Sized>(
    client: &C,
    id: Uuid,
    run_at: impl Into<RunAt>,
) -> Result<bool, EnqueueError> {
    Outbox::default().reschedule_job(client, id, run_at).await
}

async fn change_job<C: GenericClient + Sync + ?Sized>(
    client: &C,
    table: &Table,
    id: Uuid,
    change: Change,
) -> Result<bool, EnqueueError> {
    let change = change.on_postgres()?;
    if client.query_typed_one(IS_SOURCE, &[(&table.render("{table}"), Type::TEXT)]).await?.try_get(0)? {
        return Err(EnqueueError::JobInSource);
    }
    let mut arguments: Vec<Argument<'_>> = vec![(&id, Type::UUID)];
    for time in &change.times {
        arguments.push((time, Type::INT8));
    }
    Ok(client.query_typed_one(&table.render(change.sql), &arguments).await?.try_get(0)?)
}

async fn offset<C: GenericClient + Sync + ?Sized>(client: &C, table: &Table) -> Result<i64, EnqueueError> {
    let row = client.query_typed_one(&table.render(SELECT_SAMPLE_ID), &[]).await;
    Ok(columns::offset(row.map_err(|error| key_error(table, error))?.try_get(0)?))
}

/// Inserts an event that has the idempotency key `key`.
async fn insert_key<C: GenericClient + Sync + ?Sized>(
    client: &C,
    table: &Table,
    key: &str,
    event: &NewEvent,
) -> Result<Enqueued, EnqueueError> {
    let fields = Fields::of(event);
    let arguments = single_event_arguments((&key, Type::TEXT), &fields);
    let row = client.query_typed_one(&columns::insert_key(table), &arguments).await;
    let row = row.map_err(|error| key_error(table, error))?;
    Ok(batch::outcome(row.try_get(0)?, row.try_get(1)?))
}

fn key_error(table: &Table, error: tokio_postgres::Error) -> EnqueueError {
    let unavailable = error
        .as_db_error()
        .and_then(|error| columns::key_id_unavailable(table, error.code().code(), error.message()));
    unavailable.unwrap_or_else(|| error.into())
}

/// Inserts the events and returns the number of new rows.
async fn insert<C: GenericClient + Sync + ?Sized>(
    client: &C,
    table: &Table,
    events: &[NewEvent],
) -> Result<u64, EnqueueError> {
    if let [event] = events {
        let (id, fields) = (event.event_id()?, Fields::of(event));
        let arguments = single_event_arguments((&id, Type::UUID), &fields);
        return Ok(client.execute_typed(&columns::insert_one(table), &arguments).await?);
    }
    let columns = Columns::of(events)?;
    Ok(client.execute_typed(&table.render(INSERT), &arguments(&columns)).await?)
}

/// Inserts the events and returns the ids of the new rows.
async fn insert_returning<C: GenericClient + Sync + ?Sized>(
    client: &C,
    table: &Table,
    events: &[NewEvent],
) -> Result<HashSet<Uuid>, EnqueueError> {
    let columns = Columns::of(events)?;
    let rows = client.query_typed(&table.render(INSERT_RETURNING), &arguments(&columns)).await?;
    Ok(rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?)
}

type Argument<'a> = (&'a (dyn ToSql + Sync), Type);

fn single_event_arguments<'a>(id_or_key: Argument<'a>, fields: &'a Fields<'_>) -> [Argument<'a>; 13] {
    [
        id_or_key,
        (&fields.queue, Type::TEXT),
        (&fields.aggregate_type, Type::TEXT),
        (&fields.aggregate_id, Type::TEXT),
        (&fields.event_type, Type::TEXT),
        (&fields.payload, Type::TEXT),
        (&fields.content_type, Type::TEXT),
        (&fields.headers, Type::TEXT),
        (&fields.destination, Type::TEXT),
        (&fields.max_retries, Type::INT4),
        (&fields.priority, Type::INT2),
        (&fields.delay_us, Type::INT8),
        (&fields.payload_bytes, Type::BYTEA),
    ]
}

fn arguments<'a>(columns: &'a Columns<'_>) -> [Argument<'a>; 13] {
    [
        (&columns.ids, Type::UUID_ARRAY),
        (&columns.queues, Type::TEXT_ARRAY),
        (&columns.aggregate_types, Type::TEXT_ARRAY),
        (&columns.aggregate_ids, Type::TEXT_ARRAY),
        (&columns.event_types, Type::TEXT_ARRAY),
        (&columns.payloads, Type::TEXT_ARRAY),
        (&columns.payload_bytes, Type::BYTEA_ARRAY),
        (&columns.content_types, Type::TEXT_ARRAY),
        (&columns.headers, Type::TEXT_ARRAY),
        (&columns.destinations, Type::TEXT_ARRAY),
        (&columns.max_retries, Type::INT4_ARRAY),
        (&columns.priorities, Type::INT2_ARRAY),
        (&columns.delays_us, Type::INT8_ARRAY),
    ]
}
