//! The [`AdminStore`] trait, which provides the database operations behind the CLI and the web console.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use crate::limits::{LimitChange, LimitedQueue};
use crate::{
    Action, ActionStore, BacklogSample, BlockedKey, Change, EventFilter, EventHistory, FoundEvents,
    HeldEvent, Hold, JobQueueStats, OpenClaims, OutstandingWork, PhaseCount, PostponedEvents, RelayHeartbeat,
    RowLock, SampledRows, SeqAdvance, Session, StoreError, StoredPayload,
};

/// The administrative operations of a store. Event delivery does not depend on any of them.
#[async_trait]
pub trait AdminStore: Send + Sync {
    /// Returns up to `limit` events that match `filter`, newest first.
    ///
    /// If no index covers the filter, the search scans only the latest `window` events of each queue and
    /// [`RowKind`](crate::RowKind). It always covers all dead letters.
    async fn find(&self, filter: &EventFilter, window: u32, limit: u32) -> Result<FoundEvents, StoreError>;

    /// Returns the ids of all events that match `filter`, in `seq` order. This can be slow on a large table.
    async fn ids(&self, filter: &EventFilter) -> Result<Vec<Uuid>, StoreError>;

    /// Counts a queue's events in each phase, scanning at most `window` rows for each.
    async fn phase_counts(&self, queue: &str, window: u32) -> Result<Vec<PhaseCount>, StoreError>;

    /// Returns the payloads of those events that exist and have one. Payloads of more than about `max_bytes`
    /// are not read.
    async fn payloads(
        &self,
        ids: &[Uuid],
        max_bytes: u32,
    ) -> Result<HashMap<Uuid, StoredPayload>, StoreError>;

    /// Returns the history of an event, or `None` if the event does not exist.
    async fn event_history(&self, id: Uuid) -> Result<Option<EventHistory>, StoreError>;

    /// Applies `change` to the given events in one transaction, and returns how many it changed.
    ///
    /// Events that the change does not apply to are skipped. If `action` is set, the changed events are
    /// recorded under that audit log entry.
    ///
    /// Relays cannot claim events from the affected queues until the transaction ends, so pass a few hundred
    /// ids at a time, in `seq` order.
    async fn change(&self, change: &Change, ids: &[Uuid], action: Option<i64>) -> Result<u64, StoreError>;

    /// Adds an entry to the audit log and returns the entry's number. The arguments become the [`Action`]
    /// fields of the same names.
    async fn begin_action(&self, who: &str, what: &str, filter: &str) -> Result<i64, StoreError>;

    /// Returns up to `limit` audit log entries, newest first.
    async fn actions(&self, limit: u32) -> Result<Vec<Action>, StoreError>;

    /// Returns the storage of resumable bulk actions.
    fn action_store(&self) -> &dyn ActionStore;

    /// Returns the id and original queue of each event that an action changed, in `seq` order.
    async fn events_of(&self, action: i64) -> Result<Vec<(Uuid, String)>, StoreError>;

    /// Marks an action as undone. Returns `false` if it was already marked.
    async fn undone(&self, action: i64) -> Result<bool, StoreError>;

    /// Records a relay's heartbeat, replacing its previous one.
    async fn write_heartbeat(&self, relay: &RelayHeartbeat) -> Result<(), StoreError>;

    /// Returns the relays seen in the last day, sorted by name. Worker processes that stopped more than an
    /// hour ago may be omitted.
    async fn relays(&self) -> Result<Vec<RelayHeartbeat>, StoreError>;

    /// Unregisters an empty queue. Returns `false` if the queue still has events.
    async fn forget_queue(&self, queue: &str) -> Result<bool, StoreError>;

    /// Returns up to `limit` blocked ordering keys.
    async fn blocked_keys(&self, limit: u32) -> Result<Vec<BlockedKey>, StoreError>;

    /// Returns the queues that have limits.
    async fn limits(&self) -> Result<Vec<LimitedQueue>, StoreError>;

    /// Replaces the override of a registered queue's limits, and returns the number of its entry in the audit log.
    /// Returns `None` without a change if the queue does not have the expected limits.
    async fn override_limits(&self, change: &LimitChange) -> Result<Option<i64>, StoreError>;

    /// Returns the statistics of every job queue, sorted by name.
    async fn job_stats(&self) -> Result<Vec<JobQueueStats>, StoreError>;

    /// Returns the database sessions that are delaying events. Never waits indefinitely for a lock.
    ///
    /// A session is included if it has locked the outbox table, or has written to it in a long-running
    /// transaction.
    async fn sessions(&self) -> Result<Vec<Session>, StoreError>;

