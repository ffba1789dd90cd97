//! The public API for enqueueing events and changing jobs through sqlx.

use uuid::Uuid;

use crate::batch::{self, Table};
use crate::change::{Change, RunAt};
use crate::{EnqueueError, Enqueued, NewEvent, id_with_offset};

/// A sqlx transaction, connection or pooled connection that can enqueue events.
///
/// Pass the transaction that writes your business data. Outside a transaction, the event commits immediately.
///
/// This trait is sealed. It is implemented for each database whose Cargo feature is enabled.
pub trait Connection: sealed::Sealed {}

pub(crate) mod sealed {
    pub trait Sealed: Send {
        fn engine(&mut self) -> Engine<'_>;
    }

    #[derive(Debug)]
    pub enum Engine<'a> {
        #[cfg(feature = "postgres")]
        Postgres(&'a mut sqlx::PgConnection),
        #[cfg(feature = "mysql")]
        MySql(&'a mut sqlx::MySqlConnection),
        #[cfg(feature = "_sqlite")]
        Sqlite(&'a mut sqlx::SqliteConnection),
    }
}

use sealed::{Engine, Sealed};

macro_rules! connections {
    ($feature:literal, $engine:ident, $database:ty, $connection:ty) => {
        #[cfg(feature = $feature)]
        const _: () = {
            impl Connection for $connection {}
            impl Sealed for $connection {
                fn engine(&mut self) -> Engine<'_> {
                    Engine::$engine(self)
                }
            }
            impl Connection for sqlx::Transaction<'_, $database> {}
            impl Sealed for sqlx::Transaction<'_, $database> {
                fn engine(&mut self) -> Engine<'_> {
                    Engine::$engine(self)
                }
            }
            impl Connection for sqlx::pool::PoolConnection<$database> {}
            impl Sealed for sqlx::pool::PoolConnection<$database> {
                fn engine(&mut self) -> Engine<'_> {
                    Engine::$engine(self)
                }
            }
        };
    };
}

connections!("postgres", Postgres, sqlx::Postgres, sqlx::PgConnection);
connections!("mysql", MySql, sqlx::MySql, sqlx::MySqlConnection);
connections!("_sqlite", Sqlite, sqlx::Sqlite, sqlx::SqliteConnection);

/// A handle for enqueueing into an outbox in a specific schema.
///
/// For the default schema, use the free functions [`enqueue`](crate::enqueue()) and [`enqueue_all`].
#[derive(Clone, Debug, Default)]
pub struct Outbox {
    table: Table,
}

impl Outbox {
    /// Returns a handle to the outbox in `schema`. The name is quoted and used verbatim.
    ///
    /// On PostgreSQL, pass the relay's `store.postgres.schema` or `source.schema`. On MySQL, pass the name of a
    /// database. On SQLite, pass the name of an attached database.
    ///
    /// Prefer to keep the outbox in the same SQLite file as your own tables. The relay needs WAL mode, in
    /// which a commit to several files is not atomic. After a crash, your data could be committed without its
    /// event, or the event without your data.
    ///
    /// # Errors
    /// Returns [`EnqueueError::Invalid`] if the name is empty or contains NUL, and [`EnqueueError::TooLarge`]
    /// if it is longer than 63 bytes. PostgreSQL would truncate a longer name.
    pub fn in_schema(schema: &str) -> Result<Self, EnqueueError> {
        Ok(Self { table: Table::in_schema(schema)? })
    }

