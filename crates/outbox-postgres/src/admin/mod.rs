//! Implements [`AdminStore`]: event search, bulk changes, the audit log and relay heartbeats.

mod actions;
mod backlog;
mod diagnosis;
mod job_stats;
mod seq_counter;

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use outbox_store::limits::{LimitChange, LimitedQueue};
use outbox_store::stored_error::StoredError;
use outbox_store::{
    Action, ActionStore, AdminStore, BacklogSample, BlockedKey, Change, Delivery, EventFilter, EventHistory,
    EventState, EventTry, FoundEvents, HeldEvent, Hold, JobQueueStats, OpenClaims, OutstandingWork, Payload,
    PhaseCount, PostponedEvents, RelayHeartbeat, RowLock, SampledRows, SeqAdvance, Session, Store,
    StoreError, StoredEvent, StoredPayload, find_job_ids, find_jobs,
};
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::query::Query;
use sqlx::{Postgres, Row, SqlStr};
use time::OffsetDateTime;
use uuid::Uuid;

use crate::encoding::ESCAPED_PREFIX;
use crate::error::store_error;
use crate::limits;
use crate::shared::Shared;
use crate::stats::COUNT_LIMIT;
use crate::store::PostgresStore;
use crate::wire::{big_count, bytes_at, count, optional_time, read, time_at};

/// A row limit that no queue can reach.
const NO_LIMIT: i64 = i64::MAX;

#[async_trait]
impl AdminStore for PostgresStore {
    async fn find(&self, filter: &EventFilter, window: u32, limit: u32) -> Result<FoundEvents, StoreError> {
        if filter.is_for_jobs() {
            return find_jobs(self, filter, window, limit).await;
        }
        let shared = &self.shared;
        if !filter.ids.is_empty() {
            return Ok(FoundEvents::of(by_id(self, filter).await?, limit, true));
        }
        if matches_nothing(filter) {
            return Ok(FoundEvents::of(Vec::new(), limit, true));
        }
        // Fetch one extra row to detect whether there are more results.
        let limit_plus_one = i64::from(limit) + 1;
        let bind = |statement| search(shared, statement, filter, i64::from(window), limit_plus_one);
        let query = match filter.phase {
            Some(_) => bind(&shared.statements.find_in_phase).bind(false),
            None => bind(&shared.statements.find_events),
        };
        let rows = shared.rows(&shared.slow, query).await?;
        let found = read(&rows, |row| {
            let event = match row.try_get::<Option<Uuid>, _>("id")? {
                Some(_) => Some(read_stored(row)?),
                None => None,
            };
            Ok((row.try_get::<bool, _>("cut")?, event))
        })?;
        let is_complete = found.iter().all(|(is_cut, _)| !is_cut);
        let events = found.into_iter().filter_map(|(_, event)| event).collect();
        Ok(FoundEvents::of(events, limit, is_complete))
    }

    async fn ids(&self, filter: &EventFilter) -> Result<Vec<Uuid>, StoreError> {
        if filter.is_for_jobs() {
            return find_job_ids(self, filter).await;
        }
        let shared = &self.shared;
        if !filter.ids.is_empty() {
            return Ok(by_id(self, filter).await?.into_iter().map(|event| event.id).collect());
        }
        if matches_nothing(filter) {
            return Ok(Vec::new());
        }
        if filter.phase.is_some() {
            let query =
                search(shared, &shared.statements.find_in_phase, filter, NO_LIMIT, NO_LIMIT).bind(true);
            let mut found: Vec<(Option<i64>, Option<Uuid>)> =
                read(&shared.rows(&shared.slow, query).await?, |row| {
                    Ok((row.try_get("match_seq")?, row.try_get("match_id")?))
                })?;
            found.sort_unstable();
            return Ok(found.into_iter().filter_map(|(_, id)| id).collect());
        }
        let query = search(shared, &shared.statements.find_ids, filter, NO_LIMIT, NO_LIMIT);
        read(&shared.rows(&shared.slow, query).await?, |row| row.try_get(0))
    }

