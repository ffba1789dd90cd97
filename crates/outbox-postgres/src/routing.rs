//! Implements [`RoutingStore`] for PostgreSQL.

use async_trait::async_trait;
use bytes::Bytes;
use outbox_store::lines::{Line, LineEntry, LineId, LinePage, PROBE_CANDIDATES, Wake, Woken};
use outbox_store::routing::{
    DisableRule, ENDPOINTS_AWAITED, Endpoint, EndpointCounts, EndpointFilter, EndpointHealth,
    EndpointHistory, EndpointResult, EndpointState, MAX_RESUMED_ENDPOINTS, NewCopy, PROBE_AFTER,
    RecordedResults, RoutingStore, SourceEvent, Subscription,
};
use outbox_store::stored_error::ENDPOINT_IS_FAILING;
use outbox_store::{Event, Payload, StoreError};
use sqlx::Row;
use sqlx::postgres::PgRow;
use uuid::Uuid;

use crate::error::server_fault_as_outage;
use crate::shared::{PgQuery, Shared};
use crate::wire::{big_count, bytes_at, column, count, millis, optional_time, read, time_at};

/// Keeps a statement well within the timeout of the pool for short statements.
const MAX_COPIES: usize = 2000;

const MISSING_TABLE: &str = "the table outbox_endpoints does not exist; as the owner of the outbox tables, run: \
    SELECT {schema}.outbox_create_endpoints();";

#[async_trait]
impl RoutingStore for Shared {
    async fn insert_copies(&self, copies: Vec<NewCopy>) -> Result<(), StoreError> {
        let query = self
            .query(&self.statements.copies_insert)
            .bind(column(&copies, |copy| copy.ids.by_event))
            .bind(column(&copies, |copy| copy.source_id))
            .bind(column(&copies, |copy| copy.source_seq))
            .bind(column(&copies, |copy| &*copy.queue))
            .bind(column(&copies, |copy| self.storable(&copy.headers)))
            .bind(column(&copies, |copy| copy.keeps_destination))
            .bind(column(&copies, |copy| copy.endpoint.as_deref()))
            .bind(column(&copies, |copy| copy.ids.by_row));
        self.rows(&self.quick, query).await.map(drop).map_err(server_fault_as_outage)
    }

    fn max_copies(&self) -> usize {
        MAX_COPIES
    }

    async fn source_events(&self, ids: Vec<Uuid>) -> Result<Vec<SourceEvent>, StoreError> {
        read(
            &self.rows(&self.slow, self.query(&self.statements.source_events).bind(ids)).await?,
            source_event,
        )
    }

    async fn subscriptions(
        &self,
        queue: &str,
        tenants: Vec<String>,
    ) -> Result<Vec<Subscription>, StoreError> {
        let query = self.query(&self.statements.endpoint_subscriptions).bind(queue).bind(tenants);
        let rows = self.endpoint_rows(query).await?;
        if read(&rows, |row| row.try_get("awaits_endpoints"))?.contains(&true) {
            return Err(StoreError::Unfit(ENDPOINTS_AWAITED.to_owned()));
        }
        let subscriptions = read(&rows, |row| {
            let Some(endpoint) = row.try_get("id")? else { return Ok(None) };
            let (tenant, event_types) = (row.try_get("tenant")?, row.try_get("event_types")?);
            Ok(Some(Subscription { endpoint, tenant, event_types }))
        });
        Ok(subscriptions?.into_iter().flatten().collect())
    }

    async fn endpoints(&self, ids: Vec<String>) -> Result<Vec<Endpoint>, StoreError> {
        read(&self.endpoint_rows(self.query(&self.statements.endpoints).bind(ids)).await?, |row| {
            Ok(Endpoint {
                health: health(row)?,
                url: row.try_get("url")?,
                secret: row.try_get("secret")?,
                read_at: time_at(row, "read_at")?,
            })
        })
    }

    async fn record_endpoint_results(
        &self,
        results: Vec<EndpointResult>,
        disable: Option<DisableRule>,
    ) -> Result<RecordedResults, StoreError> {
        let query = self
            .query(&self.statements.endpoints_record)
            .bind(column(&results, |result| &*result.id))
            .bind(column(&results, |result| result.error.as_deref().map(|error| self.storable(error))))
            .bind(column(&results, |result| millis(result.pause)))
            .bind(millis(PROBE_AFTER))
            .bind(disable.map(|rule| millis(rule.after)))
            .bind(disable.map(|rule| millis(rule.max_gap)));
        let recorded = read(&self.endpoint_rows(query).await?, |row| {
            Ok(RecordedResults { disabled: row.try_get("disabled")?, locked: row.try_get("locked")? })
        });
        Ok(recorded?.pop().unwrap_or_default())
    }

    async fn policy_warnings(&self) -> Result<Vec<String>, StoreError> {
        crate::role_access::endpoint_warnings(self).await
    }

    async fn resume_repaired_endpoints(&self) -> Result<u32, StoreError> {
        let query = self.query(&self.statements.endpoints_resume).bind(ENDPOINT_IS_FAILING);
        let rows = self.endpoint_rows(query.bind(MAX_RESUMED_ENDPOINTS.cast_signed())).await?;
        Ok(read(&rows, |row| count(row, "endpoints"))?.pop().unwrap_or_default())
    }

