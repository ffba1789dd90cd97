//! Deduplicates events through [`tokio_postgres`]. Requires the `tokio-postgres` feature.
//!
//! ```
//! # async fn example(client: &mut tokio_postgres::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use processed_events::tokio_postgres::once;
//!
//! let event_id = "01980000-0000-7000-8000-000000000001";
//! let tx = client.transaction().await?;
//! if once(&tx, "billing", event_id).await?.is_first() {
//!     tx.execute("UPDATE balances SET cents = cents + 4200 WHERE account = 'a'", &[]).await?;
//! }
//! tx.commit().await?;
//! # Ok(())
//! # }
//! ```

use std::collections::HashSet;
use std::time::Duration;

use tokio_postgres::types::Type;
use tokio_postgres::{GenericClient, Transaction};

use crate::id_column::explain;
use crate::statements::postgres as sql;
use crate::table::{Table, named_table};
use crate::validate::{Batch, stored_id, validate_key, validate_purge};
use crate::{Arrival, EventId, Outcome, ProcessedError};

/// A handle to a consumer's table of processed ids. This is the tokio-postgres version of
/// [`crate::ProcessedEvents`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessedEvents {
    table: Table,
}

named_table!(ProcessedEvents);

impl ProcessedEvents {
    /// Creates the table if it does not exist. Several consumers can call this concurrently.
    ///
    /// # Errors
    /// Returns an error if the database is unreachable or rejects the statement.
    pub async fn migrate(&self, client: &(impl GenericClient + Sync)) -> Result<(), ProcessedError> {
        migrate(client, &self.table).await
    }

    /// Marks one event as processed in this table. See [`once`].
    ///
    /// # Errors
    /// Returns the same errors as [`once`].
    pub async fn once(
        &self,
        tx: &Transaction<'_>,
        consumer: &str,
        event_id: impl EventId,
    ) -> Result<Outcome, ProcessedError> {
        let id = stored_id(consumer, &event_id)?;
        let statement = self.table.render(sql::ONCE);
        let inserted = tx
            .execute_typed(&statement, &[(&id, Type::TEXT)])
            .await
            .map_err(|error| explain(error, &self.table))?;
        Ok(if inserted == 1 { Outcome::First } else { Outcome::Duplicate })
    }

    /// Marks several events as processed in this table. See [`first_of`].
    ///
    /// # Errors
    /// Returns the same errors as [`first_of`].
    pub async fn first_of<I: EventId>(
        &self,
        tx: &Transaction<'_>,
        consumer: &str,
        event_ids: impl IntoIterator<Item = I>,
    ) -> Result<Vec<Outcome>, ProcessedError> {
        let batch = Batch::new(consumer, event_ids)?;
        let statement = self.table.render(sql::FIRST_OF);
        let mut inserted = HashSet::new();
        for ids in batch.chunks() {
            let rows = tx.query_typed(&statement, &[(&ids, Type::TEXT_ARRAY)]).await;
            for row in rows.map_err(|error| explain(error, &self.table))? {
                inserted.insert(row.try_get(0)?);
            }
        }
        Ok(batch.outcomes(inserted))
    }

    /// Deletes the ids of events that were processed more than `older_than` ago, and returns the number
    /// deleted. Each statement deletes at most `batch` rows.
    ///
    /// Call this outside a transaction. See `purge` on [`crate::ProcessedEvents`] for details.
    ///
    /// # Errors
    /// Returns [`ProcessedError::Invalid`] if `batch` is 0. Returns [`ProcessedError::TooLarge`] if `batch`
    /// exceeds [`MAX_PURGE_BATCH`](crate::MAX_PURGE_BATCH) or `older_than` exceeds
    /// [`MAX_HORIZON`](crate::MAX_HORIZON). If a statement fails, its error is returned and earlier batches
    /// stay deleted.
    pub async fn purge(
        &self,
        client: &(impl GenericClient + Sync),
        older_than: Duration,
        batch: u32,
    ) -> Result<u64, ProcessedError> {
        validate_purge(older_than, batch)?;
        let statement = self.table.render(sql::PURGE);
        // Casting to i64 cannot overflow, because `older_than` is at most `MAX_HORIZON`.
        let older_than_us = older_than.as_micros() as i64;
        let mut purged = 0;
        loop {
            let parameters: [(&(dyn tokio_postgres::types::ToSql + Sync), Type); 2] =
                [(&older_than_us, Type::INT8), (&i64::from(batch), Type::INT8)];
            let deleted = client.execute_typed(&statement, &parameters).await?;
            purged += deleted;
            if deleted < u64::from(batch) {
                return Ok(purged);
            }
        }
    }
}