    async fn phase_counts(&self, queue: &str, window: u32) -> Result<Vec<PhaseCount>, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.phase_counts).bind(queue).bind(i64::from(window));
        let mut counts = read(&shared.rows(&shared.slow, query).await?, |row| {
            PhaseCount::read_all(|column| Ok((row.try_get(column)?, row.try_get(column + 1)?)))
        })?;
        Ok(counts.pop().unwrap_or_default())
    }

    async fn payloads(
        &self,
        ids: &[Uuid],
        max_bytes: u32,
    ) -> Result<HashMap<Uuid, StoredPayload>, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.payloads).bind(ids).bind(i64::from(max_bytes));
        let payloads: Vec<(Uuid, StoredPayload)> = read(&shared.rows(&shared.slow, query).await?, |row| {
            let payload = match bytes_at(row, "payload")?.or(bytes_at(row, "payload_bytes")?) {
                Some(bytes) => StoredPayload::Bytes(bytes.to_vec()),
                None => StoredPayload::TooLarge(big_count(row, "size")?),
            };
            Ok((row.try_get("id")?, payload))
        })?;
        Ok(payloads.into_iter().collect())
    }

    async fn event_history(&self, id: Uuid) -> Result<Option<EventHistory>, StoreError> {
        let shared = &self.shared;
        let rows = shared.rows(&shared.slow, shared.query(&shared.statements.event_history).bind(id)).await?;
        let Some(mut history) = read(&rows, read_history)?.pop() else { return Ok(None) };
        let query = shared
            .query(&shared.statements.event_attempts)
            .bind(history.event.seq)
            .bind(micros(Some(history.event.created_at)));
        history.set_tries(read(&shared.rows(&shared.slow, query).await?, |row| {
            Ok((EventTry { at: time_at(row, "at")?, error: row.try_get("error")? }, row.try_get("worker")?))
        })?);
        if history.event.last_error.as_deref().map(StoredError::parse) == Some(StoredError::Snoozed) {
            let query = shared.query(&shared.statements.event_snoozes).bind(history.event.seq);
            let rows = shared.rows(&shared.slow, query).await?;
            let mut snoozes = read(&rows, |row| Ok((big_count(row, "count")?, row.try_get("reason")?)))?;
            (history.snooze_count, history.snooze_reason) = snoozes.pop().unwrap_or_default();
        }
        let query = shared.query(&shared.statements.event_actions).bind(id);
        history.actions = read(&shared.rows(&shared.slow, query).await?, |row| row.try_get(0))?;
        if !history.actions.is_empty() {
            let query = shared.query(&shared.statements.event_deliveries).bind(id);
            history.deliveries = read(&shared.rows(&shared.slow, query).await?, |row| {
                Ok(Delivery::new(time_at(row, "delivered_at")?, row.try_get("receipt")?))
            })?;
        }
        if history.claim.is_some() {
            history.run =
                job_stats::runs(shared, &history.event.queue, Some(id)).await?.pop().map(|(.., run)| run);
        }
        Ok(Some(history))
    }

    async fn change(&self, change: &Change, ids: &[Uuid], action: Option<i64>) -> Result<u64, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.change_events).bind(change.name()).bind(ids);
        shared.count(&shared.slow, query.bind(change.to()).bind(action)).await
    }

    async fn begin_action(&self, who: &str, what: &str, filter: &str) -> Result<i64, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.action_begin).bind(who).bind(what).bind(filter);
        let rows = shared.rows(&shared.slow, query).await?;
        rows.first().map_or(Ok(0), |row| row.try_get(0)).map_err(store_error)
    }

    async fn actions(&self, limit: u32) -> Result<Vec<Action>, StoreError> {
        self.find_actions(i64::MAX, None, limit).await
    }

    fn action_store(&self) -> &dyn ActionStore {
        self
    }

    async fn events_of(&self, action: i64) -> Result<Vec<(Uuid, String)>, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.action_events).bind(action);
        read(&shared.rows(&shared.slow, query).await?, |row| Ok((row.try_get(0)?, row.try_get(1)?)))
    }

    async fn undone(&self, action: i64) -> Result<bool, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.action_undone).bind(action);
        Ok(!shared.rows(&shared.slow, query).await?.is_empty())
    }

    async fn write_heartbeat(&self, relay: &RelayHeartbeat) -> Result<(), StoreError> {
        let shared = &self.shared;
        let query = shared
            .query(&shared.statements.relay_heartbeat)
            .bind(relay.relay.clone())
            .bind(relay.version.clone().unwrap_or_default())
            .bind(relay.host.clone())
            .bind(micros(Some(relay.started_at)))
            .bind(relay.has_stopped)
            // The report is JSON, and may quote errors with characters that the database's encoding lacks.
            .bind(shared.storable(&relay.report));
        shared.rows(&shared.quick, query).await.map(|_| ())
    }

    async fn relays(&self) -> Result<Vec<RelayHeartbeat>, StoreError> {
        let shared = &self.shared;
        read(&shared.rows(&shared.slow, shared.query(&shared.statements.relays)).await?, |row| {
            let mut heartbeat =
                RelayHeartbeat::new(row.try_get("relay")?, row.try_get("host")?, time_at(row, "started_at")?);
            heartbeat.version = row.try_get("version")?;
            heartbeat.silent_for = seconds(row, "silent")?;
            heartbeat.has_stopped = row.try_get("stopped")?;
            heartbeat.report = row.try_get("report")?;
            Ok(heartbeat)
        })
    }

    async fn forget_queue(&self, queue: &str) -> Result<bool, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.queue_forget).bind(queue);
        Ok(!shared.rows(&shared.slow, query).await?.is_empty())
    }

    async fn blocked_keys(&self, limit: u32) -> Result<Vec<BlockedKey>, StoreError> {
        diagnosis::blocked_keys(&self.shared, limit).await
    }

    async fn limits(&self) -> Result<Vec<LimitedQueue>, StoreError> {
        limits::list(&self.shared).await
    }

    async fn override_limits(&self, change: &LimitChange) -> Result<Option<i64>, StoreError> {
        limits::set_override(&self.shared, change).await
    }

    async fn job_stats(&self) -> Result<Vec<JobQueueStats>, StoreError> {
        let mut stats = Vec::new();
        for queue in self.jobs().job_queues().await? {
            stats.push(job_stats::of_queue(&self.shared, &queue).await?);
        }
        Ok(stats)
    }

    async fn sessions(&self) -> Result<Vec<Session>, StoreError> {
        diagnosis::sessions(&self.shared).await
    }

    async fn missing_standby(&self) -> Result<Option<String>, StoreError> {
        diagnosis::missing_standby(&self.shared).await
    }

    async fn row_locks(&self) -> Result<Vec<RowLock>, StoreError> {
        diagnosis::row_locks(&self.shared).await
    }

    async fn postponed(&self, window: u32) -> Result<Vec<PostponedEvents>, StoreError> {
        diagnosis::postponed(&self.shared, window).await
    }

    async fn outstanding(
        &self,
        queue: &str,
        successes: &[(String, Duration)],
    ) -> Result<OutstandingWork, StoreError> {
        diagnosis::outstanding(&self.shared, queue, successes).await
    }

    async fn backlog_size(
        &self,
        queue: &str,
        min_age: Duration,
        time_limit: Duration,
    ) -> Result<Option<u64>, StoreError> {
        backlog::size(&self.shared, queue, min_age, time_limit).await
    }

    fn stats_count_limit(&self) -> u64 {
        COUNT_LIMIT.cast_unsigned()
    }

    async fn unsettled_count(&self, queue: &str, time_limit: Duration) -> Result<Option<u64>, StoreError> {
        backlog::unsettled_count(&self.shared, queue, time_limit).await
    }

    async fn backlog_sample(
        &self,
        queue: &str,
        window: i64,
        time_limit: Duration,
    ) -> Result<Option<BacklogSample>, StoreError> {
        backlog::sample(&self.shared, queue, window, time_limit).await
    }

    async fn open_claims(&self, overdue: Duration) -> Result<Vec<OpenClaims>, StoreError> {
        diagnosis::open_claims(&self.shared, overdue).await
    }

    async fn held_events(&self, queue: &str, window: u32) -> Result<Vec<HeldEvent>, StoreError> {
        diagnosis::held_events(&self.shared, queue, window).await
    }

    async fn holds(&self) -> Result<Vec<Hold>, StoreError> {
        diagnosis::holds(&self.shared).await
    }

    async fn unordered_queues(&self) -> Result<Vec<String>, StoreError> {
        let shared = &self.shared;
        let rows = shared.rows(&shared.slow, shared.query(&shared.statements.unordered_queues)).await?;
        read(&rows, |row| row.try_get("queue"))
    }

    async fn dead_letter_sample(
        &self,
        queue: &str,
        size: u32,
        time_limit: Duration,
    ) -> Result<Option<SampledRows>, StoreError> {
        backlog::dead_letter_sample(&self.shared, queue, size, time_limit).await
    }

    async fn tenants(&self) -> Result<Vec<String>, StoreError> {
        let shared = &self.shared;
        read(&shared.rows(&shared.slow, shared.query(&shared.statements.tenants)).await?, |row| {
            row.try_get("name")
        })
    }

    async fn delivery_tenants(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, StoreError> {
        let shared = &self.shared;
        let rows =
            shared.rows(&shared.slow, shared.query(&shared.statements.delivery_tenants).bind(ids)).await?;
        let found: Vec<(Uuid, Option<String>)> =
            read(&rows, |row| Ok((row.try_get("id")?, row.try_get("tenant")?)))?;
        Ok(found.into_iter().filter_map(|(id, tenant)| Some((id, tenant?))).collect())
    }

    async fn delete_finished(&self, ids: &[Uuid]) -> Result<u64, StoreError> {
        let shared = &self.shared;
        shared.count(&shared.slow, shared.query(&shared.statements.delete_finished).bind(ids)).await
    }

    async fn forget_tenant(&self, name: &str, token: i64) -> Result<bool, StoreError> {
        let shared = &self.shared;
        shared
            .boolean(&shared.slow, shared.query(&shared.statements.tenant_forget).bind(name).bind(token))
            .await
    }

    async fn is_read_only(&self) -> Result<bool, StoreError> {
        crate::diagnostics::is_read_only(&self.shared).await
    }

    async fn setup_warnings(&self) -> Result<Vec<String>, StoreError> {
        let mut warnings = crate::diagnostics::setup_warnings(&self.shared).await?;
        warnings.extend(crate::role_access::warnings(&self.shared).await?);
        Ok(warnings)
    }

    async fn role_access(&self) -> Result<Vec<String>, StoreError> {
        crate::role_access::summary(&self.shared).await
    }

    async fn advance_seq(&self, advance: SeqAdvance) -> Result<(i64, i64), StoreError> {
        seq_counter::advance(&self.shared, advance).await
    }

    async fn tidy(&self) -> Result<bool, StoreError> {
        let shared = &self.shared;
        shared.boolean(&shared.slow, shared.query(&shared.statements.tidy)).await
    }
}

