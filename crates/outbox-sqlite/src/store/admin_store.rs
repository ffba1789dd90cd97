//! Implements [`AdminStore`] and [`ActionStore`] for SQLite.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::limits::{LimitChange, LimitedQueue};
use outbox_store::{
    Action, ActionLease, ActionStore, ActionUpdate, AdminStore, BacklogSample, BlockedKey, Change,
    EventFilter, EventHistory, FoundEvents, HeldEvent, Hold, JobQueueStats, NewAction, OpenClaims,
    OutstandingWork, PhaseCount, PostponedEvents, RelayHeartbeat, RowLock, SampledRows, SeqAdvance, Session,
    Store, StoreError, StoredPayload, find_job_ids, find_jobs,
};
use tokio::time::timeout;
use uuid::Uuid;

use super::SqliteStore;
use crate::admin::change::{change_events, delete_finished};
use crate::admin::{
    actions, audit_log, diagnosis, events, forms, heartbeats, job_stats, queues, seq_counter, tenants,
};
use crate::writer::retry_while_busy;
use crate::{limits, retention, stats};

/// If the write lock cannot be acquired within this time, the database is reported as locked.
const WRITE_LOCK_PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[async_trait]
impl AdminStore for SqliteStore {
    async fn find(&self, filter: &EventFilter, window: u32, limit: u32) -> Result<FoundEvents, StoreError> {
        if filter.is_for_jobs() {
            return find_jobs(self, filter, window, limit).await;
        }
        let filter = filter.clone();
        self.read(move |conn| events::find(conn, &filter, window, limit)).await
    }

    async fn ids(&self, filter: &EventFilter) -> Result<Vec<Uuid>, StoreError> {
        if filter.is_for_jobs() {
            return find_job_ids(self, filter).await;
        }
        let filter = filter.clone();
        self.read(move |conn| events::ids(conn, &filter)).await
    }

    async fn phase_counts(&self, queue: &str, window: u32) -> Result<Vec<PhaseCount>, StoreError> {
        let queue = queue.to_owned();
        self.read(move |conn| events::phase_counts(conn, &queue, window)).await
    }

    async fn payloads(
        &self,
        ids: &[Uuid],
        max_bytes: u32,
    ) -> Result<HashMap<Uuid, StoredPayload>, StoreError> {
        let ids = ids.to_vec();
        self.read(move |conn| events::payloads(conn, &ids, max_bytes)).await
    }

    async fn event_history(&self, id: Uuid) -> Result<Option<EventHistory>, StoreError> {
        self.read(move |conn| events::history(conn, id)).await
    }

    async fn change(&self, change: &Change, ids: &[Uuid], action: Option<i64>) -> Result<u64, StoreError> {
        let (kind, ids) = (change.clone(), ids.to_vec());
        self.write(move |conn| change_events(conn, &kind, &ids, action)).await
    }

    async fn begin_action(&self, who: &str, what: &str, filter: &str) -> Result<i64, StoreError> {
        let [actor, operation, filter] = [who, what, filter].map(str::to_owned);
        self.write(move |conn| audit_log::begin(conn, &actor, &operation, &filter)).await
    }

    async fn actions(&self, limit: u32) -> Result<Vec<Action>, StoreError> {
        self.find_actions(i64::MAX, None, limit).await
    }

    fn action_store(&self) -> &dyn ActionStore {
        self
    }

    async fn events_of(&self, action: i64) -> Result<Vec<(Uuid, String)>, StoreError> {
        self.read(move |conn| audit_log::events_of(conn, action)).await
    }

    async fn undone(&self, action: i64) -> Result<bool, StoreError> {
        self.write(move |conn| audit_log::mark_undone(conn, action)).await
    }

    async fn write_heartbeat(&self, relay: &RelayHeartbeat) -> Result<(), StoreError> {
        let relay = relay.clone();
        self.write(move |conn| heartbeats::record(conn, relay)).await
    }

    async fn relays(&self) -> Result<Vec<RelayHeartbeat>, StoreError> {
        self.read(heartbeats::list).await
    }

    async fn forget_queue(&self, queue: &str) -> Result<bool, StoreError> {
        let queue = queue.to_owned();
        self.write(move |conn| queues::forget(conn, &queue)).await
    }

    async fn blocked_keys(&self, limit: u32) -> Result<Vec<BlockedKey>, StoreError> {
        self.read(move |conn| diagnosis::blocked_keys(conn, limit)).await
    }

