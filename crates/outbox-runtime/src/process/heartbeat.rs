//! Writes a process's heartbeats to `outbox_relays`, and purges expired history.

use std::time::Duration;

use outbox_store::{RelayHeartbeat, Store, StoreError};
use time::OffsetDateTime;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::database_errors::Failing;
use crate::status::RelayReport;

/// The time between regular heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

const PURGE_INTERVAL: Duration = Duration::from_mins(10);
const MAX_PURGE_BATCHES: u32 = 20;

/// Sends the heartbeats of one relay or worker process. Failures are logged, and do not stop the process.
pub struct HeartbeatWriter {
    heartbeat: RelayHeartbeat,
    purged_at: Option<Instant>,
    failing: Option<Failing>,
}

impl HeartbeatWriter {
    /// Creates the writer for a process that has just started.
    #[must_use]
    pub fn new(name: &str) -> Self {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let mut heartbeat = RelayHeartbeat::new(name.to_owned(), host, OffsetDateTime::now_utc());
        heartbeat.version = Some(env!("CARGO_PKG_VERSION").to_owned());
        Self { heartbeat, purged_at: None, failing: None }
    }

    /// Sends a heartbeat.
    pub async fn send(&mut self, store: &dyn Store, report: &RelayReport) {
        let admin = store.admin();
        self.heartbeat.report = serde_json::to_string(report).unwrap_or_default();
        match admin.write_heartbeat(&self.heartbeat).await {
            Ok(()) => {
                if self.failing.take().is_some_and(|mut ended| ended.log.reset()) {
                    info!("the relay heartbeat is being written again");
                }
            }
            Err(error) => self.failed(&error),
        }
    }

    /// Returns the error of the latest heartbeat, if it failed.
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        self.failing.as_ref().map(|failing| failing.error.as_str())
    }

    /// No other loop can be relied on to log the error, because an idle process writes nothing but heartbeats.
    fn failed(&mut self, error: &StoreError) {
        let failing = self.failing.get_or_insert_with(Failing::new);
        failing.add(error);
        if failing.is_persistent && failing.log.is_due() {
            let failing_seconds = failing.first.elapsed().as_secs();
            warn!(%error, failing_seconds, "cannot write the relay heartbeat; `outbox status` and `outbox why` will not see this relay");
        } else {
            debug!(%error, "cannot write the relay heartbeat");
        }
    }

    /// Sends a heartbeat that marks the process as stopped.
    pub async fn send_final(mut self, store: &dyn Store, report: &RelayReport) {
        self.heartbeat.has_stopped = true;
        self.send(store, report).await;
    }

    /// Deletes expired audit log entries, attempt history and heartbeats, unless it has done so recently.
    pub async fn purge_history_if_due(&mut self, store: &dyn Store) {
        let admin = store.admin();
        if self.purged_at.is_some_and(|at| at.elapsed() < PURGE_INTERVAL) {
            return;
        }
        self.purged_at = Some(Instant::now());
        for _ in 0..MAX_PURGE_BATCHES {
            match admin.tidy().await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => return debug!(%error, "cannot purge expired history"),
            }
        }
    }
}
