//! Deduplicates events synchronously through [`rusqlite`]. Requires the `rusqlite` feature.
//!
//! ```
//! # fn example(connection: &mut rusqlite::Connection) -> Result<(), Box<dyn std::error::Error>> {
//! use processed_events::rusqlite::once;
//! use rusqlite::TransactionBehavior;
//!
//! let event_id = "01980000-0000-7000-8000-000000000001";
//! let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
//! if once(&tx, "billing", event_id)?.is_first() {
//!     tx.execute("UPDATE balances SET cents = cents + 4200 WHERE account = 'a'", [])?;
//! }
//! tx.commit()?;
//! # Ok(())
//! # }
//! ```

use std::collections::HashSet;
use std::time::Duration;

use rusqlite::{Connection, Transaction, params, params_from_iter};

use crate::statements::sqlite as sql;
use crate::table::{Table, named_table};
use crate::validate::{Batch, stored_id, validate_key, validate_purge};
use crate::{Arrival, Engine, EventId, Outcome, ProcessedError};

/// A handle to a consumer's table of processed ids. This is the rusqlite version of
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
    pub fn migrate(&self, connection: &Connection) -> Result<(), ProcessedError> {
        Ok(connection.execute_batch(&self.table.migration(Engine::Sqlite))?)
    }

    /// Marks one event as processed in this table. See [`once`].
    ///
    /// # Errors
    /// Returns the same errors as [`once`].
    pub fn once(
        &self,
        tx: &Transaction<'_>,
        consumer: &str,
        event_id: impl EventId,
    ) -> Result<Outcome, ProcessedError> {
        let id = stored_id(consumer, &event_id)?;
        require_transaction(tx)?;
        let inserted = tx.prepare_cached(&self.table.render(sql::ONCE))?.execute([id])?;
        Ok(if inserted == 1 { Outcome::First } else { Outcome::Duplicate })
    }

    /// Marks several events as processed in this table. See [`first_of`].
    ///
    /// # Errors
    /// Returns the same errors as [`first_of`].
    pub fn first_of<I: EventId>(
        &self,
        tx: &Transaction<'_>,
        consumer: &str,
        event_ids: impl IntoIterator<Item = I>,
    ) -> Result<Vec<Outcome>, ProcessedError> {
        let batch = Batch::new(consumer, event_ids)?;
        require_transaction(tx)?;
        let mut inserted = HashSet::new();
        for ids in batch.chunks() {
            let mut statement = tx.prepare(&self.table.render(&sql::first_of(ids.len())))?;
            for id in statement.query_map(params_from_iter(ids), |row| row.get(0))? {
                inserted.insert(id?);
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
    pub fn purge(
        &self,
        connection: &Connection,
        older_than: Duration,
        batch: u32,
    ) -> Result<u64, ProcessedError> {
        validate_purge(older_than, batch)?;
        let mut statement = connection.prepare(&self.table.render(sql::PURGE))?;
        let mut purged = 0;
        loop {
            // Casting to i64 cannot overflow, because `older_than` is at most `MAX_HORIZON`.
            let deleted = statement.execute(params![older_than.as_millis() as i64, batch])? as u64;
            purged += deleted;
            if deleted < u64::from(batch) {
                return Ok(purged);
            }
        }
    }
}

/// Detects out-of-order events. This is the rusqlite version of [`crate::SeqGuard`].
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
    pub fn migrate(&self, connection: &Connection) -> Result<(), ProcessedError> {
        Ok(connection.execute_batch(&self.table.migration(Engine::Sqlite))?)
    }

    /// Records `seq` if it is the highest seen for the aggregate, and returns whether the event is in order.
    /// The update is part of the caller's transaction. See `advance` on [`crate::SeqGuard`] for details.
    ///
    /// # Errors
    /// Returns [`ProcessedError::TooLarge`] if the aggregate type and id together exceed
    /// [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES), and [`ProcessedError::Invalid`] if either contains NUL.
    /// Errors of the transaction are the same as for [`once`].
    pub fn advance(
        &self,
        tx: &Transaction<'_>,
        aggregate_type: &str,
        aggregate_id: &str,
        seq: i64,
    ) -> Result<Arrival, ProcessedError> {
        validate_key(aggregate_type, aggregate_id)?;
        require_transaction(tx)?;
        let mut advance = tx.prepare_cached(&self.table.render(sql::ADVANCE))?;
        if advance.execute(params![aggregate_type, aggregate_id, seq])? == 1 {
            return Ok(Arrival::InOrder);
        }
        let mut last_seen = tx.prepare_cached(&self.table.render(sql::LAST_SEEN))?;
        let last = last_seen.query_row(params![aggregate_type, aggregate_id], |row| row.get(0))?;
        Ok(Arrival::OutOfOrder { last })
    }
}

/// Fails if SQLite has rolled back the transaction, because the next write would commit by itself.
fn require_transaction(tx: &Transaction<'_>) -> Result<(), ProcessedError> {
    if tx.is_autocommit() { Err(ProcessedError::transaction_ended()) } else { Ok(()) }
}

/// Marks an event as processed in the `processed_events` table, as part of the caller's transaction.
///
/// If this returns [`Outcome::First`], apply the event in the same transaction and commit.
///
/// `consumer` names your consumer, with 1 to 63 of the characters `A-Za-z0-9_.-`. Never change it, or redelivered events
/// are applied again. The stored id is `NAME/ID`. A row with only the `ID` counts for every consumer.
///
/// Start the transaction with `TransactionBehavior::Immediate`. The transaction then waits up to
/// `busy_timeout` for other writers, including one that is processing the same event.
///
/// A connection is not accepted, because it would commit the id at once:
///
/// ```compile_fail,E0308
/// fn apply(connection: &rusqlite::Connection) {
///     let _ = processed_events::rusqlite::once(connection, "billing", "1");
/// }
/// ```
///
/// # Errors
/// Returns [`ProcessedError::TryAgain`] on a conflict with another transaction. Roll back and retry. The
/// causes are:
///
/// * The SQLite database stayed locked for longer than `busy_timeout`.
/// * A deferred SQLite transaction read the database, and another connection has written to it since.
///
/// Returns [`ProcessedError::Invalid`] if the name is invalid, or if the id is empty or contains NUL.
/// It also does so if SQLite has rolled back the transaction after an earlier error.
/// Returns [`ProcessedError::TooLarge`] if the stored id exceeds [`MAX_EVENT_ID_BYTES`](crate::MAX_EVENT_ID_BYTES). Any other failure is a
/// [`ProcessedError::Database`].
pub fn once(tx: &Transaction<'_>, consumer: &str, event_id: impl EventId) -> Result<Outcome, ProcessedError> {
    ProcessedEvents::default().once(tx, consumer, event_id)
}

/// Marks several events as processed in the `processed_events` table, as part of the caller's transaction.
///
/// Returns one outcome per id, in input order. If an id occurs more than once, each later occurrence is
/// reported as a duplicate. Each statement inserts up to 1,000 ids.
///
/// # Errors
/// Returns the same errors as [`once`]. All ids are validated before the first is inserted.
pub fn first_of<I: EventId>(
    tx: &Transaction<'_>,
    consumer: &str,
    event_ids: impl IntoIterator<Item = I>,
) -> Result<Vec<Outcome>, ProcessedError> {
    ProcessedEvents::default().first_of(tx, consumer, event_ids)
}