    async fn postponed(&self, window: u32) -> Result<Vec<PostponedEvents>, StoreError> {
        self.read(move |conn| diagnosis::postponed(conn, window)).await
    }

    async fn outstanding(
        &self,
        queue: &str,
        successes: &[(String, Duration)],
    ) -> Result<OutstandingWork, StoreError> {
        let (queue, successes) = (queue.to_owned(), successes.to_vec());
        self.read(move |conn| diagnosis::outstanding(conn, &queue, &successes)).await
    }

    async fn backlog_size(
        &self,
        queue: &str,
        min_age: Duration,
        time_limit: Duration,
    ) -> Result<Option<u64>, StoreError> {
        let queue = queue.to_owned();
        let count = self.read(move |conn| diagnosis::backlog_size(conn, &queue, min_age));
        timeout(time_limit, count).await.ok().transpose()
    }

    fn stats_count_limit(&self) -> u64 {
        stats::MAX_COUNT.cast_unsigned()
    }

    async fn backlog_sample(
        &self,
        queue: &str,
        window: i64,
        time_limit: Duration,
    ) -> Result<Option<BacklogSample>, StoreError> {
        let queue = queue.to_owned();
        let sample = self.read(move |conn| events::sample(conn, &queue, window));
        timeout(time_limit, sample).await.ok().transpose()
    }

    async fn held_events(&self, queue: &str, window: u32) -> Result<Vec<HeldEvent>, StoreError> {
        let queue = queue.to_owned();
        self.read(move |conn| diagnosis::held_events(conn, &queue, window)).await
    }

    async fn holds(&self) -> Result<Vec<Hold>, StoreError> {
        self.read(diagnosis::holds).await
    }

    async fn unordered_queues(&self) -> Result<Vec<String>, StoreError> {
        self.read(queues::unordered).await
    }

    async fn dead_letter_sample(
        &self,
        queue: &str,
        size: u32,
        time_limit: Duration,
    ) -> Result<Option<SampledRows>, StoreError> {
        let queue = queue.to_owned();
        let sample = self.read(move |conn| events::dead_letter_sample(conn, &queue, size));
        timeout(time_limit, sample).await.ok().transpose()
    }

    async fn tenants(&self) -> Result<Vec<String>, StoreError> {
        self.read(tenants::list).await
    }

    async fn delivery_tenants(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, StoreError> {
        let ids = ids.to_vec();
        self.read(move |conn| {
            let of = |id: Uuid| tenants::of_delivery(conn, id).map(|tenant| Some((id, tenant?))).transpose();
            ids.into_iter().filter_map(of).collect()
        })
        .await
    }

    async fn delete_finished(&self, ids: &[Uuid]) -> Result<u64, StoreError> {
        let ids = ids.to_vec();
        self.write(move |conn| delete_finished(conn, &ids)).await
    }

    async fn forget_tenant(&self, name: &str, token: i64) -> Result<bool, StoreError> {
        let name = name.to_owned();
        self.write(move |conn| tenants::forget(conn, &name, token)).await
    }

    async fn open_claims(&self, overdue: Duration) -> Result<Vec<OpenClaims>, StoreError> {
        self.read(move |conn| diagnosis::open_claims(conn, overdue)).await
    }

    async fn limits(&self) -> Result<Vec<LimitedQueue>, StoreError> {
        self.read(|conn| limits::with_overrides(conn, None)).await
    }

    async fn override_limits(&self, change: &LimitChange) -> Result<Option<i64>, StoreError> {
        let change = change.clone();
        self.write(move |conn| {
            let is_changed = limits::set_override(conn, &change)?;
            is_changed.then(|| audit_log::begin(conn, &change.who, &change.what, &change.filter)).transpose()
        })
        .await
    }

    async fn job_stats(&self) -> Result<Vec<JobQueueStats>, StoreError> {
        self.read(job_stats::list).await
    }

    /// Returns one placeholder session if another connection holds the write lock. SQLite cannot identify
    /// that connection.
    async fn sessions(&self) -> Result<Vec<Session>, StoreError> {
        self.in_place()?;
        // The probe has its own limit, so that closing the store need not wait for the whole busy timeout.
        let probe = self.shared.writer.run(|writer| {
            let conn = writer.conn()?;
            retry_while_busy(WRITE_LOCK_PROBE_TIMEOUT, || conn.execute_batch("BEGIN IMMEDIATE; ROLLBACK"))
        });
        match timeout(WRITE_LOCK_PROBE_TIMEOUT, probe).await {
            Ok(Ok(())) => Ok(Vec::new()),
            Ok(Err(error)) if !matches!(error, StoreError::Conflict(_)) => Err(error),
            _ => {
                let mut session = Session::new(0, WRITE_LOCK_PROBE_TIMEOUT);
                session.locks_table = true;
                Ok(vec![session])
            }
        }
    }

    async fn advance_seq(&self, advance: SeqAdvance) -> Result<(i64, i64), StoreError> {
        self.write(move |conn| seq_counter::advance(conn, advance)).await
    }

    async fn tidy(&self) -> Result<bool, StoreError> {
        let actions = self.read(retention::find_old_actions).await?;
        self.write(move |conn| retention::purge_history(conn, &actions)).await
    }

    async fn missing_standby(&self) -> Result<Option<String>, StoreError> {
        Ok(None)
    }

    async fn row_locks(&self) -> Result<Vec<RowLock>, StoreError> {
        Ok(Vec::new())
    }

    async fn unsettled_count(&self, _queue: &str, _time_limit: Duration) -> Result<Option<u64>, StoreError> {
        Ok(None)
    }

    async fn is_read_only(&self) -> Result<bool, StoreError> {
        Ok(false)
    }

    async fn role_access(&self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }

    async fn setup_warnings(&self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }
}

#[async_trait]
impl ActionStore for SqliteStore {
    async fn open_action(&self, action: &NewAction, runner: i64) -> Result<i64, StoreError> {
        let action = action.clone();
        self.write(move |conn| actions::open(conn, &action, runner)).await
    }

