//! Loads a snapshot of the queues, relays, blocked keys and database sessions for diagnosis.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{
    AdminStore, BlockedKey, EventFilter, EventState, QueueAlarm, QueueStats, RelayHeartbeat, Session, Store,
    StoreError,
};
use time::OffsetDateTime;
use tokio::time::timeout;

use super::format::since;
use super::job_queue::{JobQueueView, WorkerView, merge_workers};
use super::relay_view::RelayView;
use crate::config::ResolvedConfig;
use crate::status_report::RelayReport;

/// Maximum number of events scanned per queue when a search cannot use an index.
pub(crate) const SEARCH_WINDOW: u32 = 100_000;

/// If reading the statistics takes longer than this, the tables are assumed to be locked.
const STATS_TIMEOUT: Duration = Duration::from_secs(5);

/// An expired claim is reported once it has gone unrecovered for this many sweep intervals.
const OVERDUE_SWEEPS: u32 = 3;

/// Number of audit log entries that are searched for a queue's latest pause.
const MAX_SEARCHED_ACTIONS: u32 = 1000;

/// Maximum number of blocked keys in a snapshot.
pub(super) const MAX_BLOCKED_KEYS: u32 = 100;

/// Number of rows that are read to decide whether an unserved queue holds jobs.
const SAMPLE_SIZE: u32 = 10;

/// The parts of this process's configuration that the diagnosis needs.
#[derive(Clone, Debug)]
pub(crate) struct Configured {
    /// The names of the configured queues.
    pub(crate) queues: Vec<String>,
    /// Those of `queues` that have `workers = true`.
    pub(crate) job_queues: Vec<String>,
    pub(crate) sweep_interval: Duration,
}

impl Configured {
    pub(crate) fn of(settings: &ResolvedConfig) -> Self {
        let queues = settings.queue_names().into_iter().map(str::to_owned).collect();
        let job_queues = settings.job_queues.keys().cloned().collect();
        Self { queues, job_queues, sweep_interval: settings.sweep_interval }
    }
}

/// A snapshot of the outbox's status.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) now: OffsetDateTime,
    pub(crate) queues: Vec<QueueStats>,
    /// The job queues, by name.
    pub(crate) jobs: BTreeMap<String, JobQueueView>,
    pub(crate) relays: Vec<RelayView>,
    pub(crate) alarms: Vec<QueueAlarm>,
    pub(crate) blocked: Vec<BlockedKey>,
    pub(crate) sessions: Vec<Session>,
    /// Whether the queries for queue statistics timed out. If true, only `sessions` and `relays` are
    /// complete.
    pub(crate) is_locked: bool,
    pub(crate) configured: Configured,
    /// Who last paused each queue, and when.
    pub(crate) pauses: BTreeMap<String, (String, OffsetDateTime)>,
}

impl View {
    /// Loads a snapshot from the database.
    ///
    /// # Errors
    /// Fails if the database is unavailable or rejects a query. A locked table is not an error: the snapshot
    /// is returned with `is_locked` set.
    pub(crate) async fn of(store: &dyn Store, configured: Configured) -> Result<Self, StoreError> {
        let mut view = Self {
            now: OffsetDateTime::now_utc(),
            queues: Vec::new(),
            jobs: BTreeMap::new(),
            relays: Vec::new(),
            alarms: Vec::new(),
            blocked: Vec::new(),
            sessions: Vec::new(),
            is_locked: false,
            configured,
            pauses: BTreeMap::new(),
        };
        let admin = store.operate();
        if let Some(admin) = admin {
            view.sessions = admin.sessions().await?;
            view.relays = Self::relays(admin).await?;
        }
        let result = timeout(STATS_TIMEOUT, async {
            view.queues = store.stats().await?;
            view.alarms = store.alarms(view.configured.sweep_interval * OVERDUE_SWEEPS).await?;
            if let Some(admin) = admin {
                view.jobs = view.job_queues(admin).await?;
                view.blocked = admin.blocked_keys(MAX_BLOCKED_KEYS).await?;
                if view.queues.iter().any(|queue| queue.paused) {
                    view.pauses = pauses(admin).await?;
                }
            }
            Ok::<_, StoreError>(())
        })
        .await;
        match result {
            Ok(result) => result?,
            Err(_) => {
                view.is_locked = true;
                if let Some(admin) = admin {
                    view.sessions = admin.sessions().await?;
                }
            }
        }
        Ok(view)
    }

