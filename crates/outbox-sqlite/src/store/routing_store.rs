//! Implements [`RoutingStore`] for SQLite.

use std::time::Duration;

use async_trait::async_trait;
use outbox_store::StoreError;
use outbox_store::routing::{
    Endpoint, EndpointCounts, EndpointFilter, EndpointHealth, EndpointResult, EndpointState, NewCopy,
    RoutingStore, Subscription,
};
use rusqlite::{OptionalExtension, Row, Transaction, params};
use serde_json::{Value, json};

use super::{ROWS_PER_TRANSACTION, SqliteStore};
use crate::error::Error;
use crate::options::Synchronous;
use crate::rows::{self, optional_date, optional_text, query_all, text};

/// Each statement journals the pages that it changes, which makes single rows slow. It also holds its rows in memory.
const COPIES_PER_STATEMENT: usize = 16;

#[async_trait]
impl RoutingStore for SqliteStore {
    async fn insert_copies(&self, copies: Vec<NewCopy>) -> Result<(), StoreError> {
        let to_json = |copy: &NewCopy| {
            let (id, source_id) = (copy.id.to_string(), copy.source_id.to_string());
            json!([
                id,
                source_id,
                copy.source_seq,
                *copy.queue,
                *copy.headers,
                copy.keeps_destination,
                copy.endpoint
            ])
        };
        let chunks: Vec<String> = copies
            .chunks(COPIES_PER_STATEMENT)
            .map(|chunk| chunk.iter().map(to_json).collect::<Value>().to_string())
            .collect();
        let insert = move |conn: &Transaction<'_>| {
            let mut statement = conn.prepare_cached(include_str!("../sql/routing/copy_insert.sql"))?;
            for chunk in &chunks {
                statement.execute([chunk])?;
            }
            Ok(())
        };
        // Consumers see a copy's seq, which must not be assigned again after a power failure.
        self.shared.writer.run(move |writer| writer.transaction(Synchronous::Full, insert)).await?;
        self.wake_claimers();
        Ok(())
    }

    fn max_copies(&self) -> usize {
        ROWS_PER_TRANSACTION as usize
    }

    async fn subscriptions(
        &self,
        queue: &str,
        tenants: Vec<String>,
    ) -> Result<Vec<Subscription>, StoreError> {
        let (sql, queue) = (include_str!("../sql/routing/endpoint_subscriptions.sql"), queue.to_owned());
        self.read(move |conn| {
            let mut found = Vec::new();
            for tenant in &tenants {
                found.extend(query_all(conn, sql, [&queue, tenant], |row| {
                    Ok(Subscription {
                        endpoint: text(row, 0)?,
                        tenant: tenant.clone(),
                        event_types: optional_text(row, 1)?,
                    })
                })?);
            }
            Ok(found)
        })
        .await
    }

    async fn endpoints(&self, ids: Vec<String>) -> Result<Vec<Endpoint>, StoreError> {
        self.read(move |conn| {
            let mut found = Vec::new();
            for id in &ids {
                found.extend(query_all(conn, include_str!("../sql/routing/endpoint.sql"), [id], |row| {
                    Ok(Endpoint { health: health(row)?, url: text(row, 7)?, secret: text(row, 8)? })
                })?);
            }
            Ok(found)
        })
        .await
    }

    async fn record_endpoint_results(
        &self,
        results: Vec<EndpointResult>,
        disable_after: Option<Duration>,
    ) -> Result<Vec<String>, StoreError> {
        if results.is_empty() {
            return Ok(Vec::new());
        }
        self.write(move |conn| {
            let mut statement = conn.prepare_cached(include_str!("../sql/routing/endpoint_record.sql"))?;
            let (now, mut disabled) = (rows::now(conn)?, Vec::new());
            for EndpointResult { id, error } in results {
                let values = params![id, error, now, disable_after.map(rows::milliseconds)];
                if statement.query_row(values, |row| row.get(0)).optional()? == Some(true) {
                    disabled.push(id);
                }
            }
            Ok(disabled)
        })
        .await
    }

    async fn endpoint_health(
        &self,
        filter: &EndpointFilter,
        limit: u32,
    ) -> Result<Vec<EndpointHealth>, StoreError> {
        let EndpointFilter { id, queue, tenant, state } = filter.clone();
        self.read(move |conn| {
            let values = params![id, queue, tenant, state.map(EndpointState::name), limit];
            query_all(conn, include_str!("../sql/routing/endpoint_health.sql"), values, health)
        })
        .await
    }

    async fn endpoints_table(&self) -> Result<String, StoreError> {
        Ok("outbox_endpoints".to_owned())
    }

    async fn endpoint_counts(&self) -> Result<Vec<EndpointCounts>, StoreError> {
        let counts = |row: &Row<'_>| {
            let count = |column| row.get::<_, u32>(column).map(u64::from);
            Ok(EndpointCounts {
                queue: text(row, 0)?,
                healthy: count(1)?,
                failing: count(2)?,
                disabled: count(3)?,
            })
        };
        self.read(move |conn| query_all(conn, include_str!("../sql/routing/endpoint_counts.sql"), [], counts))
            .await
    }
}

fn health(row: &Row<'_>) -> Result<EndpointHealth, Error> {
    Ok(EndpointHealth {
        id: text(row, 0)?,
        queue: text(row, 1)?,
        tenant: text(row, 2)?,
        event_types: optional_text(row, 3)?,
        disabled_at: optional_date(row, 4)?,
        failing_since: optional_date(row, 5)?,
        last_error: optional_text(row, 6)?,
    })
}
