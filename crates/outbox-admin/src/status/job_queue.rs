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
    /// Whether the process that served the queue last is a Python or Node worker.
    pub(crate) has_client_workers: bool,
}

/// A worker's latest runs that have ended, from the last hour at most.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecentRuns {
    pub ended: u64,
    pub failed: u64,
}

/// A worker that is running a job or has recently asked for one.
#[derive(Clone, Debug)]
pub struct WorkerView {
    pub name: String,
    /// The process that claims jobs for the worker: a relay for an HTTP worker, otherwise the worker itself.
    pub relay: String,
    /// Whether `relay` is a shared relay, and not the worker's own process or engine.
    pub uses_shared_relay: bool,
    /// The language of a worker that has an engine.
    pub language: Option<String>,
    pub queues: Vec<String>,
    pub running: u64,
    pub longest_run: Option<Duration>,
    pub silent_for: Duration,
    pub recent_runs: RecentRuns,
}

/// Returns the process that has served a job queue most recently.
pub(crate) fn last_process<'p>(processes: &'p [RelayView], queue: &str) -> Option<&'p RelayView> {
    let serving = processes.iter().filter(|process| process.jobs_of(queue).is_some());
    serving.min_by_key(|process| (!process.is_alive(), process.heartbeat.silent_for))
}

impl JobQueueView {
    pub(crate) fn new(stats: JobQueueStats, relays: &[RelayView], now: OffsetDateTime) -> Self {
        let process_of = |name: &str| relays.iter().find(|process| process.heartbeat.relay == name);
        let idle = |name: &str, relay: &str, silent_for| WorkerView {
            name: name.to_owned(),
            relay: relay.to_owned(),
            uses_shared_relay: name != relay && !process_of(relay).is_some_and(RelayView::is_worker),
            language: process_of(relay).and_then(RelayView::language).map(str::to_owned),
            recent_runs: RecentRuns::default(),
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
            if relay.is_worker() && !relay.is_alive() {
                workers.retain(|one| one.relay != *process);
            }
            // A worker process may write its first report before its first claim. An engine proves nothing about its
            // worker, because it keeps sending heartbeats while the worker is frozen.
            let runs_jobs = relay.is_worker() && !relay.is_engine();
            if runs_jobs && relay.is_alive() && workers.iter().all(|one| one.relay != *process) {
                workers.push(idle(process, process, relay.heartbeat.silent_for));
            }
        }
        let has_client_workers = last_process(relays, &stats.queue).is_some_and(RelayView::is_engine);
        let mut view = Self { workers: Vec::new(), stats, is_stored: true, report, has_client_workers };
        let with_runs =
            |worker: WorkerView| WorkerView { recent_runs: view.recent_runs(&worker.name), ..worker };
        view.workers = merge_workers(&workers).into_iter().map(with_runs).collect();
        view
    }

    pub(crate) fn recent_runs(&self, worker: &str) -> RecentRuns {
        let runs = self.report.recent_runs.get(worker).copied().unwrap_or_default();
        let running = self.stats.workers.iter().filter(|busy| busy.name == worker).map(|busy| busy.running);
        // A failed run may have started before the reported period.
        RecentRuns { ended: runs.started.saturating_sub(running.sum()).max(runs.failed), failed: runs.failed }
    }

    /// Describes a job queue that no worker has served yet.
    pub(crate) fn unstored(queue: &str, due_for: Option<Duration>) -> Self {
        let stats = JobQueueStats { queue: queue.to_owned(), due_for, ..JobQueueStats::default() };
        Self {
            stats,
            is_stored: false,
            report: JobsReport::default(),
            workers: Vec::new(),
            has_client_workers: false,
        }
    }
}

/// Returns one entry per worker and process, sorted by name.
pub(super) fn merge_workers<'w>(workers: impl IntoIterator<Item = &'w WorkerView>) -> Vec<WorkerView> {
    let mut merged = BTreeMap::new();
    for worker in workers {
        let total = merged.entry((&worker.name, &worker.relay)).or_insert_with(|| WorkerView {
            running: 0,
            recent_runs: RecentRuns::default(),
            ..worker.clone()
        });
        total.queues.extend_from_slice(&worker.queues);
        total.queues.dedup();
        total.running += worker.running;
        total.recent_runs.ended += worker.recent_runs.ended;
        total.recent_runs.failed += worker.recent_runs.failed;
        total.longest_run = total.longest_run.max(worker.longest_run);
        total.silent_for = total.silent_for.min(worker.silent_for);
    }
    merged.into_values().collect()
}