    async fn hold_queues(&self, lease: ActionLease, queues: &[String]) -> Result<bool, StoreError> {
        let queues = queues.to_vec();
        self.write(move |conn| actions::hold_queues(conn, lease, &queues)).await
    }

    async fn set_total(&self, lease: ActionLease, total: u64, skipped: u64) -> Result<bool, StoreError> {
        self.write(move |conn| actions::set_total(conn, lease, total, skipped)).await
    }

    async fn add_events(
        &self,
        lease: ActionLease,
        ids: &[Uuid],
        change: &Change,
    ) -> Result<bool, StoreError> {
        let (ids, change) = (ids.to_vec(), change.clone());
        self.write(move |conn| actions::add_events(conn, lease, &ids, &change)).await
    }

    async fn apply_next(&self, lease: ActionLease, limit: u32) -> Result<Option<(u64, u64)>, StoreError> {
        self.write(move |conn| actions::apply_next(conn, lease, limit)).await
    }

    async fn add_progress(
        &self,
        lease: ActionLease,
        processed: u64,
        changed: u64,
    ) -> Result<bool, StoreError> {
        self.write(move |conn| actions::add_progress(conn, lease, processed, changed)).await
    }

    async fn update_action(&self, lease: ActionLease, update: &ActionUpdate) -> Result<bool, StoreError> {
        let (update, ends_action) = (update.clone(), !update.keeps_selection());
        let is_updated = self.write(move |conn| actions::update(conn, lease, &update)).await?;
        if is_updated && ends_action {
            self.purge_selection(lease.no).await;
        }
        Ok(is_updated)
    }

    async fn remaining_events(&self, no: i64) -> Result<Vec<(Uuid, Option<String>)>, StoreError> {
        self.read(move |conn| actions::remaining(conn, no)).await
    }

    async fn find_actions(
        &self,
        newest: i64,
        command: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Action>, StoreError> {
        let command = command.map(str::to_owned);
        self.read(move |conn| audit_log::list(conn, newest, command.as_deref(), limit)).await
    }

    async fn claim_form(&self, id: Uuid) -> Result<bool, StoreError> {
        self.write(move |conn| forms::claim(conn, id)).await
    }

    async fn finish_form(&self, id: Uuid, result: Option<&str>) -> Result<(), StoreError> {
        let result = result.map(str::to_owned);
        self.write(move |conn| forms::finish(conn, id, result.as_deref())).await
    }

    async fn form_result(&self, id: Uuid) -> Result<Option<String>, StoreError> {
        self.read(move |conn| forms::result(conn, id)).await
    }
}
