//! The status of a process's queues and sinks. Each heartbeat stores it as JSON for the CLI and the web
//! console.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_store::{OutstandingWork, Published, QueueStats, RelayHeartbeat};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use tokio::time::Instant;

use super::backlog_history::MINUTES;
use super::jobs_report::JobsReport;
use super::observations::Observations;
use super::rejected_tokens::Rejections;
use super::source::SourceReport;
use crate::schedule::ScheduleSummary;

pub(super) const HISTORY: Duration = Duration::from_mins(MINUTES as u64);

/// The JSON document in `outbox_relays.report`. Missing and unknown fields are tolerated, so that different
/// relay versions can read each other's reports.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RelayReport {
    /// The queues that the process serves, by name.
    pub queues: BTreeMap<String, QueueReport>,
    /// The process's sinks, by name.
    pub sinks: BTreeMap<String, SinkReport>,
    /// The names of the loops that have stopped making progress.
    pub stalled: Vec<String>,
    /// Whether the process is a worker instead of a relay. Both stores' `relays.sql` match the names of this field and
    /// the next.
    pub is_worker: bool,
    /// The worker that the process serves, if it is an engine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_worker: Option<ClientWorker>,
    /// The database operations that keep failing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub database_errors: Vec<DatabaseErrorReport>,
    /// The schedules that the process fires, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub schedules: BTreeMap<String, ScheduleSummary>,
    /// What the process has observed about queues and adopted tables.
    pub observations: Observations,
    /// The requests whose token the worker API has rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected_tokens: Option<Rejections>,
    /// The source that the process reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<SourceReport>,
}

/// A Python or Node worker that has started an engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClientWorker {
    /// Such as `Python`. Heartbeats from before 0.1.2 lack it.
    pub language: Option<String>,
    /// The id of the worker's process.
    pub pid: u32,
}

/// A database operation that keeps failing in the reporting process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DatabaseErrorReport {
    /// The operation, such as `claiming`.
    pub operation: String,
    /// The affected queue, if the operation belongs to one.
    pub queue: Option<String>,
    /// The latest error.
    pub error: String,
    /// How long the operation has been failing, in seconds.
    pub failing_for: u64,
}

/// The recent activity of one queue that the relay serves.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct QueueReport {
    /// The name of the queue's sink. Use `jobs` to recognise a job queue, since a sink can have any name.
    pub sink: String,
    /// The number of events delivered since the relay started.
    pub delivered: u64,
    /// Per-minute statistics, oldest first.
    pub minutes: Vec<Minute>,
    /// The time of the last entry in `minutes`, in minutes since the Unix epoch.
    pub until: i64,
    /// A job queue's failed attempts in the last hour, by minute since the Unix epoch. They are not part of
    /// [`Minute`], because processes of 0.1.4 cannot read a longer one during a rolling upgrade.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_attempts: BTreeMap<i64, u64>,
    /// The workers and job statistics. Only a job queue has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jobs: Option<JobsReport>,
    /// The `published` setting of a queue that has a sink. Heartbeats from before 0.1.2 can lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published: Option<Published>,
    /// The `alert_after_waiting` setting of a queue that has a sink.
    #[serde(with = "outbox_store::duration::optional", skip_serializing_if = "Option::is_none")]
    pub alert_after_waiting: Option<Duration>,
    /// The seconds since the first report of the latest delivery. Heartbeats from before 0.1.2 can lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    idle_seconds: Option<u64>,
    /// The seconds since the first and the latest report of a dead letter, counting only those after the latest delivery.
    /// Only the JSON of `outbox relays` uses this.
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter_seconds: Option<(u64, u64)>,
    /// The same for each of the first and the three latest of those dead letters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dead_letter_series: Vec<u64>,
    #[serde(skip)]
    delivered_at: Option<Instant>,
    #[serde(skip)]
    dead_letters_at: Vec<Instant>,
}

/// A queue's statistics for one minute. The fields are the delivered count, the failed count, the backlog at
/// the end of the minute, and the age of the oldest event in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Minute(pub u64, pub u64, pub u64, pub u64);

