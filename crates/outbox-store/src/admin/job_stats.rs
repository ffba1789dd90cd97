//! The status of job queues and of their running jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use uuid::Uuid;

use super::outstanding::OutstandingRow;
use crate::{JobPolicy, Ordering};

/// Statistics that only job queues have. Each figure covers at most 10,000 jobs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JobQueueStats {
    /// The queue's name.
    pub queue: String,
    /// The stored policy, or `None` if it cannot be parsed.
    pub policy: Option<JobPolicy>,
    /// The number of jobs with an unexpired lease.
    pub running: u64,
    /// The number of jobs whose lease has expired and that no sweep has recovered yet.
    pub expired_leases: u64,
    /// The number of jobs that have failed or been lost, and that are running or awaiting their last attempt.
    pub last_attempt: u64,
    /// How long the oldest claimable job has been due, even if the queue is paused. A job that waits for
    /// another job with the same key is not claimable.
    pub due_for: Option<Duration>,
    /// The id and running time of the oldest job with an unexpired lease.
    pub longest_run: Option<(Uuid, Duration)>,
    /// The number of ready jobs whose positive priority has no effect because they have a key in an ordered queue.
    pub priority_ignored: u64,
    /// The workers that hold unexpired leases, sorted by name.
    pub workers: Vec<BusyWorker>,
    /// The jobs counted in `expired_leases`.
    pub expired_ids: Vec<Uuid>,
    /// The jobs counted in `running`, including cancelled jobs that their workers have not stopped yet.
    pub running_ids: Vec<Uuid>,
    /// The keys that have reached `max_in_flight_per_key` and have parked jobs, with the longest wait first. Each has the id
    /// of its oldest running job, and the time for which it has been waiting for a free slot.
    pub limited_keys: Vec<OutstandingRow>,
}

/// A worker's running jobs in one queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BusyWorker {
    /// The worker's name.
    pub name: String,
    /// The process that claimed the jobs for the worker.
    pub relay: String,
    /// The number of running jobs.
    pub running: u64,
    /// The running time of the oldest job.
    pub longest_run: Duration,
    /// The time since the worker last claimed or renewed one of these jobs.
    pub silent_for: Duration,
}

/// The current run of a job. Times are measured by the database clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobRun {
    /// The name of the worker that holds the lease.
    pub worker: String,
    /// The time since the claim.
    pub running_for: Duration,
    /// The time since the claim or the latest heartbeat.
    pub silent_for: Duration,
    /// Whether the lease has expired.
    pub is_expired: bool,
}

impl JobQueueStats {
    /// The maximum number of rows that a store reads for one figure.
    pub const MAX_ROWS: i64 = 10_000;

    /// Summarises a queue's runs, each given with its job's id and the process that claimed it. The store
    /// fills in the figures for waiting jobs.
    #[must_use]
    pub fn new(queue: String, policy: Option<JobPolicy>, runs: Vec<(Uuid, String, JobRun)>) -> Self {
        let mut stats = Self { queue, policy, ..Self::default() };
        let mut workers = BTreeMap::new();
        for (id, relay, run) in runs {
            if run.is_expired {
                stats.expired_leases += 1;
                stats.expired_ids.push(id);
                continue;
            }
            stats.running += 1;
            stats.running_ids.push(id);
            if stats.longest_run.is_none_or(|(_, longest)| run.running_for > longest) {
                stats.longest_run = Some((id, run.running_for));
            }
            let worker = workers.entry((run.worker, relay)).or_insert_with_key(|(name, relay)| BusyWorker {
                name: name.clone(),
                relay: relay.clone(),
                silent_for: run.silent_for,
                ..BusyWorker::default()
            });
            worker.running += 1;
            worker.longest_run = worker.longest_run.max(run.running_for);
            worker.silent_for = worker.silent_for.min(run.silent_for);
        }
        stats.workers = workers.into_values().collect();
        stats
    }

    /// Returns whether the queue is ordered, which is assumed if its policy cannot be parsed.
    #[must_use]
    pub fn is_ordered(&self) -> bool {
        self.policy.as_ref().is_none_or(|policy| policy.ordering == Ordering::Key)
    }

    /// Returns the limit on the running jobs of one key, if the queue has one.
    #[must_use]
    pub fn max_in_flight_per_key(&self) -> Option<u32> {
        self.policy.as_ref()?.max_in_flight_per_key
    }

    /// Returns the retry limit for jobs that do not set their own.
    #[must_use]
    pub fn max_retries(&self) -> Option<u32> {
        self.policy.as_ref().map(|policy| policy.max_retries)
    }
}
