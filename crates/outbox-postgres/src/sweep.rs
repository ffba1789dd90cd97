//! Recovers expired claims and orphans (PROCESSING rows without a claim), and applies retention.

use std::time::Duration;

use outbox_store::{
    MAX_RETRIES_EXCEEDED, OrphansFrom, PurgeBatch, PurgeCursor, QueuePolicy, StoreError, Swept, SweptRow,
};
use sqlx::Row;
use sqlx::postgres::PgRow;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::shared::Shared;
use crate::wire::{Timestamp, big_count, count, millis, read};

/// How many rows one statement checks for orphans. A batch of this size takes about 0.1 s.
const ORPHAN_BATCH_SIZE: i32 = 10_000;

/// After waiting for a standby, a sweep gives workers as long again to renew their leases, up to this limit.
const MAX_RENEWAL_DELAY: Duration = Duration::from_secs(5);

impl Shared {
    /// Recovers the events of one expired claim. Returns `None` if no claim of the queue has expired.
    pub(crate) async fn sweep(&self, policy: &QueuePolicy) -> Result<Option<Swept>, StoreError> {
        let query = |has_standby_responded: bool| {
            self.query(&self.statements.sweep)
                .bind(&policy.name)
                .bind(policy.failed_blocks_key())
                .bind(i32::try_from(policy.max_retries).unwrap_or(i32::MAX))
                .bind(MAX_RETRIES_EXCEEDED)
                .bind(has_standby_responded)
        };
        let mut rows = self.rows(&self.slow, query(false)).await?;
        if read(&rows, |row| row.try_get("awaits_standby"))?.contains(&true) {
            // Without the standby, workers can neither start jobs nor renew leases. That is no lost attempt.
            let started_at = Instant::now();
            self.await_standby().await?;
            sleep(started_at.elapsed().min(MAX_RENEWAL_DELAY)).await;
            rows = self.rows(&self.slow, query(true)).await?;
        }
        Ok(read(&rows, read_swept)?.pop())
    }

    /// Checks one batch of rows for orphans. Returns the number recovered and the start of the next batch.
    pub(crate) async fn recover_some_orphans(
        &self,
        policy: &QueuePolicy,
        from: &OrphansFrom,
    ) -> Result<(u64, Option<OrphansFrom>), StoreError> {
        let query = self
            .query(&self.statements.recover_orphans)
            .bind(&policy.name)
            .bind(millis(policy.lease))
            .bind(policy.failed_blocks_key())
            .bind(from.step)
            .bind(&from.aggregate_type)
            .bind(&from.aggregate_id)
            .bind(from.seq)
            .bind(ORPHAN_BATCH_SIZE);
        let rows = self.rows(&self.slow, query).await?;
        Ok(read(&rows, read_orphans)?.pop().unwrap_or_default())
    }

    /// Deletes up to `limit` expired rows, however many other rows come first, and returns their number.
    pub(crate) async fn purge(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError> {
        let mut left = limit;
        for start in PurgeCursor::starts() {
            let mut next = Some(start);
            while let Some(from) = next.filter(|_| left > 0) {
                let batch = self.purge_batch(policy, &from, left).await?;
                // If a full batch is locked, the scan skips all other rows with the same `settled_at`. A sweeper
                // finds those in its next scan, but our caller would conclude that none is left.
                if batch.deleted == 0 && batch.rows_read >= u64::from(left) {
                    return Ok(u64::from(limit - left) + self.purge_unbatched(policy, left).await?);
                }
                left -= u32::try_from(batch.deleted).unwrap_or(left);
                next = batch.next;
            }
        }
        Ok(u64::from(limit - left))
    }

    /// Deletes up to `limit` expired rows in one statement.
    async fn purge_unbatched(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError> {
        let query = self
            .query(&self.statements.purge_unbatched)
            .bind(&policy.name)
            .bind(millis(policy.keep_for))
            .bind(policy.failed_keep_for.map(millis))
            .bind(i32::try_from(limit).unwrap_or(i32::MAX));
        self.count(&self.slow, query).await
    }

    /// Runs one batch of a retention scan.
    pub(crate) async fn purge_batch(
        &self,
        policy: &QueuePolicy,
        from: &PurgeCursor,
        limit: u32,
    ) -> Result<PurgeBatch, StoreError> {
        let Some(keep_for) = from.keep_for(policy) else { return Ok(PurgeBatch::default()) };
        let query = self
            .query(&self.statements.purge_batch)
            .bind(&policy.name)
            .bind(millis(keep_for))
            .bind(from.dead_letters)
            .bind(from.settled_at.map_or_else(Timestamp::minus_infinity, Timestamp::from_raw))
            .bind(&from.aggregate_type)
            .bind(&from.aggregate_id)
            .bind(from.seq)
            .bind(i32::try_from(limit).unwrap_or(i32::MAX));
        let rows = self.rows(&self.slow, query).await?;
        Ok(read(&rows, |row| read_purge_batch(row, from))?.pop().unwrap_or_default())
    }
}

fn read_purge_batch(row: &PgRow, from: &PurgeCursor) -> Result<PurgeBatch, sqlx::Error> {
    let mut next = from.clone();
    next.settled_at = row.try_get::<Option<Timestamp>, _>("next_settled_at")?.and_then(|at| at.to_raw());
    let seq: Option<i64> = row.try_get("next_seq")?;
    if let Some(seq) = seq {
        next.seq = seq;
        (next.aggregate_type, next.aggregate_id) = (row.try_get("next_type")?, row.try_get("next_id")?);
    }
    let has_more = seq.is_some() || next.settled_at.is_some();
    Ok(PurgeBatch::new(big_count(row, "deleted")?, big_count(row, "rows_read")?, has_more.then_some(next)))
}

fn read_swept(row: &PgRow) -> Result<Swept, sqlx::Error> {
    let failed = match row.try_get::<Option<Uuid>, _>("failed_id")? {
        Some(id) => Some(SweptRow {
            id,
            event_type: row.try_get("failed_event_type")?,
            lost_count: count(row, "failed_lost_count")?,
        }),
        None => None,
    };
    Ok(Swept {
        token: row.try_get("swept_token")?,
        relay: row.try_get("swept_relay")?,
        recovered: big_count(row, "recovered")?,
        event_types: row.try_get("event_types")?,
        most_lost: count(row, "most_lost")?,
        failed,
    })
}

/// Decodes the number of recovered rows and the position at which the next batch starts.
fn read_orphans(row: &PgRow) -> Result<(u64, Option<OrphansFrom>), sqlx::Error> {
    let next = match row.try_get("next_step")? {
        Some(step) => Some(OrphansFrom {
            step,
            aggregate_type: row.try_get("next_type")?,
            aggregate_id: row.try_get("next_id")?,
            seq: row.try_get("next_seq")?,
        }),
        None => None,
    };
    Ok((big_count(row, "recovered")?, next))
}