    /// Inserts one event into this outbox. See [`enqueue`](crate::enqueue()).
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue`](crate::enqueue()).
    pub async fn enqueue<C: Connection + ?Sized>(
        &self,
        connection: &mut C,
        event: NewEvent,
    ) -> Result<Enqueued, EnqueueError> {
        let mut events = [batch::prepare(event)?];
        #[cfg(feature = "postgres")]
        if let (Engine::Postgres(connection), Some(key)) =
            (connection.engine(), events[0].get_idempotency_key())
        {
            return crate::postgres::insert_key(connection, &self.table, key, &events[0]).await;
        }
        replace_keys(connection.engine(), &self.table, &mut events).await?;
        let inserted = insert(connection.engine(), &self.table, &events).await?;
        Ok(batch::outcome(events[0].event_id()?, inserted == 1))
    }

    /// Inserts several events into this outbox. See [`enqueue_all`].
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue_all`].
    pub async fn enqueue_all<C: Connection + ?Sized>(
        &self,
        connection: &mut C,
        events: impl IntoIterator<Item = NewEvent>,
    ) -> Result<Vec<Enqueued>, EnqueueError> {
        let mut events = batch::prepare_all(events)?;
        replace_keys(connection.engine(), &self.table, &mut events).await?;
        let mut enqueued = Vec::with_capacity(events.len());
        for chunk in batch::chunks(&events) {
            if batch::has_chosen_ids(chunk) {
                enqueued.extend(insert_chosen_ids(connection.engine(), &self.table, chunk).await?);
            } else {
                let inserted = insert(connection.engine(), &self.table, chunk).await?;
                enqueued.extend(batch::outcomes_by_count(chunk, inserted)?);
            }
        }
        Ok(enqueued)
    }

    /// Returns the id of an idempotency key in this outbox. See [`id_for_key`].
    ///
    /// # Errors
    /// Returns the same errors as [`id_for_key`].
    pub async fn id_for_key<C: Connection + ?Sized>(
        &self,
        connection: &mut C,
        queue: &str,
        key: &str,
    ) -> Result<Uuid, EnqueueError> {
        let offset = match connection.engine() {
            #[cfg(feature = "postgres")]
            Engine::Postgres(connection) => crate::postgres::offset(connection, &self.table).await?,
            #[cfg(feature = "mysql")]
            Engine::MySql(connection) => crate::mysql::offset(connection, &self.table).await?,
            #[cfg(feature = "_sqlite")]
            Engine::Sqlite(connection) => crate::sqlite::offset(connection, &self.table).await?,
        };
        Ok(id_with_offset(queue, key, offset))
    }

    /// Cancels a waiting job of this outbox. See [`cancel_job`].
    ///
    /// # Errors
    /// Returns the same errors as [`cancel_job`].
    pub async fn cancel_job<C: Connection + ?Sized>(
        &self,
        connection: &mut C,
        id: Uuid,
    ) -> Result<bool, EnqueueError> {
        change_job(connection.engine(), &self.table, id, Change::Cancel).await
    }

    /// Changes when a waiting job of this outbox runs. See [`reschedule_job`].
    ///
    /// # Errors
    /// Returns the same errors as [`reschedule_job`].
    pub async fn reschedule_job<C: Connection + ?Sized>(
        &self,
        connection: &mut C,
        id: Uuid,
        run_at: impl Into<RunAt>,
    ) -> Result<bool, EnqueueError> {
        change_job(connection.engine(), &self.table, id, Change::Reschedule(run_at.into())).await
    }
}

/// Inserts one event into the outbox as part of the caller's transaction.
///
/// The PostgreSQL role or MySQL user needs only `INSERT` on `outbox_tasks`. In a source, an idempotency key also needs
/// `SELECT (id_offset)` on `outbox_reader`, if that column exists.
///
/// If another open PostgreSQL transaction has inserted the same id or acked the job with that id, this call
/// waits until that transaction ends. Under REPEATABLE READ or SERIALIZABLE, the call may then fail with a
/// serialization error, like any conflicting insert.
///
/// # Errors
/// Returns an error if the event fails [validation](NewEvent::validate) or the insert fails. After a failed
/// insert, roll the transaction back. MySQL would otherwise let you commit your data without its event.
pub async fn enqueue<C: Connection + ?Sized>(
    connection: &mut C,
    event: NewEvent,
) -> Result<Enqueued, EnqueueError> {
    Outbox::default().enqueue(connection, event).await
}

/// Inserts several events in order and returns their outcomes in the same order.
///
/// All events are validated before the first is inserted. Large batches are split into one statement per
/// 1,000 events or 32 MiB of payload.
/// On SQLite, batches keep up to 11 statements in the connection's statement cache. On MySQL, a statement has at most
/// 1 MiB of values or a single event, and only the statements for a single event are cached.
///
/// If any event has an idempotency key or an explicit id, the statement reads back the inserted ids, except on MySQL. The
/// PostgreSQL role then needs `SELECT (id)` in addition to `INSERT`.
///
/// # Errors
/// Returns the same errors as [`enqueue`](crate::enqueue()). Outside a transaction, a batch that needs
/// several statements may be left partly inserted. The same applies on MySQL if you commit after an error.
pub async fn enqueue_all<C: Connection + ?Sized>(
    connection: &mut C,
    events: impl IntoIterator<Item = NewEvent>,
) -> Result<Vec<Enqueued>, EnqueueError> {
    Outbox::default().enqueue_all(connection, events).await
}

