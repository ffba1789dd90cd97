//! Lists, retries and discards dead letters. Changes are made in batches, so that delivery can continue
//! between batches.

use std::time::Instant;

use outbox_store::{Change, FailedEvent, Selection, StoreError, turn_of_claims};
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::query::Query;
use sqlx::{Postgres, Row};
use uuid::Uuid;

use crate::shared::Shared;
use crate::wire::{count, read, time_at};

/// The number of rows changed per transaction. Claims on the affected queues wait for each transaction.
const CHANGE_BATCH_SIZE: usize = 500;

/// The number of ids fetched per query.
const ID_PAGE_SIZE: i64 = 100_000;

/// Converts a selection to the id and queue arguments of `outbox_failed_v1`.
fn selection_arguments(selection: &Selection) -> (Option<&[Uuid]>, Option<&str>) {
    match selection {
        Selection::Ids(ids) => (Some(ids), None),
        Selection::Queue(queue) => (None, Some(queue)),
        Selection::All => (None, None),
    }
}

impl Shared {
    /// Returns up to `limit` of the selected dead letters, most recent failure first.
    pub(crate) async fn failed(
        &self,
        selection: &Selection,
        limit: u32,
    ) -> Result<Vec<FailedEvent>, StoreError> {
        let (ids, queue) = selection_arguments(selection);
        let query = self.query(&self.statements.failed).bind(ids).bind(queue).bind(i64::from(limit));
        read(&self.rows(&self.slow, query).await?, read_failed)
    }

    /// Applies a change to the selected dead letters, oldest first. If a batch fails, earlier batches stay
    /// committed.
    pub(crate) async fn change_failed(
        &self,
        selection: &Selection,
        change: &Change,
    ) -> Result<u64, StoreError> {
        let (mut changed, mut after) = (0, 0);
        loop {
            let ids = self.failed_ids(selection, &mut after).await?;
            for batch in ids.chunks(CHANGE_BATCH_SIZE) {
                let started_at = Instant::now();
                changed += self.count(&self.slow, self.change(batch, change, None)).await?;
                if batch.len() == CHANGE_BATCH_SIZE {
                    tokio::time::sleep(turn_of_claims(started_at.elapsed(), rand::random())).await;
                }
            }
            if i64::try_from(ids.len()).is_ok_and(|read| read < ID_PAGE_SIZE) {
                return Ok(changed);
            }
        }
    }

    /// Returns the next page of dead letter ids, and advances `after` to the last `seq` of that page.
    async fn failed_ids(&self, selection: &Selection, after: &mut i64) -> Result<Vec<Uuid>, StoreError> {
        let (ids, queue) = selection_arguments(selection);
        let query =
            self.query(&self.statements.failed_ids).bind(ids).bind(queue).bind(*after).bind(ID_PAGE_SIZE);
        let rows = self.rows(&self.slow, query).await?;
        let read = |row| -> Result<Uuid, sqlx::Error> {
            let row: &PgRow = row;
            *after = row.try_get(1)?;
            row.try_get(0)
        };
        rows.iter().map(read).collect::<Result<_, _>>().map_err(crate::error::store_error)
    }

    /// Builds the query that applies an operator's change to the given events. If `action` is given, the
    /// query also links the events to that audit log entry.
    pub(crate) fn change(
        &self,
        ids: &[Uuid],
        change: &Change,
        action: Option<i64>,
    ) -> Query<'static, Postgres, PgArguments> {
        self.query(&self.statements.change_events)
            .bind(change.name())
            .bind(ids.to_vec())
            .bind(change.to().map(str::to_owned))
            .bind(action)
    }
}

fn read_failed(row: &PgRow) -> Result<FailedEvent, sqlx::Error> {
    Ok(FailedEvent {
        id: row.try_get("id")?,
        seq: row.try_get("seq")?,
        queue: row.try_get("queue")?,
        aggregate_type: row.try_get("aggregate_type")?,
        aggregate_id: row.try_get("aggregate_id")?,
        event_type: row.try_get("event_type")?,
        retry_count: count(row, "retry_count")?,
        lost_count: count(row, "lost_count")?,
        last_error: row.try_get("last_error")?,
        failed_at: time_at(row, "failed_at")?,
    })
}
