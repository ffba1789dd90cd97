//! Combines a queue's outstanding work with the evidence that work is finishing.

use std::time::Duration;

use outbox_store::duration::FOREVER;
use outbox_store::limits::LimitedQueue;
use outbox_store::routing::ENDPOINT_KEY_PREFIX;
use outbox_store::{JobQueueStats, OutstandingRow, OutstandingWork, Published, QueueStats, RateLimit};
use time::OffsetDateTime;

use super::endpoints::EndpointProgress;
use crate::status::{BacklogTrend, MIN_BACKLOG_AGE, QueueReport, RelayView};

const DEFAULT_ALERT_AFTER_WAITING: Duration = Duration::from_mins(5);
pub(super) const DEFAULT_ALERT_AFTER_RUNNING: Duration = Duration::from_hours(6);

/// A queue that delivers this share of its rate limit counts as limited, even if its bucket has just refilled.
const LIMITED_RATE_FACTOR: f64 = 0.8;

/// A queue's `alert_after_waiting` and `alert_after_running`, if it sets them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AlertLimits {
    pub waiting: Option<Duration>,
    pub running: Option<Duration>,
}

impl AlertLimits {
    /// Returns the wait that the queue itself allows. If jobs may run for a long time, so may the jobs behind them wait.
    pub fn own_wait(self) -> Option<Duration> {
        self.waiting
            .or(self.running.filter(|running| (DEFAULT_ALERT_AFTER_WAITING..FOREVER).contains(running)))
    }

    pub fn max_run(self) -> Duration {
        self.running.unwrap_or(DEFAULT_ALERT_AFTER_RUNNING)
    }
}

/// The evidence about one queue.
#[derive(Clone, Debug, Default)]
pub struct QueueProgress {
    pub limits: AlertLimits,
    /// The time since an event was delivered or a job completed, or `None` if there is no record of one.
    pub since_success: Option<Duration>,
    /// Whether the queue uses up its `rate_limit`.
    pub is_at_rate_limit: bool,
    /// The job that has been running for the longest time.
    pub longest_run: Option<OutstandingRow>,
    /// Only a queue that delivers to customers' endpoints has this.
    pub endpoints: Option<EndpointProgress>,
    /// The latest counts of the backlog, if it is old enough to be counted.
    pub backlog: Option<BacklogTrend>,
    /// How long work has been due, if no process serves the queue.
    pub(super) unserved_for: Option<Duration>,
    /// How long the oldest row has been waiting, if the queue is paused. `work` is empty then.
    pub(super) paused_wait: Option<Duration>,
    /// Whether any row is pending or in flight.
    pub(super) has_work: bool,
    pub work: OutstandingWork,
    /// The time between two claims at the queue's rate limit.
    pub(super) token_interval: Duration,
    /// The time since the newest running process of the queue started.
    pub(super) since_start: Duration,
    /// The ages of the first and the latest dead letters of each process that has made one since the latest success.
    pub(super) dead_letters: Vec<Duration>,
}

