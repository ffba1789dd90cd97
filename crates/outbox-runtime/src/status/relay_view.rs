//! The status of one relay or worker process, according to its latest heartbeat.

use std::time::Duration;

use outbox_store::{AdminStore, RelayHeartbeat, StoreError};
use serde::Serialize;
use time::OffsetDateTime;

use super::heartbeat_json::{RelayReport, SinkReport};
use super::jobs_report::JobsReport;
use super::unsettled_count::UnsettledCount;

/// The state of a process. Its serialized names are stable across releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum RelayState {
    #[serde(rename = "runs")]
    Running,
    #[serde(rename = "makes no progress")]
    Stalled,
    #[serde(rename = "silent")]
    Unresponsive,
    #[serde(rename = "stopped")]
    Stopped,
}

/// A relay's latest heartbeat and the status report parsed from it.
#[derive(Clone, Debug)]
pub struct RelayView {
    pub heartbeat: RelayHeartbeat,
    pub report: RelayReport,
}

impl RelayView {
    /// Returns the types and ages of the latest jobs that each process has completed in a queue.
    pub(crate) fn successes(processes: &[Self], queue: &str) -> Vec<(String, Duration)> {
        let mut successes = Vec::new();
        for process in processes {
            let age = |seconds| Duration::from_secs(seconds).saturating_add(process.heartbeat.silent_for);
            for (name, ages) in process.jobs_of(queue).iter().flat_map(|jobs| &jobs.ack_ages) {
                successes.extend(ages.iter().map(|seconds| (name.clone(), age(*seconds))));
            }
        }
        successes
    }

    /// Loads the relays and worker processes that were seen recently.
    pub async fn all(admin: &dyn AdminStore) -> Result<Vec<Self>, StoreError> {
        let read = |heartbeat: RelayHeartbeat| Self { report: RelayReport::of(&heartbeat), heartbeat };
        Ok(admin.relays().await?.into_iter().map(read).collect())
    }

    pub fn is_alive(&self) -> bool {
        self.heartbeat.is_alive()
    }

    /// Returns whether this is a worker's own process or engine, and not a shared relay.
    pub fn is_worker(&self) -> bool {
        self.report.is_worker || self.is_engine()
    }

    /// Returns whether the heartbeat comes from the engine of a Python or Node worker.
    pub fn is_engine(&self) -> bool {
        self.report.client_worker.is_some()
    }

    /// Returns what operators call the process: `Python worker`, `worker` or `relay`.
    pub fn kind(&self) -> String {
        match self.language() {
            Some(language) => format!("{language} worker"),
            None if self.is_worker() => "worker".to_owned(),
            None => "relay".to_owned(),
        }
    }

    /// Returns the language of an engine's worker, if it is known.
    pub fn language(&self) -> Option<&str> {
        self.report.client_worker.as_ref()?.language.as_deref()
    }

    /// Returns whether this is a worker that has exited normally, as every run of `outbox work --once` does.
    pub fn is_finished_worker(&self) -> bool {
        self.report.is_worker && self.heartbeat.has_stopped
    }

    pub fn state(&self) -> RelayState {
        match (self.heartbeat.has_stopped, self.is_alive()) {
            (true, _) => RelayState::Stopped,
            (false, true) if self.report.stalled.is_empty() => RelayState::Running,
            (false, true) => RelayState::Stalled,
            (false, false) => RelayState::Unresponsive,
        }
    }

    /// Returns the relay's state as a label for CLI tables and the web console.
    pub fn state_label(&self) -> &'static str {
        match self.state() {
            RelayState::Running => "running",
            RelayState::Stalled => "stalled",
            RelayState::Unresponsive => "unresponsive",
            RelayState::Stopped => "stopped",
        }
    }

    pub fn serves(&self, queue: &str) -> bool {
        self.report.queues.contains_key(queue)
    }

    /// Returns the figures of a queue that this process serves to workers.
    pub fn jobs_of(&self, queue: &str) -> Option<&JobsReport> {
        self.report.queues.get(queue)?.jobs.as_ref()
    }

    /// Returns the latest count of a queue's rows that any of the processes has published, unless it is too old.
    pub(crate) fn unsettled_count(
        processes: &[Self],
        queue: &str,
        now: OffsetDateTime,
    ) -> Option<UnsettledCount> {
        let counts = processes.iter().filter_map(|process| process.report.observations.unsettled.get(queue));
        counts.copied().max_by_key(|count| count.valid_until).filter(|count| count.is_recent(now))
    }

    /// Returns the kind of the queue's sink in the newest process that serves the queue.
    pub fn sink_kind<'p>(processes: &'p [Self], queue: &str) -> Option<&'p str> {
        let serving = processes.iter().filter(|process| process.serves(queue));
        let newest = serving.max_by_key(|process| (process.is_alive(), process.heartbeat.started_at))?;
        newest.sink_of(queue).map(|(_, sink)| sink.kind.as_str())
    }

    /// Returns the name and status of a queue's sink.
    pub fn sink_of(&self, queue: &str) -> Option<(&str, &SinkReport)> {
        let name = &self.report.queues.get(queue).filter(|queue| queue.jobs.is_none())?.sink;
        self.report.sinks.get_key_value(name).map(|(name, sink)| (name.as_str(), sink))
    }
}