    async fn lines(&self, queue: &str, from: LineId, limit: u32) -> Result<Vec<Line>, StoreError> {
        let query =
            self.query(&self.statements.lines).bind(queue).bind(from.time()).bind(LineId::LAST.time());
        read(&self.rows(&self.quick, query.bind(i64::from(limit))).await?, |row| {
            Ok(Line {
                id: LineId::at(time_at(row, "available_at")?).unwrap_or(LineId::LAST),
                endpoint: row.try_get::<Option<String>, _>("destination")?.unwrap_or_default(),
                first_id: row.try_get("id")?,
                first_seq: row.try_get("seq")?,
                created_at: time_at(row, "created_at")?,
                joined_at: time_at(row, "updated_at")?,
            })
        })
    }

    async fn read_line(
        &self,
        queue: &str,
        line: LineId,
        page: LinePage,
    ) -> Result<Vec<LineEntry>, StoreError> {
        let query = self
            .query(&self.statements.line_read)
            .bind(queue)
            .bind(line.time())
            .bind(page.first_seq)
            .bind(page.last_seq)
            .bind(i32::try_from(page.limit).unwrap_or(i32::MAX))
            .bind(page.is_newest_first);
        read(&self.rows(&self.quick, query).await?, |row| {
            Ok(LineEntry {
                seq: row.try_get("seq")?,
                event_type: row.try_get("event_type")?,
                retry_count: count(row, "retry_count")?.into(),
            })
        })
    }

    async fn is_backed_up(&self, queue: &str, max_due: u32) -> Result<bool, StoreError> {
        let query = self.query(&self.statements.is_backed_up).bind(queue).bind(i64::from(max_due));
        Ok(read(&self.rows(&self.quick, query).await?, |row| row.try_get(0))?.pop().unwrap_or_default())
    }

    async fn wake_lines(&self, queue: &str, wakes: Vec<Wake>) -> Result<Vec<Woken>, StoreError> {
        let query = self
            .query(&self.statements.lines_wake)
            .bind(queue)
            .bind(column(&wakes, |wake| wake.line.time()))
            .bind(column(&wakes, |wake| wake.from_seq))
            .bind(column(&wakes, |wake| i32::try_from(wake.limit).unwrap_or(i32::MAX)))
            .bind(column(&wakes, |wake| wake.is_probe))
            .bind(PROBE_CANDIDATES.cast_signed());
        read(&self.rows(&self.quick, query).await?, |row| {
            Ok(Woken { count: count(row, "woken_count")?, last_seq: row.try_get("last_seq")? })
        })
    }

    async fn waiting_deliveries(
        &self,
        endpoints: &[EndpointHealth],
        limit: u32,
    ) -> Result<Vec<u64>, StoreError> {
        let query = self
            .query(&self.statements.endpoints_waiting)
            .bind(column(endpoints, |endpoint| &*endpoint.queue))
            .bind(column(endpoints, |endpoint| &*endpoint.id))
            .bind(i64::from(limit));
        read(&self.rows(&self.slow, query).await?, |row| big_count(row, "waiting"))
    }

    async fn endpoint_history(
        &self,
        endpoints: &[EndpointHealth],
        limit: u32,
    ) -> Result<Vec<EndpointHistory>, StoreError> {
        let query = self
            .query(&self.statements.endpoint_history)
            .bind(column(endpoints, |endpoint| &*endpoint.queue))
            .bind(column(endpoints, |endpoint| &*endpoint.id))
            .bind(i64::from(limit));
        read(&self.rows(&self.slow, query).await?, |row| {
            Ok(EndpointHistory {
                created_at: optional_time(row, "created_at")?,
                dead_letters: big_count(row, "dead_letters")?,
            })
        })
    }

    async fn endpoint_health(
        &self,
        filter: &EndpointFilter,
        limit: u32,
    ) -> Result<Vec<EndpointHealth>, StoreError> {
        let query = self
            .query(&self.statements.endpoint_health)
            .bind(&filter.ids)
            .bind(&filter.queue)
            .bind(&filter.tenant)
            .bind(filter.state.map(EndpointState::name))
            .bind(i64::from(limit));
        read(&self.rows_if_readable(query).await?, health)
    }

    async fn require_readable_endpoints(&self) -> Result<(), StoreError> {
        match self.can_read_health().await? {
            Some(false) => self.endpoints_table().await.map(drop),
            Some(true) | None => Ok(()),
        }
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
            // The error of `outbox_require_all_rows` has its own fix, but no SQLSTATE of its own.
            Err(StoreError::Unfit(error))
                if error.contains("outbox_endpoints") && !error.contains("row-level security") =>
            {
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

fn source_event(row: &PgRow) -> Result<SourceEvent, sqlx::Error> {
    let event = Event {
        id: row.try_get("id")?,
        aggregate_type: row.try_get("aggregate_type")?,
        event_type: row.try_get("event_type")?,
        payload: match (row.try_get("is_json")?, row.try_get("is_binary")?) {
            (true, _) => Payload::Json(Bytes::new()),
            (false, true) => Payload::Binary(Bytes::new()),
            (false, false) => Payload::Tombstone,
        },
        content_type: row.try_get("content_type")?,
        headers: bytes_at(row, "headers")?.map(|text| String::from_utf8_lossy(text).into_owned()),
        ..Event::bare(row.try_get("seq")?, row.try_get::<String, _>("aggregate_id")?)
    };
    Ok(SourceEvent { event, payload_bytes: big_count(row, "payload_size")? as usize })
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
        paused_until: optional_time(row, "paused_until")?,
    })
}