/// Returns the id of the event that has, or would have, the idempotency key `key` in `queue`. It differs between databases.
///
/// On SQLite, this is a read. If it comes first in a deferred transaction, a later write can fail with `SQLITE_BUSY`.
///
/// # Errors
/// Returns the database's error, or [`EnqueueError::KeyIdUnavailable`] if a migration or a privilege is missing.
pub async fn id_for_key<C: Connection + ?Sized>(
    connection: &mut C,
    queue: &str,
    key: &str,
) -> Result<Uuid, EnqueueError> {
    Outbox::default().id_for_key(connection, queue, key).await
}

/// Cancels a waiting job as part of the caller's transaction. Later jobs with its ordering key continue.
///
/// Returns `false` and changes nothing if the job is running, finished, a dead letter or unknown.
///
/// The PostgreSQL role needs `SELECT (id, status)` and `UPDATE (status, receipt)` on `outbox_tasks`.
///
/// # Errors
/// Returns [`EnqueueError::JobInSource`] on a source, and otherwise the database's error.
pub async fn cancel_job<C: Connection + ?Sized>(connection: &mut C, id: Uuid) -> Result<bool, EnqueueError> {
    Outbox::default().cancel_job(connection, id).await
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
pub async fn reschedule_job<C: Connection + ?Sized>(
    connection: &mut C,
    id: Uuid,
    run_at: impl Into<RunAt>,
) -> Result<bool, EnqueueError> {
    Outbox::default().reschedule_job(connection, id, run_at).await
}

#[cfg_attr(
    not(any(feature = "postgres", feature = "_sqlite")),
    expect(unused_variables, clippy::unused_async, reason = "MySQL refuses every change")
)]
async fn change_job(
    engine: Engine<'_>,
    table: &Table,
    id: Uuid,
    change: Change,
) -> Result<bool, EnqueueError> {
    match engine {
        #[cfg(feature = "postgres")]
        Engine::Postgres(connection) => crate::postgres::change_job(connection, table, id, change).await,
        #[cfg(feature = "mysql")]
        Engine::MySql(_) => Err(EnqueueError::JobInSource),
        #[cfg(feature = "_sqlite")]
        Engine::Sqlite(connection) => crate::sqlite::change_job(connection, table, id, change).await,
    }
}

async fn replace_keys(
    engine: Engine<'_>,
    table: &Table,
    events: &mut [NewEvent],
) -> Result<(), EnqueueError> {
    if batch::has_keys(events) {
        let offset = match engine {
            #[cfg(feature = "postgres")]
            Engine::Postgres(connection) => crate::postgres::offset(connection, table).await?,
            #[cfg(feature = "mysql")]
            Engine::MySql(connection) => crate::mysql::offset(connection, table).await?,
            #[cfg(feature = "_sqlite")]
            Engine::Sqlite(connection) => crate::sqlite::offset_for_insert(connection, table).await?,
        };
        batch::replace_keys(events, offset);
    }
    Ok(())
}

async fn insert(engine: Engine<'_>, table: &Table, events: &[NewEvent]) -> Result<u64, EnqueueError> {
    match engine {
        #[cfg(feature = "postgres")]
        Engine::Postgres(connection) => crate::postgres::insert(connection, table, events).await,
        #[cfg(feature = "mysql")]
        Engine::MySql(connection) => crate::mysql::insert(connection, table, events).await,
        #[cfg(feature = "_sqlite")]
        Engine::Sqlite(connection) => crate::sqlite::insert(connection, table, events).await,
    }
}

/// Inserts events of which any may be a duplicate, and returns their outcomes.
async fn insert_chosen_ids(
    engine: Engine<'_>,
    table: &Table,
    events: &[NewEvent],
) -> Result<Vec<Enqueued>, EnqueueError> {
    match engine {
        #[cfg(feature = "postgres")]
        Engine::Postgres(connection) => {
            batch::outcomes_by_id(events, crate::postgres::insert_returning(connection, table, events).await?)
        }
        #[cfg(feature = "mysql")]
        Engine::MySql(connection) => {
            batch::outcomes_by_count(events, crate::mysql::insert(connection, table, events).await?)
        }
        #[cfg(feature = "_sqlite")]
        Engine::Sqlite(connection) => {
            batch::outcomes_by_id(events, crate::sqlite::insert_returning(connection, table, events).await?)
        }
    }
}
