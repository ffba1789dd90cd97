//! The part of a heartbeat that describes a job queue.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::histogram::DurationHistogram;

/// The name that job queues have in place of a sink's, in reports and metrics.
pub const WORKERS_SINK: &str = "workers";

/// The workers of a job queue and its jobs of the last hour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct JobsReport {
    /// The Unix time at which each worker of the last 90 seconds was last seen. An HTTP worker is seen when
    /// it requests jobs, so a busy one may be missing here.
    pub workers: BTreeMap<String, i64>,
    /// The completed runs by job type. Jobs without a type are under the empty name.
    pub types: BTreeMap<String, TypeReport>,
    /// The time from when a job was due until it was claimed.
    pub waits: DurationHistogram,
    /// The latest runs of each worker.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub recent_runs: BTreeMap<String, WorkerRuns>,
    /// The seconds since this process's three latest acks of each type, rounded up.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) ack_ages: BTreeMap<String, Vec<u64>>,
}

/// The runs of one worker. Successes are not counted, because an ack in SQL does not name its worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WorkerRuns {
    /// The number of jobs that the worker has claimed.
    pub started: u64,
    /// The number of failed attempts.
    pub failed: u64,
}

impl WorkerRuns {
    pub(super) fn merge(&mut self, other: Self) {
        self.started += other.started;
        self.failed += other.failed;
    }
}

/// The completed runs of one job type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TypeReport {
    /// The number of successful runs.
    pub acks: u64,
    /// The number of failed attempts.
    pub nacks: u64,
    /// The number of failed attempts that produced a dead letter.
    pub failed: u64,
    /// The number of runs that were snoozed or requeued.
    pub snoozes: u64,
    /// The number of those that a shutdown has interrupted.
    pub interruptions: u64,
    /// The durations of the runs that ended with an ack or a nack.
    pub durations: DurationHistogram,
    /// The Unix time and the beginning of the latest error.
    pub last_error: Option<(i64, String)>,
}

impl JobsReport {
    /// Adds the figures of another process or period.
    pub fn merge(&mut self, other: &Self) {
        for (name, &seen_at) in &other.workers {
            let latest = self.workers.entry(name.clone()).or_insert(seen_at);
            *latest = seen_at.max(*latest);
        }
        for (name, runs) in &other.types {
            self.types.entry(name.clone()).or_default().merge(runs);
        }
        for (name, runs) in &other.recent_runs {
            self.recent_runs.entry(name.clone()).or_default().merge(*runs);
        }
        self.waits.merge(&other.waits);
    }
}

impl TypeReport {
    fn merge(&mut self, other: &Self) {
        self.acks += other.acks;
        self.nacks += other.nacks;
        self.failed += other.failed;
        self.snoozes += other.snoozes;
        self.interruptions += other.interruptions;
        self.durations.merge(&other.durations);
        if other.last_error > self.last_error {
            self.last_error.clone_from(&other.last_error);
        }
    }
}
