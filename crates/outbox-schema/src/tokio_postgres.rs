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
use crate::columns::{Columns, Fields, INSERT, INSERT_ONE, INSERT_RETURNING};
use crate::{EnqueueError, Enqueued, NewEvent};

/// A handle for enqueueing into an outbox in a specific schema.
///
/// For the default schema, use this module's free functions.
#[derive(Clone, Debug, Default)]
pub struct Outbox {
    table: Table,
}

impl Outbox {
    /// Returns a handle to the outbox in `schema`, which must match the relay's `store.postgres.schema`
    /// setting. The name is quoted and used verbatim.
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
        let inserted = insert(client, &self.table, std::slice::from_ref(&event)).await?;
        Ok(batch::outcome(&event, inserted == 1))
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
        let events = batch::prepare_all(events)?;
        let mut enqueued = Vec::with_capacity(events.len());
        for chunk in batch::chunks(&events) {
            if batch::has_chosen_ids(chunk) {
                let inserted = insert_returning(client, &self.table, chunk).await?;
                enqueued.extend(batch::outcomes_by_id(chunk, inserted));
            } else {
                let inserted = insert(client, &self.table, chunk).await?;
                enqueued.extend(batch::outcomes_by_count(chunk, inserted)?);
            }
        }
        Ok(enqueued)
    }
}

/// Inserts one event into the outbox as part of the caller's transaction. Outside a transaction, the event
/// commits immediately.
///
/// The PostgreSQL role needs only `INSERT` on `outbox_tasks`.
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

/// Inserts the events and returns the number of new rows.
async fn insert<C: GenericClient + Sync + ?Sized>(
    client: &C,
    table: &Table,
    events: &[NewEvent],
) -> Result<u64, EnqueueError> {
    if let [event] = events {
        let fields = Fields::of(event);
        return Ok(client.execute_typed(&table.render(INSERT_ONE), &single_event_arguments(&fields)).await?);
    }
    let columns = Columns::of(events);
    Ok(client.execute_typed(&table.render(INSERT), &arguments(&columns)).await?)
}

/// Inserts the events and returns the ids of the new rows.
async fn insert_returning<C: GenericClient + Sync + ?Sized>(
    client: &C,
    table: &Table,
    events: &[NewEvent],
) -> Result<HashSet<Uuid>, EnqueueError> {
    let columns = Columns::of(events);
    let rows = client.query_typed(&table.render(INSERT_RETURNING), &arguments(&columns)).await?;
    Ok(rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?)
}

fn single_event_arguments<'a>(fields: &'a Fields<'_>) -> [(&'a (dyn ToSql + Sync), Type); 13] {
    [
        (&fields.id, Type::UUID),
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

fn arguments<'a>(columns: &'a Columns<'_>) -> [(&'a (dyn ToSql + Sync), Type); 13] {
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
