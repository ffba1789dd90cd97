//! Implements [`SourceStore`] for PostgreSQL.

use async_trait::async_trait;
use outbox_store::sources::{Batch, RowKey, RowProgress, SourceState, SourceStore};
use outbox_store::{Payload, StoreError};
use sqlx::Row;

use crate::error::server_fault_as_outage;
use crate::shared::Shared;
use crate::wire::{column, millis, read};

/// Sending more payload than this can exceed the timeout of the pool for short statements.
const MAX_QUICK_BYTES: usize = 1 << 20;

#[async_trait]
impl SourceStore for Shared {
    async fn state(&self, name: &str) -> Result<Option<SourceState>, StoreError> {
        let rows = self.rows(&self.quick, self.query(&self.statements.source_state).bind(name)).await?;
        let states =
            read(&rows, |row| Ok(SourceState { token: row.try_get("token")?, seen: row.try_get("seen")? }));
        Ok(states?.pop())
    }

    async fn records(&self, name: &str, after: i64, limit: usize) -> Result<Vec<RowKey>, StoreError> {
        let limit = i64::try_from(limit).unwrap_or(i64::MAX);
        let query = self.query(&self.statements.source_records).bind(name).bind(after).bind(limit);
        read(&self.rows(&self.quick, query).await?, |row| {
            Ok(RowKey { seq: row.try_get("seq")?, inserted_us: row.try_get("inserted_us")? })
        })
    }

    async fn progress(&self, name: &str, rows: &[RowKey]) -> Result<Vec<RowProgress>, StoreError> {
        let query = self
            .query(&self.statements.source_progress)
            .bind(name)
            .bind(column(rows, |row| row.seq))
            .bind(column(rows, |row| row.inserted_us));
        let mut rows =
            read(&self.rows(&self.quick, query).await?, |row| row.try_get::<Vec<_>, _>("are_finished"))?;
        Ok(rows.pop().into_iter().flatten().map(RowProgress::of).collect())
    }

    async fn commit(
        &self,
        name: &str,
        token: Option<i64>,
        next: SourceState,
        batch: Batch,
    ) -> Result<bool, StoreError> {
        let min_seq = batch.min_seq();
        let Batch { events, deleted, follows_other_store } = batch;
        let query = self
            .query(&self.statements.source_commit)
            .bind(name)
            .bind(token)
            .bind(next.token)
            .bind(next.seen)
            .bind(follows_other_store)
            .bind(min_seq)
            .bind(column(&events, |event| event.row.seq))
            .bind(column(&events, |event| event.row.inserted_us))
            .bind(column(&events, |event| event.id))
            .bind(column(&deleted, |row| row.seq))
            .bind(column(&deleted, |row| row.inserted_us))
            .bind(column(&events, |event| &event.queue))
            .bind(column(&events, |event| &event.aggregate_type))
            .bind(column(&events, |event| &event.aggregate_id))
            .bind(column(&events, |event| event.event_type.as_deref()))
            .bind(column(&events, |event| json(&event.payload)))
            .bind(column(&events, |event| binary(&event.payload)))
            .bind(column(&events, |event| event.content_type.as_deref()))
            .bind(column(&events, |event| self.storable(&event.headers)))
            .bind(column(&events, |event| event.destination.as_deref()))
            .bind(column(&events, |event| event.max_retries))
            .bind(column(&events, |event| event.priority))
            .bind(column(&events, |event| event.created_us))
            .bind(column(&events, |event| event.due_in.map(millis)));
        let bytes: usize = events.iter().map(|event| event.payload.len() + event.headers.len()).sum();
        let pool = if bytes <= MAX_QUICK_BYTES { &self.quick } else { &self.slow };
        self.boolean(pool, query).await.map_err(server_fault_as_outage)
    }
}

fn json(payload: &Payload) -> Option<&str> {
    match payload {
        Payload::Json(bytes) => str::from_utf8(bytes).ok(),
        Payload::Text(_) | Payload::Binary(_) | Payload::Tombstone => None,
    }
}

fn binary(payload: &Payload) -> Option<&[u8]> {
    payload.bytes().filter(|_| json(payload).is_none()).map(|bytes| &bytes[..])
}
