//! The gauges that describe the whole outbox. `metrics.rs` in `outbox-relay` describes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use metrics::{counter, gauge};
use outbox_store::routing::EndpointState;
use outbox_store::{JobQueueStats, QueueStats, Store, StoreError};
use time::OffsetDateTime;
use tokio::time::{Instant, timeout};

use super::queue_labels::{QueueLabels, REMOVED};
use super::stall_gauges::StallGauges;
use crate::stalls::{Caller, OwnSource, Subjects, Survey, TableCheck};
use crate::status::{Observations, RelayView, SourceStatus};

/// The time between polls. A metrics scrape returns the results of the last poll.
pub const POLL_INTERVAL: Duration = Duration::from_secs(15);

/// The time limit for a survey. It keeps a slow database from delaying the loop that a liveness probe watches.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(12);

/// Records whether this process can use the database.
pub fn store_up(is_up: bool) {
    gauge!("outbox_store_up").set(u8::from(is_up));
}

/// Updates the gauges, and keeps the state needed between polls.
#[derive(Default)]
pub struct Gauges {
    labels: QueueLabels,
    /// The exported statistics of the last poll.
    exported: Vec<QueueStats>,
    /// When the oldest event of each exported queue started waiting.
    oldest: BTreeMap<String, Option<Instant>>,
    /// The queues that this process serves.
    own_queues: BTreeSet<String>,
    /// The queues that any process reports in its heartbeat.
    reported_queues: BTreeSet<String>,
    job_queues: BTreeSet<String>,
    endpoint_queues: BTreeSet<String>,
    stalls: StallGauges,
    table_check: Option<TableCheck>,
    source: Option<Arc<SourceStatus>>,
    /// The observations of the last survey that succeeded.
    observations: Observations,
}

/// The results of a poll that a heartbeat includes.
#[derive(Debug, Default)]
pub struct Polled {
    pub stats: Vec<QueueStats>,
    pub observations: Observations,
}

impl Gauges {
    /// Creates the gauges of a process that serves `own_queues`.
    #[must_use]
    pub fn new(own_queues: BTreeSet<String>, table_check: Option<TableCheck>) -> Self {
        Self { own_queues, table_check, ..Self::default() }
    }

    /// Sets the source that this process reads.
    #[must_use]
    pub fn with_source(self, source: Option<Arc<SourceStatus>>) -> Self {
        Self { source, ..self }
    }

    /// Reads the statistics, records them and returns them.
    ///
    /// # Errors
    ///
    /// Returns the error of [`Store::stats`]. The ages of the oldest events then advance by the local clock.
    pub async fn poll(&mut self, store: &dyn Store) -> Result<Polled, StoreError> {
        let mut stats = store.stats().await.inspect_err(|_| {
            self.advance_ages();
            gauge!("outbox_stall_check_up").set(0);
        })?;
        let survey = self.survey(store, &stats).await;
        if let Ok(survey) = &survey {
            survey.discount_endpoint_waits(&mut stats);
            self.record_endpoints(survey);
            for stats in &mut stats {
                if let Some(count) = survey.unsettled_count(&stats.queue) {
                    count.correct(stats);
                }
            }
            let (now, mut history) =
                (OffsetDateTime::now_utc(), std::mem::take(&mut self.observations.history));
            history.record(now.unix_timestamp() / 60, survey.backlog_sizes(now));
            self.observations = Observations { history, ..survey.observations.clone() };
        }
        self.record(&stats);
        self.stalls.record(survey.as_ref(), &self.exported);
        Ok(Polled { stats, observations: self.observations.clone() })
    }

    /// Returns the statistics that the last poll exported. If there are many unconfigured queues, some of them
    /// are combined into one entry.
    #[must_use]
    pub fn exported(&self) -> &[QueueStats] {
        &self.exported
    }

    /// Returns whether `queue` was a job queue at the last poll.
    #[must_use]
    pub fn is_job_queue(&self, queue: &str) -> bool {
        self.job_queues.contains(queue)
    }

    /// Sets the gauges that every queue has.
    pub fn record(&mut self, stats: &[QueueStats]) {
        let configured = [&self.own_queues, &self.reported_queues, &self.job_queues];
        self.exported = self.labels.limit(stats, |queue| configured.iter().any(|set| set.contains(queue)));
        let mut gone = std::mem::take(&mut self.oldest);
        for queue in &self.exported {
            record_queue(queue);
            gone.remove(&queue.queue);
            let since = queue.oldest_pending_age.and_then(|age| Instant::now().checked_sub(age));
            self.oldest.insert(queue.queue.clone(), since);
        }
        gone.keys().for_each(|queue| remove(&QUEUE_GAUGES, queue));
        let last_seq = stats.iter().map(|queue| queue.last_seq).max().unwrap_or_default();
        counter!("outbox_enqueued_total").absolute(u64::try_from(last_seq).unwrap_or_default());
    }