impl QueueProgress {
    pub fn new(
        stats: &QueueStats,
        mut work: OutstandingWork,
        jobs: Option<&JobQueueStats>,
        limited: Option<&LimitedQueue>,
        processes: &[RelayView],
        now: OffsetDateTime,
    ) -> Self {
        if let Some(key) = jobs.and_then(|jobs| jobs.limited_keys.first()) {
            work.running_blocker = Some(key.clone());
        }
        let queue = stats.queue.as_str();
        let reports = || reports(processes, queue);
        let live = || reports().filter(|(process, _)| process.is_alive());
        // During a deployment, the newest process has the settings that will remain.
        let newest = reports().max_by_key(|(process, _)| (process.is_alive(), process.heartbeat.started_at));
        let (limits, published) = match (jobs.and_then(|jobs| jobs.policy.as_ref()), newest) {
            (Some(policy), _) => (
                AlertLimits { waiting: policy.alert_after_waiting, running: policy.alert_after_running },
                Some(policy.published),
            ),
            (None, Some((_, report))) => {
                (AlertLimits { waiting: report.alert_after_waiting, running: None }, report.published)
            }
            (None, None) => (AlertLimits::default(), None),
        };
        let since_success = match work.since_delivery {
            Some(exact) if published == Some(Published::Keep) => Some(exact),
            kept => since_reported_success(processes, queue).into_iter().chain(kept).min(),
        };
        let unserved_for = match jobs {
            Some(jobs) => jobs.due_for.filter(|_| !has_worker(jobs, processes)),
            None => {
                // A relay that cannot write its heartbeat may be delivering any queue.
                let may_serve =
                    |process: &RelayView| process.serves(queue) || process.heartbeat.version.is_none();
                let is_served = processes.iter().any(|process| process.is_alive() && may_serve(process));
                stats.oldest_pending_age.filter(|_| !is_served)
            }
        };
        let rate = limited.and_then(|limited| limited.limits.rate_limit).map(RateLimit::rate);
        let last_full_minute: u64 =
            live().filter_map(|(_, report)| report.minutes.iter().rev().nth(1)).map(|minute| minute.0).sum();
        let started_at = live().map(|(process, _)| process.heartbeat.started_at).max();
        let is_recent = |age: &Duration| stats.failed > 0 && since_success.is_none_or(|idle| *age < idle);
        let dead_letters = live().map(|(_, report)| report.dead_letter_ages());
        let longest_run = jobs.and_then(|jobs| jobs.longest_run).map(|(id, time)| OutstandingRow {
            id: Some(id),
            age: time,
            count: 1,
            ..OutstandingRow::default()
        });
        let mut progress = Self {
            limits,
            since_success,
            is_at_rate_limit: limited.is_some_and(LimitedQueue::is_out_of_tokens)
                || rate.is_some_and(|rate| last_full_minute as f64 >= LIMITED_RATE_FACTOR * 60.0 * rate),
            longest_run,
            endpoints: None,
            backlog: None,
            unserved_for,
            paused_wait: stats.oldest_pending_age.filter(|_| stats.paused),
            has_work: stats.pending + stats.processing > 0,
            work,
            token_interval: rate
                .and_then(|rate| Duration::try_from_secs_f64(1.0 / rate).ok())
                .unwrap_or_default(),
            since_start: started_at.map_or(Duration::MAX, |at| (now - at).try_into().unwrap_or_default()),
            dead_letters: dead_letters.filter(|ages| ages.iter().any(is_recent)).flatten().collect(),
        };
        let trends = processes.iter().filter_map(|process| process.report.observations.backlogs.get(queue));
        // Counts from before an outage of all processes, or from before the oldest row, describe another backlog.
        let max_age = progress.backlog_age().map(|age| age.min(progress.max_wait()));
        let is_current = |trend: &BacklogTrend| {
            max_age.is_some_and(|age| age >= MIN_BACKLOG_AGE && now - trend.valid_until < age)
        };
        progress.backlog = trends.max_by_key(|trend| trend.valid_until).copied().filter(is_current);
        progress
    }

    /// Returns the wait time. The default allows for the rate limit, and for long jobs while the backlog does not grow.
    pub fn max_wait(&self) -> Duration {
        let waits_for_jobs =
            self.longest_run.is_some() && !self.backlog.is_some_and(BacklogTrend::is_growing);
        let default =
            self.limits.own_wait().filter(|_| waits_for_jobs).unwrap_or(DEFAULT_ALERT_AFTER_WAITING);
        self.limits.waiting.unwrap_or(default.saturating_add(self.token_interval))
    }

    /// Returns the same evidence for a queue that does not set `alert_after_waiting`.
    #[must_use]
    pub(super) fn without_deadline(&self) -> Self {
        Self { limits: AlertLimits { waiting: None, ..self.limits }, ..self.clone() }
    }

    /// Returns the wait time for a diagnosis. A deadline can shorten it, but cannot postpone it.
    pub fn diagnosis_wait(&self) -> Duration {
        self.max_wait().min(self.without_deadline().max_wait())
    }

    /// Returns how long nothing has succeeded. The first jobs of a new worker get time to complete, but not jobs that keep starting again.
    pub(super) fn idle(&self) -> Duration {
        let working_for =
            self.longest_run.as_ref().map_or(Duration::MAX, |job| job.age.max(self.since_start));
        self.since_success.unwrap_or(Duration::MAX).min(working_for)
    }

    /// Returns whether work finishes and the backlog gets smaller. Until it has been counted twice, the former is enough.
    pub(super) fn is_shrinking(&self) -> bool {
        self.idle() < self.max_wait() && self.backlog.and_then(|trend| trend.is_shrinking).unwrap_or(true)
    }

    /// Returns how long the backlog needs to drain, unless it grows or nothing completes.
    pub fn time_to_drain(&self) -> Option<Duration> {
        self.backlog?.drain_seconds.filter(|_| self.idle() < self.max_wait()).map(Duration::from_secs)
    }