/// The status of one sink.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SinkReport {
    /// The sink's `type`, such as `kafka`.
    pub kind: String,
    /// The latest error, if the sink is unavailable.
    pub error: Option<String>,
    /// The kind of `error`, such as `authentication`. Heartbeats of 0.1.0 lack it. It is a string so that a kind
    /// from a later version does not make the report unreadable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_kind: Option<String>,
    /// The seconds until the earliest end of a pause that the sink or a destination has requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_seconds: Option<u64>,
    /// When the sink's availability last changed.
    #[serde(with = "time::serde::timestamp::option")]
    pub since: Option<OffsetDateTime>,
    /// The start and end of the last outage, as Unix timestamps.
    pub last_outage: Option<(i64, i64)>,
    /// The p50 and p99 send latency in seconds, over the last 30 to 60 minutes.
    pub within: Option<(f64, f64)>,
}

impl SinkReport {
    /// The `kind` of the sink that copies events to other queues.
    pub const FAN_OUT: &str = "fan_out";
    /// The `kind` of the sink that delivers to customers' endpoints.
    pub const ENDPOINTS: &str = "endpoints";
    /// The `error_kind` of a relay that keeps sending, although only other relays reach the endpoints.
    pub const NETWORK_FAULT: &str = "network";
}

/// How a process consumes a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    Sink,
    Workers,
}

impl RelayReport {
    /// Returns how the process consumes `queue`, or `None` if it does not serve the queue.
    pub(crate) fn consumer(&self, queue: &str) -> Option<Consumer> {
        Some(if self.queues.get(queue)?.jobs.is_some() { Consumer::Workers } else { Consumer::Sink })
    }

    /// Parses a heartbeat's report, treating an unreadable one as empty. Omits the workers of a process that
    /// is not running, and the job statistics of one that has sent no heartbeat for an hour.
    #[must_use]
    pub fn of(process: &RelayHeartbeat) -> Self {
        let mut report: Self = serde_json::from_str(&process.report).unwrap_or_default();
        for jobs in report.queues.values_mut().filter_map(|queue| queue.jobs.as_mut()) {
            if process.silent_for >= HISTORY {
                *jobs = JobsReport::default();
            } else if !process.is_alive() {
                jobs.workers.clear();
            }
        }
        report
    }
}

impl QueueReport {
    /// Adds the delivered and failed counts to `minute`, and updates its backlog from `stats`.
    pub fn record(&mut self, minute: i64, delivered: u64, failed: u64, stats: Option<&QueueStats>) {
        self.delivered += delivered;
        self.record_times(delivered, failed);
        let passed = usize::try_from(minute - self.until).unwrap_or(0);
        if self.minutes.is_empty() {
            self.minutes.push(Minute::default());
        } else {
            let last = self.minutes.last().copied().unwrap_or_default();
            // New minutes start with no deliveries and the last known backlog.
            let next = Minute(0, 0, last.2, last.3);
            self.minutes.extend(std::iter::repeat_n(next, passed.min(MINUTES)));
        }
        self.until = self.until.max(minute);
        let excess = self.minutes.len().saturating_sub(MINUTES);
        self.minutes.drain(..excess);
        if let Some(Minute(total_delivered, total_failed, waiting, age)) = self.minutes.last_mut() {
            (*total_delivered, *total_failed) = (*total_delivered + delivered, *total_failed + failed);
            if let Some(stats) = stats {
                *waiting = stats.pending + stats.processing;
                *age = stats.oldest_pending_age.map_or(0, |age| age.as_secs());
            }
        }
    }

    fn record_times(&mut self, delivered: u64, failed: u64) {
        let now = Instant::now();
        if delivered > 0 {
            (self.delivered_at, self.dead_letters_at) = (Some(now), Vec::new());
        } else {
            for _ in 0..failed.min(OutstandingWork::SEVERAL.into()) {
                if self.dead_letters_at.len() > OutstandingWork::SEVERAL as usize {
                    self.dead_letters_at.remove(1);
                }
                self.dead_letters_at.push(now);
            }
        }
        let seconds = |time: Instant| (now - time).as_secs();
        self.idle_seconds = self.delivered_at.map(seconds);
        self.dead_letter_series = self.dead_letters_at.iter().copied().map(seconds).collect();
        self.dead_letter_seconds =
            self.dead_letter_series.first().copied().zip(self.dead_letter_series.last().copied());
    }

    /// Returns the ages of the first and the latest dead letters since this process's latest delivery.
    pub(crate) fn dead_letter_ages(&self) -> Vec<Duration> {
        self.dead_letter_series.iter().copied().map(Duration::from_secs).collect()
    }