/// Returns whether the filter contradicts itself, or has text with a NUL character, which PostgreSQL rejects.
fn matches_nothing(filter: &EventFilter) -> bool {
    let Some((key_type, key_id)) = filter.key_parts() else { return true };
    let texts =
        [&filter.queue, &filter.event_type, &filter.error, &filter.text, &filter.tenant, &key_type, &key_id];
    texts.into_iter().flatten().any(|text| text.contains('\0'))
}

/// Binds a filter and its limits to one of the search statements.
fn search(
    shared: &Shared,
    statement: &SqlStr,
    filter: &EventFilter,
    window: i64,
    limit: i64,
) -> Query<'static, Postgres, PgArguments> {
    let kinds = filter.kinds();
    let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
    let windows: Vec<i64> = kinds.iter().map(|kind| filter.looks_at(*kind, window, limit)).collect();
    let statuses: Vec<&str> =
        EventState::ALL.into_iter().filter(|state| filter.wants(*state)).map(EventState::status).collect();
    let (key_type, key_id) = filter.key_parts().unwrap_or_default();
    shared
        .query(statement)
        .bind(filter.queue.clone())
        .bind(names)
        .bind(statuses)
        .bind(filter.event_type.clone())
        .bind(key_type)
        .bind(key_id)
        .bind(filter.error.clone())
        .bind(micros(filter.since))
        .bind(micros(filter.until))
        .bind(windows)
        .bind(limit)
        .bind(filter.text.clone())
        .bind(filter.id_prefix())
        .bind(micros(filter.before.map(|(at, _)| at)))
        .bind(filter.before.map(|(_, seq)| seq))
        .bind(filter.tenant.clone())
}