    fn backlog_age(&self) -> Option<Duration> {
        self.oldest_waiting(true).map(|row| row.age).or(self.paused_wait)
    }

    /// Returns whether any work has been waiting for long enough to be counted.
    pub fn has_backlog(&self) -> bool {
        self.backlog_age().is_some_and(|age| age >= MIN_BACKLOG_AGE)
    }

    /// Returns whether the queue has a backlog, and no recent count exists.
    pub fn needs_count(&self, now: OffsetDateTime) -> bool {
        self.has_backlog() && self.backlog.is_none_or(|trend| trend.valid_until <= now)
    }

    /// Returns whether the stall rules depend on the backlog's size.
    pub(super) fn is_judged_by_size(&self) -> bool {
        self.limits.waiting.is_none() && self.paused_wait.is_none()
    }

    /// Records the size of the backlog, or `None` after a timeout, and the time that counting it took.
    pub fn record_count(&mut self, size: Option<u64>, cost: Duration, now: OffsetDateTime) {
        let age = self.oldest_waiting(true).unwrap_or_default().age;
        if let Some(trend) = &mut self.backlog {
            trend.record_growth(size, age >= DEFAULT_ALERT_AFTER_WAITING);
        }
        let wait = Some(self.max_wait()).filter(|wait| age >= *wait);
        self.backlog = Some(BacklogTrend::after(self.backlog, size, cost, wait, now));
    }

    /// Returns a row unless it waits for a customer's endpoint. The relay ends such waits by itself, and other rows show if it does not.
    pub(super) fn own(&self, row: &Option<OutstandingRow>) -> Option<OutstandingRow> {
        row.clone().filter(|row| self.endpoints.is_none() || !row.key.0.starts_with(ENDPOINT_KEY_PREFIX))
    }

    /// Returns the row of the backlog that has been due the longest.
    pub fn oldest_waiting(&self, includes_blocked: bool) -> Option<OutstandingRow> {
        self.oldest_with(self.work.ready.clone(), includes_blocked)
    }

    /// Like [`Self::oldest_waiting`], with `ready` in place of the first ready row.
    pub(super) fn oldest_with(
        &self,
        ready: Option<OutstandingRow>,
        includes_blocked: bool,
    ) -> Option<OutstandingRow> {
        let work = &self.work;
        // The age of an unblocked delivery includes the outage of its endpoint, so it counts only while nothing is delivered.
        let is_stopped = self.idle() >= self.max_wait();
        let unblocked = if is_stopped { work.unblocked.clone() } else { self.own(&work.unblocked) };
        let blocked = self.own(&work.blocked).filter(|_| includes_blocked);
        let rows = [self.own(&work.snoozed), blocked, unblocked, work.due.clone(), ready];
        rows.into_iter().flatten().max_by_key(|row| row.age)
    }
}

/// Returns whether a worker is running a job of the queue, or is asking for jobs.
fn has_worker(jobs: &JobQueueStats, processes: &[RelayView]) -> bool {
    // The leases of a crashed worker stay valid for a while.
    let has_crashed = |name: &String| {
        processes
            .iter()
            .any(|process| process.heartbeat.relay == *name && process.is_worker() && !process.is_alive())
    };
    let is_asking = |process: &RelayView| {
        let is_own_worker = process.is_worker() && !process.is_engine() && process.is_alive();
        process.jobs_of(&jobs.queue).is_some_and(|report| is_own_worker || !report.workers.is_empty())
    };
    jobs.workers.iter().any(|worker| !has_crashed(&worker.relay)) || processes.iter().any(is_asking)
}

fn reports<'p>(
    processes: &'p [RelayView],
    queue: &'p str,
) -> impl Iterator<Item = (&'p RelayView, &'p QueueReport)> {
    processes.iter().filter_map(move |process| Some((process, process.report.queues.get(queue)?)))
}

/// Returns the least time that can have passed since the latest success, according to the heartbeats.
fn since_reported_success(processes: &[RelayView], queue: &str) -> Option<Duration> {
    let since = |process: &RelayView| {
        // A relay that cannot write its heartbeat is known only from its claims, and may be delivering any queue.
        if process.heartbeat.version.is_none() {
            return process.is_alive().then_some(Duration::ZERO);
        }
        let idle = process.report.queues.get(queue)?.idle_for()?;
        Some(if process.is_alive() { idle } else { idle.saturating_add(process.heartbeat.silent_for) })
    };
    processes.iter().filter_map(since).min()
}