    /// Returns the least time that can have passed between the latest delivery and this report.
    pub(crate) fn idle_for(&self) -> Option<Duration> {
        // This serves the heartbeats from before 0.1.2 that have no `idle_seconds`.
        let by_minute = || {
            let idle_minutes = self.minutes.iter().rev().take_while(|minute| minute.0 == 0).count();
            (self.delivered > 0).then(|| 60 * idle_minutes.saturating_sub(1) as u64)
        };
        self.idle_seconds.or_else(by_minute).map(Duration::from_secs)
    }

    /// Adds failed attempts to `minute`, and drops those that are more than an hour older.
    pub(super) fn record_failed_attempts(&mut self, minute: i64, count: u64) {
        *self.failed_attempts.entry(minute).or_default() += count;
        self.failed_attempts.retain(|at, count| *count > 0 && minute - at < MINUTES as i64);
    }

    /// Returns the per-minute statistics for the hour that ends at `now`, oldest first. Minutes without data
    /// are all zeros.
    pub fn hour(&self, now: i64) -> [Minute; MINUTES] {
        let mut hour = [Minute::default(); MINUTES];
        for (minute, back) in self.minutes.iter().rev().zip(0..) {
            let age = usize::try_from(now - (self.until - back)).ok();
            if let Some(age) = age.filter(|age| *age < MINUTES) {
                hour[MINUTES - 1 - age] = *minute;
            }
        }
        hour
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(pending: u64) -> QueueStats {
        QueueStats { pending, ..QueueStats::default() }
    }

    #[test]
    fn counts_are_summed_per_minute_for_the_last_hour() {
        let mut queue = QueueReport::default();
        queue.record(100, 5, 1, Some(&stats(7)));
        queue.record(100, 2, 0, None);
        queue.record(103, 1, 0, Some(&stats(4)));
        assert_eq!(
            queue.minutes,
            [Minute(7, 1, 7, 0), Minute(0, 0, 7, 0), Minute(0, 0, 7, 0), Minute(1, 0, 4, 0)]
        );
        assert_eq!(queue.delivered, 8);
        let hour = queue.hour(104);
        assert_eq!(
            (hour[59], hour[58], hour[55], hour[54]),
            (Minute::default(), Minute(1, 0, 4, 0), Minute(7, 1, 7, 0), Minute::default())
        );
        assert_eq!(queue.hour(102)[59], Minute(0, 0, 7, 0), "an earlier minute");
        queue.record(1000, 1, 0, None);
        assert_eq!((queue.minutes.len(), queue.until), (MINUTES, 1000));
    }

    #[tokio::test(start_paused = true)]
    async fn a_delivery_ends_a_series_of_dead_letters() {
        let mut queue = QueueReport::default();
        for (delivered, failed, expected) in
            [(0, 1, &[0][..]), (0, 2, &[9, 0, 0]), (0, 0, &[18, 9, 9]), (0, 2, &[27, 18, 0, 0]), (1, 1, &[])]
        {
            queue.record(100, delivered, failed, None);
            assert_eq!(queue.dead_letter_series, expected);
            assert_eq!(queue.dead_letter_seconds, expected.first().copied().zip(expected.last().copied()));
            tokio::time::advance(Duration::from_secs(9)).await;
        }
    }

    #[test]
    fn a_sink_named_workers_is_not_a_job_queue() {
        let mut process = RelayHeartbeat::new(String::new(), String::new(), OffsetDateTime::UNIX_EPOCH);
        process.report = r#"{"queues": {"a": {"sink": "workers"}, "b": {"jobs": {}}}}"#.to_owned();
        let consumers = ["a", "b", "c"].map(|queue| RelayReport::of(&process).consumer(queue));
        assert_eq!(consumers, [Some(Consumer::Sink), Some(Consumer::Workers), None]);
    }

    #[test]
    fn a_report_of_another_version_is_read() {
        let text = r#"{"queues": {"a": {"sink": "x", "new": 1}}, "more": [],
            "sinks": {"old": {"error": "down"}, "new": {"error": "down", "error_kind": "later"}}}"#;
        let report: RelayReport = serde_json::from_str(text).unwrap();
        assert_eq!(report.queues["a"].sink, "x");
        let kinds = ["old", "new"].map(|sink| report.sinks[sink].error_kind.as_deref());
        assert_eq!(kinds, [None, Some("later")]);
    }
}