/// Returns the events that match a filter with ids, in `seq` order.
async fn by_id(store: &PostgresStore, filter: &EventFilter) -> Result<Vec<StoredEvent>, StoreError> {
    let shared = &store.shared;
    let query = shared.query(&shared.statements.events_by_id).bind(&filter.ids);
    let mut events = read(&shared.rows(&shared.slow, query).await?, read_stored)?;
    if filter.tenant.is_some() {
        let mut tenants = store.delivery_tenants(&filter.ids).await?;
        events.iter_mut().for_each(|event| event.tenant = tenants.remove(&event.id));
    }
    events.retain(|event| filter.fits_ignoring_ids(event));
    Ok(events)
}

fn read_stored(row: &PgRow) -> Result<StoredEvent, sqlx::Error> {
    let mut event = StoredEvent::new(row.try_get("id")?, row.try_get("seq")?, time_at(row, "created_at")?);
    event.queue = row.try_get("queue")?;
    event.aggregate_type = row.try_get("aggregate_type")?;
    event.aggregate_id = row.try_get("aggregate_id")?;
    event.event_type = row.try_get("event_type")?;
    let failed_at = optional_time(row, "failed_at")?;
    event.state = EventState::of(row.try_get("status")?, failed_at.is_some());
    event.settled_at = failed_at.or(optional_time(row, "settled_at")?);
    if event.settled_at.is_none() {
        // Parked rows have `available_at = 'infinity'`, which PostgreSQL encodes as `i64::MAX`.
        event.is_behind = bytes_at(row, "available_at")? == Some(&i64::MAX.to_be_bytes());
        event.due_at = if event.is_behind { None } else { optional_time(row, "available_at")? };
        event.is_snoozed = row.try_get("is_snoozed")?;
    }
    event.retry_count = count(row, "retry_count")?;
    event.max_retries =
        row.try_get::<Option<i32>, _>("max_retries")?.map(|max| u32::try_from(max).unwrap_or(0));
    event.lost_count = count(row, "lost_count")?;
    event.last_error = row.try_get("last_error")?;
    event.receipt = row.try_get("receipt")?;
    Ok(event)
}