/// Detects out-of-order events. This is the tokio-postgres version of [`crate::SeqGuard`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeqGuard {
    table: Table,
}

named_table!(SeqGuard);

impl SeqGuard {
    /// Creates the table if it does not exist. Several consumers can call this concurrently.
    ///
    /// # Errors
    /// Returns an error if the database is unreachable or rejects the statement.
    pub async fn migrate(&self, client: &(impl GenericClient + Sync)) -> Result<(), ProcessedError> {
        migrate(client, &self.table).await
    }

    /// Records `seq` if it is the highest seen for the aggregate, and returns whether the event is in order.
    /// The update is part of the caller's transaction. See `advance` on [`crate::SeqGuard`] for details.
    ///
    /// # Errors
    /// Returns [`ProcessedError::TooLarge`] if the aggregate type and id together exceed
    /// [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES), and [`ProcessedError::Invalid`] if either contains NUL.
    /// Database errors are the same as for [`once`].
    pub async fn advance(
        &self,
        tx: &Transaction<'_>,
        aggregate_type: &str,
        aggregate_id: &str,
        seq: i64,
    ) -> Result<Arrival, ProcessedError> {
        validate_key(aggregate_type, aggregate_id)?;
        let parameters: [(&(dyn tokio_postgres::types::ToSql + Sync), Type); 3] =
            [(&aggregate_type, Type::TEXT), (&aggregate_id, Type::TEXT), (&seq, Type::INT8)];
        let statement = self.table.render(sql::ADVANCE);
        if tx.execute_typed(&statement, &parameters).await? == 1 {
            return Ok(Arrival::InOrder);
        }
        let row = tx.query_typed_one(&self.table.render(sql::LAST_SEEN), &parameters[..2]).await?;
        Ok(Arrival::OutOfOrder { last: row.try_get(0)? })
    }
}

async fn migrate(client: &(impl GenericClient + Sync), table: &Table) -> Result<(), ProcessedError> {
    if client.query_typed(&table.is_migrated_query(), &[]).await?.is_empty() {
        client.batch_execute(&table.locked_migration()).await?;
    }
    Ok(())
}

/// Marks an event as processed in the `processed_events` table, as part of the caller's transaction.
///
/// If this returns [`Outcome::First`], apply the event in the same transaction and commit.
///
/// `consumer` names your consumer, with 1 to 63 of the characters `A-Za-z0-9_.-`. Never change it, or redelivered events
/// are applied again. The stored id is `NAME/ID`. A row with only the `ID` counts for every consumer.
///
/// If another open transaction has marked the same event, this call waits until that transaction ends. The
/// result is [`Outcome::Duplicate`] if that transaction commits, and [`Outcome::First`] if it rolls back.
///
/// A connection is not accepted, because it would commit the id at once:
///
/// ```compile_fail,E0308
/// async fn apply(client: &tokio_postgres::Client) {
///     let _ = processed_events::tokio_postgres::once(client, "billing", "1").await;
/// }
/// ```
///
/// # Errors
/// Returns [`ProcessedError::TryAgain`] on a conflict with another transaction. Roll back and retry. The
/// causes are:
///
/// * Under REPEATABLE READ or SERIALIZABLE, another transaction marked the event and committed after this one
///   took its snapshot.
/// * Two transactions deadlocked by marking the same events in different orders, or `lock_timeout` expired.
///
/// Returns [`ProcessedError::Invalid`] if the name is invalid, or if the id is empty or contains NUL.
/// Returns [`ProcessedError::TooLarge`] if the stored id exceeds [`MAX_EVENT_ID_BYTES`](crate::MAX_EVENT_ID_BYTES). Any other failure is a
/// [`ProcessedError::Database`].
pub async fn once(
    tx: &Transaction<'_>,
    consumer: &str,
    event_id: impl EventId,
) -> Result<Outcome, ProcessedError> {
    ProcessedEvents::default().once(tx, consumer, event_id).await
}

/// Marks several events as processed in the `processed_events` table, as part of the caller's transaction.
///
/// Returns one outcome per id, in input order. If an id occurs more than once, each later occurrence is
/// reported as a duplicate. Each statement inserts up to 1,000 ids.
///
/// The ids are inserted in sorted order, which prevents deadlocks on this table as long as each transaction
/// marks only one batch.
///
/// # Errors
/// Returns the same errors as [`once`]. All ids are validated before the first is inserted.
pub async fn first_of<I: EventId>(
    tx: &Transaction<'_>,
    consumer: &str,
    event_ids: impl IntoIterator<Item = I>,
) -> Result<Vec<Outcome>, ProcessedError> {
    ProcessedEvents::default().first_of(tx, consumer, event_ids).await
}
