//! The status of one relay or worker process, according to its latest heartbeat.

use outbox_store::RelayHeartbeat;

use crate::status_report::{JobsReport, RelayReport, SinkReport};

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

    /// Returns whether this is a worker that has exited normally, as every run of `outbox work --once` does.
    pub(crate) fn is_finished_worker(&self) -> bool {
        self.report.is_worker && self.heartbeat.has_stopped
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

    /// Returns the figures of a queue that this process serves to workers.
    pub(crate) fn jobs_of(&self, queue: &str) -> Option<&JobsReport> {
        self.report.queues.get(queue)?.jobs.as_ref()
    }

    /// Returns the name and status of a queue's sink.
    pub(crate) fn sink_of(&self, queue: &str) -> Option<(&str, &SinkReport)> {
        let name = &self.report.queues.get(queue).filter(|queue| queue.jobs.is_none())?.sink;
        self.report.sinks.get_key_value(name).map(|(name, sink)| (name.as_str(), sink))
    }
}