fn read_history(row: &PgRow) -> Result<EventHistory, sqlx::Error> {
    let bytes = |column| Ok::<_, sqlx::Error>(bytes_at(row, column)?.map(Bytes::copy_from_slice));
    let payload = match (bytes("payload")?, bytes("payload_bytes")?) {
        (Some(text), _) if text.starts_with(ESCAPED_PREFIX) => Payload::Text(text),
        (Some(json), _) => Payload::Json(json),
        (None, Some(binary)) => Payload::Binary(binary),
        (None, None) => Payload::Tombstone,
    };
    let mut history = EventHistory::new(read_stored(row)?, payload);
    history.content_type = row.try_get("content_type")?;
    history.headers = bytes_at(row, "headers")?.map(|text| String::from_utf8_lossy(text).into_owned());
    history.destination = row.try_get("destination")?;
    history.claim = match (row.try_get::<Option<String>, _>("relay")?, optional_time(row, "lease_until")?) {
        (Some(relay), Some(until)) => Some((relay, until)),
        _ => None,
    };
    history.locked_by = row.try_get::<Option<i32>, _>("locked_by")?.map(i64::from);
    Ok(history)
}

/// Converts a time to microseconds since the Unix epoch, the form that the statements expect.
fn micros(time: Option<OffsetDateTime>) -> Option<i64> {
    time.map(|time| i64::try_from(time.unix_timestamp_nanos() / 1000).unwrap_or(i64::MAX))
}

fn seconds(row: &PgRow, column: &str) -> Result<Duration, sqlx::Error> {
    Ok(Duration::try_from_secs_f64(row.try_get(column)?).unwrap_or_default())
}
