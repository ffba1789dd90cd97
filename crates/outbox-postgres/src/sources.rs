//! Implements [`SourceStore`] for PostgreSQL.

use std::collections::HashSet;

use async_trait::async_trait;
use outbox_store::sources::{ImportedEvent, SourceState, SourceStore};
use outbox_store::{Payload, StoreError};
use sqlx::Row;
use uuid::Uuid;

use crate::error::server_fault_as_outage;
use crate::shared::Shared;
use crate::wire::{column, millis, read};

/// Sending more payload than this can exceed the timeout of the pool for short statements.
const MAX_QUICK_BYTES: usize = 1 << 20;

#[async_trait]
impl SourceStore for Shared {
    async fn state(&self, name: &str) -> Result<Option<SourceState>, StoreError> {
        let rows = self.rows(&self.quick, self.query(&self.statements.source_state).bind(name)).await?;
        let states = read(&rows, |row| {
            Ok(SourceState {
                token: row.try_get("token")?,
                seen: row.try_get("seen")?,
                batch: row.try_get("batch")?,
            })
        });
        Ok(states?.pop())
    }

    async fn unfinished(
        &self,
        name: &str,
        token: i64,
        ids: Vec<Uuid>,
    ) -> Result<Option<HashSet<Uuid>>, StoreError> {
        let query = self.query(&self.statements.source_unfinished).bind(name).bind(token).bind(ids);
        let rows = self.rows(&self.quick, query).await?;
        let ids: Option<Vec<Uuid>> = read(&rows, |row| row.try_get("ids"))?.pop().flatten();
        Ok(ids.map(HashSet::from_iter))
    }

    async fn commit(
        &self,
        name: &str,
        token: Option<i64>,
        next: &SourceState,
        min_seq: i64,
        events: Vec<ImportedEvent>,
    ) -> Result<bool, StoreError> {
        let query = self
            .query(&self.statements.source_commit)
            .bind(name)
            .bind(token)
            .bind(next.token)
            .bind(next.seen)
            .bind(&next.batch)
            .bind(min_seq)
            .bind(column(&events, |event| event.id))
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
