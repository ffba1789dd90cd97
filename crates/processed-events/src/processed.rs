//! The public API for deduplicating events through sqlx.

use crate::table::{Table, named_table};

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
use std::{collections::HashSet, time::Duration};

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
use crate::{
    Connection, EventId, Outcome, ProcessedError, Transaction,
    connection::sealed::Handle,
    validate::{Batch, stored_id, validate_purge},
};

/// A handle to the table in which consumers record the ids of processed events.
///
/// The default table is `processed_events`, which the free functions [`once`](crate::once()) and
/// [`first_of`](crate::first_of()) also use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessedEvents {
    pub(crate) table: Table,
}

named_table!(ProcessedEvents);

#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
impl ProcessedEvents {
    /// Creates the table if it does not exist. Several consumers can call this concurrently.
    ///
    /// If the table exists, this takes no lock and needs no privileges. The exception is a table without an index on
    /// `processed_at`, which gets one if the role can create it. On MySQL, an existing table is never changed.
    ///
    /// # Errors
    /// Returns an error if the database is unreachable or rejects the statement.
    ///
    /// On MySQL, returns [`ProcessedError::Invalid`] if a transaction is open, because `CREATE TABLE` would commit it. It
    /// also does so if an existing table is not InnoDB, or if its primary key could truncate values or ignore their case.
    pub async fn migrate<C: Connection + ?Sized>(&self, connection: &mut C) -> Result<(), ProcessedError> {
        connection.handle().migrate(&self.table).await
    }

    /// Returns idempotent SQL that creates the table on MySQL or MariaDB, for use in a migration tool.
    #[cfg(feature = "mysql")]
    #[must_use]
    pub fn mysql_sql(&self) -> String {
        self.table.mysql_migration()
    }

    /// Marks one event as processed in this table. See [`once`](crate::once()).
    ///
    /// # Errors
    /// Returns the same errors as [`once`](crate::once()).
    pub async fn once<T: Transaction + ?Sized>(
        &self,
        tx: &mut T,
        consumer: &str,
        event_id: impl EventId,
    ) -> Result<Outcome, ProcessedError> {
        let id = stored_id(consumer, &event_id)?;
        tx.handle().require_transaction().await?;
        let inserted = match tx.handle() {
            #[cfg(feature = "postgres")]
            Handle::Postgres(connection) => crate::postgres::once(connection, &self.table, &id).await?,
            #[cfg(feature = "mysql")]
            Handle::MySql(connection) => crate::mysql::once(connection, &self.table, &id).await?,
            #[cfg(feature = "_sqlite")]
            Handle::Sqlite(connection) => crate::sqlite::once(connection, &self.table, &id).await?,
        };
        Ok(if inserted { Outcome::First } else { Outcome::Duplicate })
    }

    /// Marks several events as processed in this table. See [`first_of`](crate::first_of()).
    ///
    /// # Errors
    /// Returns the same errors as [`first_of`](crate::first_of()).
    pub async fn first_of<T: Transaction + ?Sized, I: EventId>(
        &self,
        tx: &mut T,
        consumer: &str,
        event_ids: impl IntoIterator<Item = I>,
    ) -> Result<Vec<Outcome>, ProcessedError> {
        let batch = Batch::new(consumer, event_ids)?;
        tx.handle().require_transaction().await?;
        let mut inserted = HashSet::new();
        for ids in batch.chunks() {
            match tx.handle() {
                #[cfg(feature = "postgres")]
                Handle::Postgres(connection) => {
                    crate::postgres::first_of(connection, &self.table, ids, &mut inserted).await?;
                }
                #[cfg(feature = "mysql")]
                Handle::MySql(connection) => {
                    crate::mysql::first_of(connection, &self.table, ids, &mut inserted).await?;
                }
                #[cfg(feature = "_sqlite")]
                Handle::Sqlite(connection) => {
                    crate::sqlite::first_of(connection, &self.table, ids, &mut inserted).await?;
                }
            }
        }
        Ok(batch.outcomes(inserted))
    }