    /// Returns the setting that names the synchronous standbys, if commits have to wait for a missing one.
    async fn missing_standby(&self) -> Result<Option<String>, StoreError>;

    /// Returns the long transactions that have locked events which could otherwise be claimed or recovered.
    /// Only the front of each queue is inspected.
    async fn row_locks(&self) -> Result<Vec<RowLock>, StoreError>;

    /// Returns the events that wait for another attempt, grouped by queue, error and destination. At most
    /// `window` snoozed and `window` other events of each queue are scanned.
    async fn postponed(&self, window: u32) -> Result<Vec<PostponedEvents>, StoreError>;

    /// Returns the oldest unfinished work of a queue.
    ///
    /// `successes` has the types and ages of recently completed jobs, which matter if those rows were deleted.
    async fn outstanding(
        &self,
        queue: &str,
        successes: &[(String, Duration)],
    ) -> Result<OutstandingWork, StoreError>;

    /// Returns the held events of a queue in `seq` order, after reading at most `window` rows.
    async fn held_events(&self, queue: &str, window: u32) -> Result<Vec<HeldEvent>, StoreError>;

    /// Counts the ready, due, parked and snoozed rows of a queue that have been waiting for at least `min_age`. Deliveries that
    /// wait for their endpoints are left out.
    ///
    /// After `time_limit`, the database stops counting, and the result is `None`.
    async fn backlog_size(
        &self,
        queue: &str,
        min_age: Duration,
        time_limit: Duration,
    ) -> Result<Option<u64>, StoreError>;

    /// Returns the number of a queue's unsettled rows from which [`Store::stats`](crate::Store::stats) may be inexact.
    fn stats_count_limit(&self) -> u64;

    /// Counts the unsettled rows of a queue, up to [`OutstandingWork::MAX_BACKLOG_SIZE`] in each index. Returns `None`
    /// after `time_limit`, or if the store's statistics already count that far.
    async fn unsettled_count(&self, queue: &str, time_limit: Duration) -> Result<Option<u64>, StoreError>;

    /// Picks rows at random from the first `window` entries of each of a queue's indexes. Returns `None` after
    /// `time_limit`.
    async fn backlog_sample(
        &self,
        queue: &str,
        window: i64,
        time_limit: Duration,
    ) -> Result<Option<BacklogSample>, StoreError>;

    /// Returns the open claims, grouped by queue and relay. A claim is overdue if it expired more than
    /// `overdue` ago.
    async fn open_claims(&self, overdue: Duration) -> Result<Vec<OpenClaims>, StoreError>;

    /// Returns the holds with which cancels and moves prevent claims.
    async fn holds(&self) -> Result<Vec<Hold>, StoreError>;

    /// Returns the queues that were last claimed without ordering.
    async fn unordered_queues(&self) -> Result<Vec<String>, StoreError>;

    /// Counts up to [`OutstandingWork::MAX_BACKLOG_SIZE`] of a queue's dead letters, and picks about `size` of those at random.
    /// Returns `None` after `time_limit`.
    async fn dead_letter_sample(
        &self,
        queue: &str,
        size: u32,
        time_limit: Duration,
    ) -> Result<Option<SampledRows>, StoreError>;

    /// Returns the sorted names of the source's tenants, including those whose database no longer exists.
    async fn tenants(&self) -> Result<Vec<String>, StoreError>;

    /// Returns the source's tenant of each of these deliveries that has one.
    async fn delivery_tenants(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, StoreError>;

    /// Deletes those of the events that are delivered, discarded or cancelled, and returns their number.
    async fn delete_finished(&self, ids: &[Uuid]) -> Result<u64, StoreError>;

    /// Deletes a tenant's row in `outbox_sources`, and the records of its rows. Returns `false` without a change unless
    /// the row still has `token`.
    async fn forget_tenant(&self, name: &str, token: i64) -> Result<bool, StoreError>;

    /// Returns whether the database user may read the outbox tables, but not write to any of them.
    async fn is_read_only(&self) -> Result<bool, StoreError>;

    /// Describes which database roles can read or change events.
    async fn role_access(&self) -> Result<Vec<String>, StoreError>;

    /// Returns warnings about a setup that works, but can lose or expose events.
    async fn setup_warnings(&self) -> Result<Vec<String>, StoreError>;

    /// Advances the counter that assigns `seq`, and returns its old and new values. The counter never moves
    /// backwards, even if events are inserted concurrently.
    async fn advance_seq(&self, advance: SeqAdvance) -> Result<(i64, i64), StoreError>;

    /// Deletes one batch of old heartbeats, attempt history and audit log data. Returns `true` if more may
    /// remain.
    async fn tidy(&self) -> Result<bool, StoreError>;
}
