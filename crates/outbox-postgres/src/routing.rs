//! Implements [`RoutingStore`] for PostgreSQL.

use std::time::Duration;

use async_trait::async_trait;
use outbox_store::StoreError;
use outbox_store::routing::{
    Endpoint, EndpointCounts, EndpointFilter, EndpointHealth, EndpointResult, EndpointState, NewCopy,
    RoutingStore, Subscription,
};
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::shared::{PgQuery, Shared};
use crate::wire::{big_count, millis, optional_time, read};

/// Keeps a statement well within the timeout of the pool for short statements.
const MAX_COPIES: usize = 2000;

const MISSING_TABLE: &str = "the table outbox_endpoints does not exist; as the owner of the outbox tables, run: \
    SELECT {schema}.outbox_create_endpoints();";

#[async_trait]
impl RoutingStore for Shared {
    async fn insert_copies(&self, copies: Vec<NewCopy>) -> Result<(), StoreError> {
        fn column<'c, T>(copies: &'c [NewCopy], value: impl Fn(&'c NewCopy) -> T) -> Vec<T> {
            copies.iter().map(value).collect()
        }
        let query = self
            .query(&self.statements.copies_insert)
            .bind(column(&copies, |copy| copy.id))
            .bind(column(&copies, |copy| copy.source_id))
            .bind(column(&copies, |copy| copy.source_seq))
            .bind(column(&copies, |copy| &*copy.queue))
            .bind(column(&copies, |copy| self.storable(&copy.headers)))
            .bind(column(&copies, |copy| copy.keeps_destination))
            .bind(column(&copies, |copy| copy.endpoint.as_deref()));
        self.rows(&self.quick, query).await.map(drop)
    }

    fn max_copies(&self) -> usize {
        MAX_COPIES
    }

    async fn subscriptions(
        &self,
        queue: &str,
        tenants: Vec<String>,
    ) -> Result<Vec<Subscription>, StoreError> {
        let query = self.query(&self.statements.endpoint_subscriptions).bind(queue).bind(tenants);
        read(&self.endpoint_rows(query).await?, |row| {
            Ok(Subscription {
                endpoint: row.try_get("id")?,
                tenant: row.try_get("tenant")?,
                event_types: row.try_get("event_types")?,
            })
        })
    }

    async fn endpoints(&self, ids: Vec<String>) -> Result<Vec<Endpoint>, StoreError> {
        read(&self.endpoint_rows(self.query(&self.statements.endpoints).bind(ids)).await?, |row| {
            Ok(Endpoint { health: health(row)?, url: row.try_get("url")?, secret: row.try_get("secret")? })
        })
    }

    async fn record_endpoint_results(
        &self,
        results: Vec<EndpointResult>,
        disable_after: Option<Duration>,
    ) -> Result<Vec<String>, StoreError> {
        let columns = |result: EndpointResult| (result.id, result.error.map(|error| self.storable(&error)));
        let (ids, errors): (Vec<_>, Vec<_>) = results.into_iter().map(columns).unzip();
        let query = self.query(&self.statements.endpoints_record).bind(ids).bind(errors);
        let rows = self.endpoint_rows(query.bind(disable_after.map(millis))).await?;
        let updated = read(&rows, |row| Ok((row.try_get("id")?, row.try_get::<bool, _>("is_disabled")?)))?;
        Ok(updated.into_iter().filter_map(|(id, is_disabled)| is_disabled.then_some(id)).collect())
    }

    async fn endpoint_health(
        &self,
        filter: &EndpointFilter,
        limit: u32,
    ) -> Result<Vec<EndpointHealth>, StoreError> {
        let query = self
            .query(&self.statements.endpoint_health)
            .bind(&filter.id)
            .bind(&filter.queue)
            .bind(&filter.tenant)
            .bind(filter.state.map(EndpointState::name))
            .bind(i64::from(limit));
        read(&self.rows_if_readable(query).await?, health)
    }

    async fn endpoints_table(&self) -> Result<String, StoreError> {
        let problem = match self.can_read_health().await? {
            Some(true) => return Ok(self.schema.render("{schema}.outbox_endpoints")),
            Some(false) => {
                "this role cannot read the table outbox_endpoints; as its owner, run: GRANT SELECT (id, queue, tenant, \
                 event_types, created_at, disabled_at, failing_since, last_error) ON {schema}.outbox_endpoints TO role_name;"
            }
            None => MISSING_TABLE,
        };
        Err(StoreError::Unfit(self.schema.render(problem)))
    }

    async fn endpoint_counts(&self) -> Result<Vec<EndpointCounts>, StoreError> {
        read(&self.rows_if_readable(self.query(&self.statements.endpoint_counts)).await?, |row| {
            Ok(EndpointCounts {
                queue: row.try_get("queue")?,
                healthy: big_count(row, "healthy")?,
                failing: big_count(row, "failing")?,
                disabled: big_count(row, "disabled")?,
            })
        })
    }
}

impl Shared {
    /// Runs a query on `outbox_endpoints`, and adds the fix to the errors of a missing table or privilege.
    async fn endpoint_rows(&self, query: PgQuery) -> Result<Vec<PgRow>, StoreError> {
        let problem = match self.rows(&self.quick, query).await {
            Err(StoreError::Unfit(error)) if error.contains("outbox_endpoints") => {
                match self.can_read_health().await? {
                    None => MISSING_TABLE,
                    Some(_) => {
                        "this role cannot use the table outbox_endpoints; as its owner, run: GRANT SELECT, \
                     UPDATE (disabled_at, failing_since, last_error) ON {schema}.outbox_endpoints TO role_name;"
                    }
                }
            }
            result => return result,
        };
        Err(StoreError::Unfit(self.schema.render(problem)))
    }

    /// Returns `None` if the table does not exist.
    async fn can_read_health(&self) -> Result<Option<bool>, StoreError> {
        let rows = self.rows(&self.slow, self.query(&self.statements.endpoints_access)).await?;
        Ok(read(&rows, |row| row.try_get(0))?.pop().flatten())
    }

    async fn rows_if_readable(&self, query: PgQuery) -> Result<Vec<PgRow>, StoreError> {
        match self.can_read_health().await? {
            Some(true) => self.rows(&self.slow, query).await,
            _ => Ok(Vec::new()),
        }
    }
}

fn health(row: &PgRow) -> Result<EndpointHealth, sqlx::Error> {
    Ok(EndpointHealth {
        id: row.try_get("id")?,
        queue: row.try_get("queue")?,
        tenant: row.try_get("tenant")?,
        event_types: row.try_get("event_types")?,
        disabled_at: optional_time(row, "disabled_at")?,
        failing_since: optional_time(row, "failing_since")?,
        last_error: row.try_get("last_error")?,
    })
}