    /// Loads the queues that have a stored policy, and those that are waiting for their first worker.
    async fn job_queues(&self, admin: &dyn AdminStore) -> Result<BTreeMap<String, JobQueueView>, StoreError> {
        let stored = admin.job_stats().await?.into_iter();
        let mut jobs: BTreeMap<_, _> = stored
            .map(|stats| (stats.queue.clone(), JobQueueView::new(stats, &self.relays, self.now)))
            .collect();
        for name in self.queues.iter().map(|queue| &queue.queue).chain(&self.configured.job_queues) {
            if !jobs.contains_key(name) && self.awaits_first_worker(admin, name).await? {
                let due_for = self.queue(name).and_then(|queue| queue.oldest_pending_age);
                jobs.insert(name.clone(), JobQueueView::unstored(name, due_for));
            }
        }
        Ok(jobs)
    }

    /// Returns whether a queue without a stored policy is meant for workers. If it is not configured, the only
    /// evidence is the key that jobs get when they are enqueued without one.
    async fn awaits_first_worker(&self, admin: &dyn AdminStore, name: &String) -> Result<bool, StoreError> {
        if self.configured.queues.contains(name) {
            return Ok(self.configured.job_queues.contains(name) && self.serving(name).next().is_none());
        }
        let has_sink = self.relays.iter().any(|relay| relay.serves(name) && relay.jobs_of(name).is_none());
        if has_sink || self.queue(name).is_none_or(|queue| queue.pending == 0) {
            return Ok(false);
        }
        let mut waiting = EventFilter::default();
        (waiting.queue, waiting.states) = (Some(name.clone()), vec![EventState::Waiting]);
        let sample = admin.find(&waiting, SAMPLE_SIZE, SAMPLE_SIZE).await?;
        Ok(sample.events.iter().any(|event| event.aggregate_type == KEYLESS_JOB_TYPE))
    }

    /// Returns the workers of all job queues.
    pub(crate) fn workers(&self) -> Vec<WorkerView> {
        merge_workers(self.jobs.values().flat_map(|queue| &queue.workers))
    }

    /// Returns whether any queue is known to have a sink, from the configuration or from a relay's report.
    pub(crate) fn uses_sinks(&self) -> bool {
        self.configured.queues.len() > self.configured.job_queues.len()
            || self.relays.iter().any(|relay| !relay.report.sinks.is_empty())
    }

    /// Loads the relays and worker processes that were seen recently.
    pub(crate) async fn relays(admin: &dyn AdminStore) -> Result<Vec<RelayView>, StoreError> {
        let read = |heartbeat: RelayHeartbeat| {
            let report = RelayReport::of(&heartbeat);
            RelayView { heartbeat, report }
        };
        Ok(admin.relays().await?.into_iter().map(read).collect())
    }

    /// Returns the running relays that serve a queue.
    pub(crate) fn serving(&self, queue: &str) -> impl Iterator<Item = &RelayView> {
        self.relays.iter().filter(move |relay| relay.is_alive() && relay.serves(queue))
    }

    /// Returns the time from `start` to this snapshot, or zero if `start` is unknown.
    pub(crate) fn elapsed_since(&self, start: Option<OffsetDateTime>) -> Duration {
        start.map(|then| since(self.now, then)).unwrap_or_default()
    }

    pub(crate) fn queue(&self, name: &str) -> Option<&QueueStats> {
        self.queues.iter().find(|queue| queue.queue == name)
    }
}

/// Finds the latest pause of each queue in the audit log.
async fn pauses(admin: &dyn AdminStore) -> Result<BTreeMap<String, (String, OffsetDateTime)>, StoreError> {
    let mut pauses = BTreeMap::new();
    for action in
        admin.actions(MAX_SEARCHED_ACTIONS).await?.into_iter().filter(|action| action.what == "pause")
    {
        pauses.entry(action.filter).or_insert((action.who, action.at));
    }
    Ok(pauses)
}
