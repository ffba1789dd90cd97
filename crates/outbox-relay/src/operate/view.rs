//! All that is known of an outbox at one moment.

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

/// Events of each queue that a search looks through where no index leads to what is looked for.
pub(crate) const SEARCH_WINDOW: u32 = 100_000;

/// Nobody waits longer for a locked table.
const STATS_TIMEOUT: Duration = Duration::from_secs(5);

/// A claim that has been expired for so many sweeps is one that nobody sweeps.
const OVERDUE_SWEEPS: u32 = 3;

/// Actions among which the last pause of a queue is looked for.
const MAX_SEARCHED_ACTIONS: u32 = 1000;

/// Blocked keys that are looked at.
pub(super) const MAX_BLOCKED_KEYS: u32 = 100;

/// What the configuration at hand says.
#[derive(Clone, Debug)]
pub(crate) struct Configured {
    /// The queues that it serves.
    pub(crate) queues: Vec<String>,
    pub(crate) sweep_interval: Duration,
}

impl Configured {
    pub(crate) fn of(settings: &ResolvedConfig) -> Self {
        let queues = settings.queues.iter().map(|queue| queue.policy.name.clone()).collect();
        Self { queues, sweep_interval: settings.sweep_interval }
    }
}

/// What the database says.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) now: OffsetDateTime,
    pub(crate) queues: Vec<QueueStats>,
    pub(crate) relays: Vec<RelayView>,
    pub(crate) alarms: Vec<QueueAlarm>,
    pub(crate) blocked: Vec<BlockedKey>,
    pub(crate) sessions: Vec<Session>,
    /// The tables are locked: only sessions and relays could be asked, if these.
    pub(crate) is_locked: bool,
    pub(crate) configured: Configured,
    /// Who paused the paused queues, and when.
    pub(crate) pauses: BTreeMap<String, (String, OffsetDateTime)>,
}

/// A relay and its report.
#[derive(Clone, Debug)]
pub(crate) struct RelayView {
    pub(crate) heartbeat: RelayHeartbeat,
    pub(crate) report: RelayReport,
}

impl RelayView {
    pub(crate) fn is_alive(&self) -> bool {
        self.heartbeat.is_alive()
    }

    /// How it is, in a word or two.
    pub(crate) fn state(&self) -> &'static str {
        match (self.heartbeat.has_stopped, self.is_alive()) {
            (true, _) => "stopped",
            (false, true) if self.report.stalled.is_empty() => "runs",
            (false, true) => "makes no progress",
            (false, false) => "silent",
        }
    }

    /// Returns the state as tables and the web console show it.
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

    /// The sink of a queue, with its name.
    pub(crate) fn sink_of(&self, queue: &str) -> Option<(&str, &crate::status_report::SinkReport)> {
        let name = &self.report.queues.get(queue)?.sink;
        self.report.sinks.get_key_value(name).map(|(name, sink)| (name.as_str(), sink))
    }
}

impl View {
    /// Asks the database.
    ///
    /// # Errors
    /// It does not answer, or refuses. A locked table is no error.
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

    /// The relays of the last day.
    pub(crate) async fn relays(admin: &dyn AdminStore) -> Result<Vec<RelayView>, StoreError> {
        let read = |heartbeat: RelayHeartbeat| {
            let report = serde_json::from_str(&heartbeat.report).unwrap_or_default();
            RelayView { heartbeat, report }
        };
        Ok(admin.relays().await?.into_iter().map(read).collect())
    }

    /// The relays that run and serve a queue.
    pub(crate) fn serving(&self, queue: &str) -> impl Iterator<Item = &RelayView> {
        self.relays.iter().filter(move |relay| relay.is_alive() && relay.serves(queue))
    }

    /// For how long a sink has been as it is.
    pub(crate) fn elapsed_since(&self, start: Option<OffsetDateTime>) -> Duration {
        start.map(|then| since(self.now, then)).unwrap_or_default()
    }

    pub(crate) fn queue(&self, name: &str) -> Option<&QueueStats> {
        self.queues.iter().find(|queue| queue.queue == name)
    }
}

/// The last pause of each queue, by hand.
async fn pauses(admin: &dyn AdminStore) -> Result<BTreeMap<String, (String, OffsetDateTime)>, StoreError> {
    let mut pauses = BTreeMap::new();
    for action in
        admin.actions(MAX_SEARCHED_ACTIONS).await?.into_iter().filter(|action| action.what == "pause")
    {
        pauses.entry(action.filter).or_insert((action.who, action.at));
    }
    Ok(pauses)
}
