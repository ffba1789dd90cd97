//! Writes the relay's heartbeat to the database for `outbox status`, `outbox why` and the web console.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::process::{HEARTBEAT_INTERVAL, HeartbeatWriter};
use outbox_runtime::schedule::ScheduleSummary;
use outbox_runtime::status::{ClientWorker, QueueReport, RelayReport, SinkReport, SourceStatus};
use outbox_sinks::internal::error_kind_name;
use outbox_store::QueueStats;
use time::OffsetDateTime;
use tokio::time::{Instant, timeout_at};
use tracing::{debug, info};

use super::relay::Relay;
use crate::pipeline::state::{Queue, Shared};

/// The delay before the early heartbeat that reports a new worker, a job's result, a database error or a
/// change in a sink's availability. Waiting lets one heartbeat report several changes.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(500);

/// The name of the heartbeat loop. It is a public JSON key in `/livez`, so it must not change.
pub(super) const NAME: &str = "signs";

/// Builds and sends the heartbeats of one relay.
pub(super) struct Heartbeats {
    shared: Arc<Shared>,
    queues: Vec<Arc<Queue>>,
    writer: HeartbeatWriter,
    reports: BTreeMap<String, QueueReport>,
    schedules: BTreeMap<String, ScheduleSummary>,
    client_worker: Option<ClientWorker>,
    source: Option<Arc<SourceStatus>>,
    /// The current minute since the Unix epoch, and the number of events delivered during that minute.
    delivered: (i64, u64),
}

impl Heartbeats {
    pub(super) fn new(relay: &Relay) -> Self {
        let (shared, queues) = (Arc::clone(&relay.shared), relay.queues.clone());
        let writer = HeartbeatWriter::new(&shared.name);
        let report = |queue: &Arc<Queue>| {
            let mut report = QueueReport::default();
            report.sink.clone_from(&queue.sink.name);
            report.published = Some(queue.settings.policy.published);
            report.alert_after_waiting = queue.settings.alert_after_waiting;
            (queue.name().to_owned(), report)
        };
        let reports = queues.iter().map(report).collect();
        Self {
            shared,
            queues,
            writer,
            reports,
            schedules: ScheduleSummary::by_name(&relay.schedules),
            client_worker: relay.client_worker.clone(),
            source: relay.source.clone(),
            delivered: (0, 0),
        }
    }

    /// Sends heartbeats until the relay stops.
    pub(super) async fn run(&mut self) {
        let allowance = HEARTBEAT_INTERVAL * 2 + self.shared.store.longest_call() * 2;
        loop {
            self.shared.health.record_progress(NAME, allowance);
            let report = self.report();
            self.writer.send(self.shared.store.as_ref(), &report).await;
            self.writer.purge_history_if_due(self.shared.store.as_ref()).await;
            tokio::select! {
                () = self.shared.stop.cancelled() => return self.shared.health.remove_loop(NAME),
                () = tokio::time::sleep(HEARTBEAT_INTERVAL) => {}
                () = self.shared.health.changed() => tokio::time::sleep(DEBOUNCE_DELAY).await,
                () = SourceStatus::changed(self.source.as_deref()) => tokio::time::sleep(DEBOUNCE_DELAY).await,
                () = self.job_activity_changed() => tokio::time::sleep(DEBOUNCE_DELAY).await,
            }
        }
    }

    async fn job_activity_changed(&self) {
        match self.shared.dispatcher.get() {
            Some(dispatcher) => dispatcher.activity().changed().await,
            None => std::future::pending().await,
        }
    }

    /// Sends a final heartbeat that marks the relay as stopped, unless the database takes until `deadline`. Returns the
    /// total number of delivered events.
    pub(super) async fn send_final(mut self, deadline: Instant) -> u64 {
        if let Some(dispatcher) = self.shared.dispatcher.get() {
            let _ = timeout_at(deadline, dispatcher.count_sql_acks()).await;
        }
        let report = self.report();
        if timeout_at(deadline, self.writer.send_final(self.shared.store.as_ref(), &report)).await.is_err() {
            debug!("final heartbeat timed out");
        }
        self.reports.values().map(|report| report.delivered).sum()
    }

    fn report(&mut self) -> RelayReport {
        let minute = OffsetDateTime::now_utc().unix_timestamp() / 60;
        let (polled, mut report) = (self.shared.polled.lock(), RelayReport::default());
        report.observations.clone_from(&polled.observations);
        let stats_of: HashMap<&str, &QueueStats> =
            polled.stats.iter().map(|stats| (stats.queue.as_str(), stats)).collect();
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
        if let Some(dispatcher) = self.shared.dispatcher.get() {
            delivered_now += dispatcher.activity().report(&mut self.reports, &polled.stats);
        }
        drop(polled);
        self.log(minute, delivered_now);
        let health = self.shared.health.snapshot();
        let sinks = self.shared.sinks.iter().map(|(name, sink)| {
            let (since, last_outage) = self.shared.health.sink_times(name);
            // Ignore a failed health check if the sink is accepting events. Some receivers reject health
            // checks but still accept events.
            let is_down = !sink.breaker.is_closed() || !working.contains(name);
            let mut report = SinkReport::default();
            (report.since, report.last_outage) = (since, last_outage);
            if let Some(error) = self.shared.health.sink_error(name).filter(|_| is_down) {
                report.error = Some(error.message);
                report.error_kind = Some(error_kind_name(error.kind).to_owned());
            } else if let Some((duration, error)) = sink.sink.network_fault() {
                (report.error, report.since) = (Some(error), Some(OffsetDateTime::now_utc() - duration));
                report.error_kind = Some(SinkReport::NETWORK_FAULT.to_owned());
            }
            report.pause_seconds = sink.pauses().iter().map(|pause| pause.remaining.as_secs()).min();
            sink.sink.kind().clone_into(&mut report.kind);
            report.within =
                sink.latency.lock().percentiles().map(|(p50, p99)| (p50.as_secs_f64(), p99.as_secs_f64()));
            (name.clone(), report)
        });
        report.queues.clone_from(&self.reports);
        report.schedules.clone_from(&self.schedules);
        report.sinks = sinks.collect();
        report.source = self.source.as_deref().map(SourceStatus::report);
        report.client_worker.clone_from(&self.client_worker);
        // An engine that also delivers to sinks is a relay to the readers that look for one.
        report.is_worker = self.client_worker.is_some() && self.queues.is_empty();
        // An engine's worker has generated the token, so a wrong one never comes from a worker.
        report.rejected_tokens =
            self.shared.health.rejected_tokens.summary().filter(|_| self.client_worker.is_none());
        report.database_errors = self.shared.health.with_database_errors(|errors| errors.report());
        report
            .database_errors
            .extend(self.shared.dispatcher.get().into_iter().flat_map(|jobs| jobs.database_errors()));
        report.stalled =
            health.loops.into_iter().filter(|(_, one)| !one.alive).map(|(name, _)| name).collect();
        report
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
