//! Combines a queue's outstanding work with the evidence that work is finishing.

use std::time::Duration;

use outbox_store::duration::FOREVER;
use outbox_store::limits::LimitedQueue;
use outbox_store::{JobQueueStats, OutstandingRow, OutstandingWork, Published, QueueStats, RateLimit};
use time::OffsetDateTime;

use super::endpoints::EndpointProgress;
use crate::status::{FirstRow, QueueReport, RelayView};

const DEFAULT_ALERT_AFTER_WAITING: Duration = Duration::from_mins(5);
const DEFAULT_ALERT_AFTER_RUNNING: Duration = Duration::from_hours(6);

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

    /// Returns how long work may wait while nothing completes.
    pub fn max_wait(self) -> Duration {
        self.own_wait().unwrap_or(DEFAULT_ALERT_AFTER_WAITING)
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
    pub(super) has_jobs: bool,
    /// Whether any row is pending or in flight.
    pub(super) has_work: bool,
    pub(super) work: OutstandingWork,
    /// The latest period, whose successes may not have been reported yet.
    pub(super) unreported: Duration,
    /// The time between two claims at the queue's rate limit.
    pub(super) token_interval: Duration,
    /// The time since the newest running process of the queue started.
    pub(super) since_start: Duration,
    /// The times since the first and the latest dead letter of each running process that has made only dead letters lately.
    pub(super) dead_letters: Vec<(Duration, Duration)>,
    /// How long the first ready row has been the same, and about how many rows were delivered in that time.
    pub(super) first_row_unchanged: (Duration, u64),
}

impl QueueProgress {
    pub(super) fn new(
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
        let (since_success, unreported) = match work.since_delivery {
            Some(exact) if published == Some(Published::Keep) => (Some(exact), Duration::ZERO),
            kept => {
                let unreported = live().map(|(process, _)| process.heartbeat.silent_for).max();
                (
                    since_reported_success(processes, queue).into_iter().chain(kept).min(),
                    unreported.unwrap_or_default(),
                )
            }
        };
        let rate = limited.and_then(|limited| limited.limits.rate_limit).map(RateLimit::rate);
        let last_full_minute: u64 =
            live().filter_map(|(_, report)| report.minutes.iter().rev().nth(1)).map(|minute| minute.0).sum();
        let started_at = live().map(|(process, _)| process.heartbeat.started_at).max();
        let dead_letters =
            live().filter_map(|(_, report)| report.dead_letter_seconds).filter(|_| stats.failed > 0);
        let longest_run = jobs.and_then(|jobs| jobs.longest_run).map(|(id, time)| {
            let mut job = OutstandingRow::default();
            (job.id, job.age, job.count) = (Some(id), time, 1);
            job
        });
        Self {
            limits,
            since_success,
            is_at_rate_limit: limited.is_some_and(LimitedQueue::is_out_of_tokens)
                || rate.is_some_and(|rate| last_full_minute as f64 >= LIMITED_RATE_FACTOR * 60.0 * rate),
            longest_run,
            endpoints: None,
            has_jobs: jobs.is_some(),
            has_work: stats.pending + stats.processing > 0,
            work,
            unreported,
            token_interval: rate
                .and_then(|rate| Duration::try_from_secs_f64(1.0 / rate).ok())
                .unwrap_or_default(),
            since_start: started_at.map_or(Duration::MAX, |at| (now - at).try_into().unwrap_or_default()),
            dead_letters: dead_letters
                .map(|(first, last)| (Duration::from_secs(first), Duration::from_secs(last)))
                .collect(),
            first_row_unchanged: (Duration::ZERO, 0),
        }
    }

    /// Returns whether the queue delivers to endpoints, and its deliveries that are not due wait only for those.
    pub(super) fn waits_for_endpoints(&self) -> bool {
        self.endpoints.as_ref().is_some_and(|endpoints| !endpoints.is_sink_down)
    }

    /// Returns the row that has waited the longest for a relay or worker, and can show a backlog.
    pub(super) fn oldest_backlog(&self) -> Option<&OutstandingRow> {
        // The age of an unblocked row includes the time for which its endpoint was failing. It counts only if no relay runs.
        let is_recovering = self.waits_for_endpoints() && self.since_start < Duration::MAX;
        let unblocked = self.work.unblocked.iter().filter(|_| !is_recovering);
        self.work.ready.iter().chain(&self.work.due).chain(unblocked).max_by_key(|row| row.age)
    }

    /// Compares the first ready row with the one that the processes saw earlier. Returns the observation to publish.
    pub(super) fn watch_first_row(
        &mut self,
        queue: &str,
        processes: &[RelayView],
        now: OffsetDateTime,
    ) -> Option<FirstRow> {
        let seq = self.work.ready.as_ref()?.seq;
        reports(processes, queue).find(|(process, _)| process.is_alive())?;
        let earlier =
            processes.iter().filter_map(|process| process.report.observations.first_rows.get(queue));
        let seen_at = earlier.filter(|row| row.seq == seq).map(|row| row.seen_at).fold(now, Ord::min);
        let unchanged_for = Duration::try_from(now - seen_at).unwrap_or_default();
        let minutes = usize::try_from(unchanged_for.as_secs() / 60 + 1).unwrap_or(usize::MAX);
        let delivered = reports(processes, queue)
            .filter(|(process, _)| process.heartbeat.silent_for < unchanged_for)
            .flat_map(|(_, report)| report.minutes.iter().rev().take(minutes));
        self.first_row_unchanged = (unchanged_for, delivered.map(|minute| minute.0).sum());
        Some(FirstRow { seq, seen_at })
    }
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
        // A relay that predates heartbeats is known only from its claims, and may be delivering any queue.
        if process.heartbeat.version.is_none() {
            return process.is_alive().then_some(Duration::ZERO);
        }
        let idle = process.report.queues.get(queue)?.idle_for()?;
        Some(if process.is_alive() { idle } else { idle.saturating_add(process.heartbeat.silent_for) })
    };
    processes.iter().filter_map(since).min()
}
