//! The traits that an engine implements to run the contract tests against a test database.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::RunAt;
use uuid::Uuid;

use super::row::{Block, NewRow, Row, When};
use outbox_store::Store;

/// A fresh, migrated test database, with direct access that bypasses the store under test.
#[async_trait]
pub trait Harness: Send + Sync {
    /// Opens another store on this database. The new store shares no connections or state with the others, as
    /// if it belonged to a separate relay.
    async fn store(&self) -> Arc<dyn Store>;

    /// Opens a store on a new database that has no tables.
    async fn unmigrated(&self) -> Arc<dyn Store>;

    /// Returns whether the engine supports concurrent write transactions and row-level locks.
    fn concurrent_writers(&self) -> bool;

    /// Begins an application transaction. On a single-writer engine such as SQLite, the transaction holds the
    /// write lock.
    async fn begin(&self) -> Box<dyn Writer>;

    /// Returns all rows of `outbox_tasks`, sorted by `seq`.
    async fn rows(&self) -> Vec<Row>;

    /// Returns all rows of `outbox_blocked_keys`, sorted by key.
    async fn blocks(&self) -> Vec<Block>;

    /// Returns the tokens of all claims.
    async fn claims(&self) -> Vec<i64>;

    /// Returns the `seq`, relay name and remaining lease of each row in the `outbox_in_flight` view, sorted
    /// by `seq`.
    async fn in_flight(&self) -> Vec<(i64, String, Duration)>;

    /// Expires the lease of every claim.
    async fn expire_claims(&self);

    /// Makes the given delayed or retried rows due now. An empty `seqs` selects all such rows.
    async fn make_due(&self, seqs: &[i64]);

    /// Simulates elapsed time by moving timestamps into the past. This affects the time at which each key was
    /// blocked, and every timestamp of a row except `available_at`.
    async fn age(&self, by: Duration);

    /// Deletes a row directly, as an operator might with SQL.
    async fn delete_row(&self, seq: i64);

    /// Deletes all claim records but leaves their events PROCESSING. Restoring a backup can cause this state.
    async fn forget_claims(&self);

    /// Sets a row's `retry_count` and `lost_count`.
    async fn set_counts(&self, seq: i64, retry_count: i64, lost_count: i64);

    /// Sets a row's `available_at` and `last_error`. To simulate a retry, pass a time and an error. To
    /// simulate an event that waits behind an earlier one, pass [`When::Parked`] and no error.
    async fn park(&self, seq: i64, when: When, error: Option<&str>);

    /// Records `key` as blocked by the event whose `seq` is `hold_after`. If `released` is `true`, the record
    /// says that the blocking event has since been delivered.
    async fn put_block(&self, key: &str, hold_after: i64, released: bool);
}

/// An open application transaction.
#[async_trait]
pub trait Writer: Send {
    /// Inserts a row and returns its `seq`, which the commit can replace if transactions overlap.
    async fn insert(&mut self, row: &NewRow) -> i64;

    /// Cancels a waiting job, and returns whether there was one.
    async fn cancel_job(&mut self, id: Uuid) -> bool;

    /// Reschedules a waiting job, and returns whether there was one.
    async fn reschedule_job(&mut self, id: Uuid, run_at: RunAt) -> bool;

    /// Makes the rows keep their `seq`, as those of a bulk load do.
    async fn keep_seqs(&mut self);

    /// Locks a row, as an application might. Requires [`Harness::concurrent_writers`].
    async fn lock_row(&mut self, seq: i64);

    /// Locks a queue, as another relay's claim would. Requires [`Harness::concurrent_writers`].
    async fn lock_queue(&mut self, queue: &str);

    /// Commits the transaction.
    async fn commit(self: Box<Self>);

    /// Rolls the transaction back.
    async fn rollback(self: Box<Self>);
}

/// Inserts rows in one transaction and returns their `seq` values.
pub async fn insert(h: &dyn Harness, rows: &[NewRow]) -> Vec<i64> {
    let mut writer = h.begin().await;
    let mut seqs = Vec::with_capacity(rows.len());
    for row in rows {
        seqs.push(writer.insert(row).await);
    }
    writer.commit().await;
    seqs
}
