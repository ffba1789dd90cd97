//! Loads a snapshot of the queues, relays, blocked keys and database sessions for diagnosis.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_store::{
    AdminStore, BlockedKey, QueueAlarm, QueueStats, RelayHeartbeat, Session, Store, StoreError,
};
use time::OffsetDateTime;
use tokio::time::timeout;

use super::format::since;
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

/// The parts of this process's configuration that the diagnosis needs.
#[derive(Clone, Debug)]
pub(crate) struct Configured {
    /// The names of the configured queues.
    pub(crate) queues: Vec<String>,
    pub(crate) sweep_interval: Duration,
}

impl Configured {
    pub(crate) fn of(settings: &ResolvedConfig) -> Self {
        let queues = settings.queues.iter().map(|queue| queue.policy.name.clone()).collect();
        Self { queues, sweep_interval: settings.sweep_interval }
    }
}

/// A snapshot of the outbox's status.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) now: OffsetDateTime,
    pub(crate) queues: Vec<QueueStats>,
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

/// A relay's latest heartbeat and the status report parsed from it.
#[derive(Clone, Debug)]
pub(crate) struct RelayView {
    pub(crate) heartbeat: RelayHeartbeat,
    pub(crate) report: RelayReport,
}

impl RelayView {
    pub(crate) fn is_alive(&self) -> bool {
        self.heartbeat.is_alive()
    }

    /// Returns the state for JSON output. These values are stable across releases.
    pub(crate) fn state(&self) -> &'static str {
        match (self.heartbeat.has_stopped, self.is_alive()) {
            (true, _) => "stopped",
            (false, true) if self.report.stalled.is_empty() => "runs",
            (false, true) => "makes no progress",
            (false, false) => "silent",
        }
    }

    /// Returns the relay's state as a label for CLI tables and the web console.
    pub(crate) fn state_label(&self) -> &'static str {
        match self.state() {
            "runs" => "running",
            "makes no progress" => "stalled",
            "silent" => "unresponsive",
            state => state,
        }
    }

    pub(crate) fn serves(&self, queue: &str) -> bool {
        self.report.queues.contains_key(queue)
    }

    /// Returns the name and status of a queue's sink.
    pub(crate) fn sink_of(&self, queue: &str) -> Option<(&str, &crate::status_report::SinkReport)> {
        let name = &self.report.queues.get(queue)?.sink;
        self.report.sinks.get_key_value(name).map(|(name, sink)| (name.as_str(), sink))
    }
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

    /// Loads the relays that were seen in the last day.
    pub(crate) async fn relays(admin: &dyn AdminStore) -> Result<Vec<RelayView>, StoreError> {
        let read = |heartbeat: RelayHeartbeat| {
            let report = serde_json::from_str(&heartbeat.report).unwrap_or_default();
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
