//! Writes the relay's heartbeat to the database for `outbox status`, `outbox why` and the web console.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_store::{QueueStats, RelayHeartbeat, StoreError};
use time::OffsetDateTime;
use tokio::time::timeout;
use tracing::{debug, info, warn};

use crate::pipeline::state::{Queue, Shared};
use crate::status_report::{QueueReport, RelayReport, SinkReport};

/// The time between regular heartbeats. A change in a sink's availability triggers an earlier one.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// The delay between a change in a sink's availability and the heartbeat that reports the change. Waiting
/// lets one heartbeat report several changes.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(500);

/// The number of heartbeats between purges of expired history, such as old audit log entries.
const HEARTBEATS_PER_PURGE: u32 = 60;
const MAX_PURGE_BATCHES: u32 = 20;

/// The timeout for the final heartbeat, so that a database outage does not delay shutdown.
const FINAL_HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);

/// The name of the heartbeat loop. It is a public JSON key in `/livez`, so it must not change.
pub(super) const NAME: &str = "signs";

/// Builds and sends the heartbeats of one relay.
pub(super) struct Heartbeats {
    shared: Arc<Shared>,
    queues: Vec<Arc<Queue>>,
    heartbeat: RelayHeartbeat,
    reports: BTreeMap<String, QueueReport>,
    /// The current minute since the Unix epoch, and the number of events delivered during that minute.
    delivered: (i64, u64),
    rejection_logged: bool,
}

impl Heartbeats {
    pub(super) fn new(shared: Arc<Shared>, queues: Vec<Arc<Queue>>) -> Self {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let mut heartbeat = RelayHeartbeat::new(shared.name.clone(), host, OffsetDateTime::now_utc());
        heartbeat.version = Some(env!("CARGO_PKG_VERSION").to_owned());
        let report = |queue: &Arc<Queue>| {
            (queue.name().to_owned(), QueueReport { sink: queue.sink.name.clone(), ..QueueReport::default() })
        };
        let reports = queues.iter().map(report).collect();
        Self { shared, queues, heartbeat, reports, delivered: (0, 0), rejection_logged: false }
    }

    /// Sends heartbeats until the relay stops.
    pub(super) async fn run(&mut self) {
        let allowance = HEARTBEAT_INTERVAL * 2 + self.shared.store.longest_call() * 2;
        for count in 1_u32.. {
            self.shared.health.record_progress(NAME, allowance);
            self.send().await;
            if count % HEARTBEATS_PER_PURGE == 1 {
                self.purge_history().await;
            }
            tokio::select! {
                () = self.shared.stop.cancelled() => return self.shared.health.remove_loop(NAME),
                () = tokio::time::sleep(HEARTBEAT_INTERVAL) => {}
                () = self.shared.health.changed() => tokio::time::sleep(DEBOUNCE_DELAY).await,
            }
        }
    }

    /// Deletes expired audit log entries, attempt history and heartbeats.
    async fn purge_history(&self) {
        let Some(admin) = self.shared.store.operate() else { return };
        for _ in 0..MAX_PURGE_BATCHES {
            match admin.tidy().await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => return debug!(%error, "cannot purge expired history"),
            }
        }
    }

    /// Sends a final heartbeat that marks the relay as stopped. Returns the total number of delivered events.
    pub(super) async fn send_final(mut self) -> u64 {
        self.heartbeat.has_stopped = true;
        if timeout(FINAL_HEARTBEAT_TIMEOUT, self.send()).await.is_err() {
            debug!("final heartbeat timed out");
        }
        self.reports.values().map(|report| report.delivered).sum()
    }

    async fn send(&mut self) {
        self.heartbeat.report = serde_json::to_string(&self.report()).unwrap_or_default();
        let Some(admin) = self.shared.store.operate() else { return };
        match admin.tell(&self.heartbeat).await {
            Ok(()) => self.rejection_logged = false,
            // Warn only once, because delivery works without heartbeats. A database outage needs no warning
            // here, because the relay's other loops already log one.
            Err(error @ (StoreError::Unfit(_) | StoreError::Failed(_))) if !self.rejection_logged => {
                self.rejection_logged = true;
                warn!(%error, "cannot write the relay heartbeat; `outbox status` and `outbox why` will not see this relay");
            }
            Err(error) => debug!(%error, "cannot write the relay heartbeat"),
        }
    }

    fn report(&mut self) -> RelayReport {
        let minute = OffsetDateTime::now_utc().unix_timestamp() / 60;
        let stats = self.shared.stats.lock();
        let stats_of: HashMap<&str, &QueueStats> =
            stats.iter().map(|stats| (stats.queue.as_str(), stats)).collect();
        let (mut delivered_now, mut working) = (0, HashSet::<String>::new());
        for queue in &self.queues {
            let (delivered, failed) = queue.counts.take();
            delivered_now += delivered;
            if let Some(report) = self.reports.get_mut(queue.name()) {
                report.record(minute, delivered, failed, stats_of.get(queue.name()).copied());
                if report.delivered > 0 {
                    working.insert(queue.sink.name.clone());
                }
            }
        }
        drop(stats);
        self.log(minute, delivered_now);
        let health = self.shared.health.snapshot();
        let sinks = self.shared.sinks.iter().map(|(name, sink)| {
            let (since, last_outage) = self.shared.health.sink_times(name);
            let status = health.sinks.get(name).filter(|status| !status.up && since.is_some());
            // Ignore a failed health check if the sink is accepting events. Some receivers reject health
            // checks but still accept events.
            let is_down = !sink.breaker.is_closed() || !working.contains(name);
            let error = status.filter(|_| is_down).map(|status| status.detail.clone());
            let kind = sink.sink.kind().to_owned();
            let within =
                sink.latency.lock().percentiles().map(|(p50, p99)| (p50.as_secs_f64(), p99.as_secs_f64()));
            (name.clone(), SinkReport { kind, error, since, last_outage, within })
        });
        RelayReport {
            queues: self.reports.clone(),
            sinks: sinks.collect(),
            stalled: health.loops.into_iter().filter(|(_, one)| !one.alive).map(|(name, _)| name).collect(),
        }
    }

    /// Logs the number of delivered events once per minute. Minutes without deliveries are skipped.
    fn log(&mut self, minute: i64, delivered: u64) {
        let (last, before) = self.delivered;
        if last == minute {
            self.delivered.1 += delivered;
            return;
        }
        if before > 0 {
            info!(events = before, "delivered in the last minute");
        }
        self.delivered = (minute, delivered);
    }
}
