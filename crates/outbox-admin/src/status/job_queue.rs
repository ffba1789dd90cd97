//! Combines a job queue's rows in the database with the reports of the processes that serve it.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_runtime::status::JobsReport;
use outbox_store::JobQueueStats;
use time::OffsetDateTime;

use crate::format::since;
use outbox_runtime::status::RelayView;

/// The status of one job queue.
#[derive(Debug)]
pub struct JobQueueView {
    pub stats: JobQueueStats,
    /// Whether the database holds a policy for the queue. It does not until the first worker starts.
    pub(crate) is_stored: bool,
    /// The figures of all processes, including those that have exited.
    pub report: JobsReport,
    pub workers: Vec<WorkerView>,
}

/// A worker that is running a job or has recently asked for one.
#[derive(Clone, Debug)]
pub struct WorkerView {
    pub name: String,
    /// The process that claims jobs for the worker: a relay for an HTTP worker, otherwise the worker itself.
    pub relay: String,
    pub queues: Vec<String>,
    pub running: u64,
    pub longest_run: Option<Duration>,
    pub silent_for: Duration,
}

impl JobQueueView {
    pub(crate) fn new(stats: JobQueueStats, relays: &[RelayView], now: OffsetDateTime) -> Self {
        let idle = |name: &str, relay: &str, silent_for| WorkerView {
            name: name.to_owned(),
            relay: relay.to_owned(),
            queues: vec![stats.queue.clone()],
            running: 0,
            longest_run: None,
            silent_for,
        };
        // A fully busy worker asks for no jobs, so it may be known only from its leases.
        let mut workers: Vec<WorkerView> = stats
            .workers
            .iter()
            .map(|busy| WorkerView {
                running: busy.running,
                longest_run: Some(busy.longest_run),
                ..idle(&busy.name, &busy.relay, busy.silent_for)
            })
            .collect();
        let mut report = JobsReport::default();
        for relay in relays {
            let Some(jobs) = relay.jobs_of(&stats.queue) else { continue };
            report.merge(jobs);
            let process = &relay.heartbeat.relay;
            workers.extend(jobs.workers.iter().map(|(name, seen)| {
                let seen = OffsetDateTime::from_unix_timestamp(*seen).unwrap_or(now);
                idle(name, process, since(now, seen))
            }));
            // The leases of a crashed worker stay valid for a while.
            if relay.report.is_worker && !relay.is_alive() {
                workers.retain(|one| one.relay != *process);
            }
            // A worker process may write its first report before its first claim.
            if relay.report.is_worker && relay.is_alive() && workers.iter().all(|one| one.relay != *process) {
                workers.push(idle(process, process, relay.heartbeat.silent_for));
            }
        }
        Self { workers: merge_workers(&workers), stats, is_stored: true, report }
    }

    /// Describes a job queue that no worker has served yet.
    pub(crate) fn unstored(queue: &str, due_for: Option<Duration>) -> Self {
        let mut stats = JobQueueStats::default();
        (stats.queue, stats.due_for) = (queue.to_owned(), due_for);
        Self { stats, is_stored: false, report: JobsReport::default(), workers: Vec::new() }
    }
}

/// Returns one entry per worker and process, sorted by name.
pub(super) fn merge_workers<'w>(workers: impl IntoIterator<Item = &'w WorkerView>) -> Vec<WorkerView> {
    let mut merged = BTreeMap::new();
    for worker in workers {
        let total = merged
            .entry((&worker.name, &worker.relay))
            .or_insert_with(|| WorkerView { running: 0, ..worker.clone() });
        total.queues.extend_from_slice(&worker.queues);
        total.queues.dedup();
        total.running += worker.running;
        total.longest_run = total.longest_run.max(worker.longest_run);
        total.silent_for = total.silent_for.min(worker.silent_for);
    }
    merged.into_values().collect()
}