    /// Deletes the ids of events that were processed more than `older_than` ago, and returns the number
    /// deleted. Each statement deletes at most `batch` rows. Age is measured by the database's clock.
    ///
    /// `older_than` must exceed the longest possible redelivery delay. Otherwise an event could arrive again
    /// after its id was deleted, and be applied twice. Allow for the broker's retention, and for the time during
    /// which an operator can still retry or replay the event.
    ///
    /// Call this outside a transaction, so that each batch commits separately. Several consumers can purge
    /// concurrently.
    ///
    /// # Errors
    /// Returns [`ProcessedError::Invalid`] if `batch` is 0. Returns [`ProcessedError::TooLarge`] if `batch`
    /// exceeds [`MAX_PURGE_BATCH`](crate::MAX_PURGE_BATCH) or `older_than` exceeds
    /// [`MAX_HORIZON`](crate::MAX_HORIZON). If a statement fails, its error is returned and earlier batches
    /// stay deleted.
    pub async fn purge<C: Connection + ?Sized>(
        &self,
        connection: &mut C,
        older_than: Duration,
        batch: u32,
    ) -> Result<u64, ProcessedError> {
        validate_purge(older_than, batch)?;
        let mut purged = 0;
        loop {
            // Casting to i64 cannot overflow, because `older_than` is at most `MAX_HORIZON`.
            let deleted = match connection.handle() {
                #[cfg(feature = "postgres")]
                Handle::Postgres(connection) => {
                    crate::postgres::purge(connection, &self.table, older_than.as_micros() as i64, batch)
                        .await?
                }
                #[cfg(feature = "mysql")]
                Handle::MySql(connection) => {
                    crate::mysql::purge(connection, &self.table, older_than.as_micros() as i64, batch).await?
                }
                #[cfg(feature = "_sqlite")]
                Handle::Sqlite(connection) => {
                    crate::sqlite::purge(connection, &self.table, older_than.as_millis() as i64, batch)
                        .await?
                }
            };
            purged += deleted;
            if deleted < u64::from(batch) {
                return Ok(purged);
            }
        }
    }
}

/// Marks an event as processed in the `processed_events` table, as part of the caller's transaction.
///
/// If this returns [`Outcome::First`], apply the event in the same transaction and commit.
///
/// `consumer` names your consumer, with 1 to 63 of the characters `A-Za-z0-9_.-`. Never change it, or redelivered events
/// are applied again. The stored id is `NAME/ID`. A row with only the `ID` counts for every consumer.
///
/// If another open transaction has marked the same event, this call waits until that transaction ends. The
/// result is [`Outcome::Duplicate`] if that transaction commits, and [`Outcome::First`] if it rolls back. On
/// SQLite, start the transaction with `BEGIN IMMEDIATE`, which waits for other writers up front.
///
/// # Errors
/// Returns [`ProcessedError::TryAgain`] on a conflict with another transaction. Roll back and retry. The
/// causes are:
///
/// * Under REPEATABLE READ or SERIALIZABLE, another transaction marked the event and committed after this one
///   took its snapshot. MySQL returns [`Outcome::Duplicate`] instead, unless MariaDB has `innodb_snapshot_isolation`.
/// * Two transactions deadlocked by marking the same events in different orders, or `lock_timeout` expired.
/// * On MySQL, several transactions waited for one that rolled back, or `innodb_lock_wait_timeout` expired.
/// * The SQLite database stayed locked for longer than `busy_timeout`.
/// * A deferred SQLite transaction read the database, and another connection has written to it since.
///
/// Returns [`ProcessedError::Invalid`] if the name is invalid, or if the id is empty or contains NUL.
/// It also does so if MySQL or SQLite has rolled back the transaction after an earlier error.
/// Returns [`ProcessedError::TooLarge`] if the stored id exceeds [`MAX_EVENT_ID_BYTES`](crate::MAX_EVENT_ID_BYTES). Any other failure is a
/// [`ProcessedError::Database`].
#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
pub async fn once<T: Transaction + ?Sized>(
    tx: &mut T,
    consumer: &str,
    event_id: impl EventId,
) -> Result<Outcome, ProcessedError> {
    ProcessedEvents::default().once(tx, consumer, event_id).await
}

/// Marks several events as processed in the `processed_events` table, as part of the caller's transaction.
///
/// Returns one outcome per id, in input order. If an id occurs more than once, each later occurrence is
/// reported as a duplicate. Each statement inserts up to 1,000 ids. MySQL needs two statements per id.
///
/// The ids are inserted in sorted order, which prevents deadlocks on this table as long as each transaction
/// marks only one batch.
///
/// # Errors
/// Returns the same errors as [`once`]. All ids are validated before the first is inserted.
#[cfg(any(feature = "postgres", feature = "mysql", feature = "_sqlite"))]
pub async fn first_of<T: Transaction + ?Sized, I: EventId>(
    tx: &mut T,
    consumer: &str,
    event_ids: impl IntoIterator<Item = I>,
) -> Result<Vec<Outcome>, ProcessedError> {
    ProcessedEvents::default().first_of(tx, consumer, event_ids).await
}