    async fn survey(&mut self, store: &dyn Store, queues: &[QueueStats]) -> Result<Survey, StoreError> {
        let admin = store.admin();
        let (jobs, processes) = (admin.job_stats().await?, RelayView::all(admin).await?);
        self.record_processes(&jobs, &processes);
        let report = self.source.as_deref().map(SourceStatus::report);
        let source = report.as_ref().map_or(OwnSource::None, OwnSource::Reading);
        let subjects =
            Subjects { queues, jobs: &jobs, processes: &processes, schedules: &BTreeMap::new(), source };
        let caller = Caller::Process { queues: &self.own_queues, table_check: self.table_check };
        let survey = timeout(SURVEY_TIMEOUT, Survey::take(store, subjects, caller)).await;
        survey.map_err(|elapsed| StoreError::Unavailable(elapsed.into()))?
    }

    fn record_processes(&mut self, queues: &[JobQueueStats], processes: &[RelayView]) {
        self.reported_queues =
            processes.iter().flat_map(|process| process.report.queues.keys()).cloned().collect();
        let processes: Vec<_> = processes.iter().filter(|process| process.is_alive()).collect();
        let mut gone = std::mem::take(&mut self.job_queues);
        for stats in queues {
            record_job_queue(&stats.queue, stats, count_workers(stats, &processes) as f64);
            gone.remove(&stats.queue);
            self.job_queues.insert(stats.queue.clone());
        }
        for queue in gone {
            remove(&JOB_QUEUE_GAUGES, &queue);
            // With an application's own recorder, zero workers would raise an alert for a queue that now has a
            // sink.
            gauge!("outbox_workers", "queue" => queue).set(f64::NAN);
        }
        gauge!("outbox_relays").set(processes.len() as f64);
    }

    /// Only queues that deliver to endpoints have this gauge, so the alert rules recognise them by it.
    fn record_endpoints(&mut self, survey: &Survey) {
        let queues = survey.queues.keys().filter(|queue| survey.endpoints(queue).is_some());
        let previous = std::mem::replace(&mut self.endpoint_queues, queues.cloned().collect());
        for queue in self.endpoint_queues.union(&previous) {
            let summary = survey.endpoints(queue).map(|endpoints| endpoints.summary.unwrap_or_default());
            for state in EndpointState::ALL {
                let count = summary.map_or(REMOVED, |summary| summary.count(state) as f64);
                gauge!("outbox_endpoints", "queue" => queue.clone(), "state" => state.name()).set(count);
            }
        }
    }

    fn advance_ages(&self) {
        for (queue, since) in &self.oldest {
            record_age(queue, since.map(|since| since.elapsed()));
        }
    }
}

/// Counts the distinct names of the workers that are running jobs or have been seen recently.
fn count_workers(stats: &JobQueueStats, processes: &[&RelayView]) -> usize {
    let jobs = processes.iter().filter_map(|process| process.jobs_of(&stats.queue));
    let busy = stats.workers.iter().map(|worker| &worker.name);
    jobs.flat_map(|jobs| jobs.workers.keys()).chain(busy).collect::<BTreeSet<_>>().len()
}

fn remove(gauges: &[&'static str], queue: &str) {
    for name in gauges {
        gauge!(*name, "queue" => queue.to_owned()).set(REMOVED);
    }
}

/// The gauges that [`record_queue`] sets.
const QUEUE_GAUGES: [&str; 6] = [
    "outbox_pending",
    "outbox_processing",
    "outbox_failed",
    "outbox_blocked_keys",
    "outbox_queue_paused",
    "outbox_oldest_pending_age_seconds",
];

fn record_queue(stats: &QueueStats) {
    let queue = || stats.queue.clone();
    gauge!("outbox_pending", "queue" => queue()).set(stats.pending as f64);
    gauge!("outbox_processing", "queue" => queue()).set(stats.processing as f64);
    gauge!("outbox_failed", "queue" => queue()).set(stats.failed as f64);
    gauge!("outbox_blocked_keys", "queue" => queue()).set(stats.blocked_keys as f64);
    gauge!("outbox_queue_paused", "queue" => queue()).set(u8::from(stats.paused));
    record_age(&stats.queue, stats.oldest_pending_age);
}

fn record_age(queue: &str, age: Option<Duration>) {
    gauge!("outbox_oldest_pending_age_seconds", "queue" => queue.to_owned()).set(age.unwrap_or_default());
}

/// The gauges that [`record_job_queue`] sets, except for `outbox_workers`.
const JOB_QUEUE_GAUGES: [&str; 4] = [
    "outbox_jobs_due_age_seconds",
    "outbox_jobs_longest_run_seconds",
    "outbox_jobs_last_attempt",
    "outbox_leases_expired",
];

fn record_job_queue(queue: &str, stats: &JobQueueStats, workers: f64) {
    gauge!("outbox_workers", "queue" => queue.to_owned()).set(workers);
    gauge!("outbox_jobs_due_age_seconds", "queue" => queue.to_owned()).set(stats.due_for.unwrap_or_default());
    let longest_run = stats.longest_run.map(|(_, time)| time).unwrap_or_default();
    gauge!("outbox_jobs_longest_run_seconds", "queue" => queue.to_owned()).set(longest_run);
    gauge!("outbox_jobs_last_attempt", "queue" => queue.to_owned()).set(stats.last_attempt as f64);
    gauge!("outbox_leases_expired", "queue" => queue.to_owned()).set(stats.expired_leases as f64);
}
