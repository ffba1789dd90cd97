//! Collects the statistics of the jobs that this process hands out.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use outbox_store::jobs::{FinishedJob, JobOutcome};
use outbox_store::stored_error::StoredError;
use outbox_store::{OutstandingWork, QueueStats, storable};
use parking_lot::Mutex;
use time::OffsetDateTime;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::heartbeat_json::{HISTORY, QueueReport};
use super::job_metrics::JobMetrics;
use super::jobs_report::{JobsReport, WORKERS_SINK, WorkerRuns};

/// How long a worker is listed after it was last seen. It exceeds the longest wait of a claim request.
const WORKER_TIMEOUT: Duration = Duration::from_secs(90);

/// A result triggers an early heartbeat if its queue has had no result for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(3);

/// Limits on the size of a queue's report. The number of types is limited by [`JobMetrics`].
const MAX_WORKERS: usize = 500;
const MAX_ERROR_BYTES: usize = 300;

/// Figures expire in periods of this length, so a report covers the last 55 to 60 minutes.
const PERIOD: Duration = Duration::from_mins(5);

/// A worker's earlier periods are reported only until they add up to this many runs, so that an hour of successes does not hide
/// that the worker has begun to fail.
const MIN_RECENT_RUNS: u64 = 20;

/// The recent workers and jobs of each job queue that this process serves.
pub struct Activity {
    queues: BTreeMap<String, Mutex<QueueActivity>>,
    changed: Notify,
}

struct QueueActivity {
    metrics: JobMetrics,
    workers: BTreeMap<String, Instant>,
    /// The times of each type's latest acks, newest first.
    acked_at: BTreeMap<String, Vec<Instant>>,
    /// The figures of the current period and of earlier ones, each with its start.
    current: (Instant, JobsReport),
    earlier: Vec<(Instant, JobsReport)>,
    /// The numbers of acks, failed attempts and dead letters since the last report.
    acked: u64,
    nacked: u64,
    failed: u64,
    last_result_at: Option<Instant>,
}

impl Activity {
    pub(crate) fn new<'a>(queues: impl Iterator<Item = &'a str>) -> Self {
        let queues = queues.map(|name| (name.to_owned(), Mutex::new(QueueActivity::new(name)))).collect();
        Self { queues, changed: Notify::new() }
    }

    pub(crate) fn queues(&self) -> impl Iterator<Item = &str> {
        self.queues.keys().map(String::as_str)
    }

    pub(crate) fn worker_seen(&self, queue: &str, worker: &str) {
        let Some(mut queue) = self.queues.get(queue).map(Mutex::lock) else { return };
        if let Some(seen_at) = queue.workers.get_mut(worker) {
            *seen_at = Instant::now();
        } else if queue.workers.len() < MAX_WORKERS {
            queue.workers.insert(worker.to_owned(), Instant::now());
            self.changed.notify_one();
        }
    }

    /// Waits until a new worker has been seen, or a job has finished after a quiet period.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    pub(crate) fn claimed(&self, queue: &str, worker: &str, waited: Duration) {
        let Some(mut queue) = self.queues.get(queue).map(Mutex::lock) else { return };
        queue.metrics.claimed(waited);
        queue.current.1.waits.add(waited);
        queue.count_run(worker, |runs| runs.started += 1);
    }

    pub(crate) fn finished(&self, job: &FinishedJob, error: Option<&str>) {
        let Some(mut queue) = self.queues.get(&job.queue).map(Mutex::lock) else { return };
        queue.finished(job, error);
        let now = Instant::now();
        if queue.last_result_at.replace(now).is_none_or(|previous| now - previous >= QUIET_PERIOD) {
            self.changed.notify_one();
        }
    }

    /// Adds or updates the entries of the job queues in `reports`. Returns the number of acks since the
    /// previous call.
    pub fn report(&self, reports: &mut BTreeMap<String, QueueReport>, stats: &[QueueStats]) -> u64 {
        let (now, mut acked) = (OffsetDateTime::now_utc(), 0);
        for (name, queue) in &self.queues {
            let (report, mut queue) = (reports.entry(name.clone()).or_default(), queue.lock());
            let stats = stats.iter().find(|stats| stats.queue == *name);
            acked += queue.acked;
            report.sink = WORKERS_SINK.to_owned();
            report.record(now.unix_timestamp() / 60, take(&mut queue.acked), take(&mut queue.failed), stats);
            report.record_failed_attempts(now.unix_timestamp() / 60, take(&mut queue.nacked));
            report.jobs = Some(queue.report(now));
        }
        acked
    }
}

impl QueueActivity {
    fn new(queue: &str) -> Self {
        Self {
            metrics: JobMetrics::new(queue),
            workers: BTreeMap::new(),
            acked_at: BTreeMap::new(),
            current: (Instant::now(), JobsReport::default()),
            earlier: Vec::new(),
            acked: 0,
            nacked: 0,
            failed: 0,
            last_result_at: None,
        }
    }

    fn count_run(&mut self, worker: &str, count: impl FnOnce(&mut WorkerRuns)) {
        let workers = &mut self.current.1.recent_runs;
        if let Some(runs) = workers.get_mut(worker) {
            count(runs);
        } else if workers.len() < MAX_WORKERS {
            count(workers.entry(worker.to_owned()).or_default());
        }
    }

    fn finished(&mut self, job: &FinishedJob, error: Option<&str>) {
        if let (JobOutcome::Nack | JobOutcome::Failed, Some(worker)) = (job.outcome, &job.worker) {
            self.count_run(worker, |runs| runs.failed += 1);
        }
        let (name, types) = (self.metrics.finished(job), &mut self.current.1.types);
        let runs = match types.get_mut(name) {
            Some(runs) => runs,
            None => types.entry(name.to_owned()).or_default(),
        };
        match job.outcome {
            JobOutcome::Ack => {
                runs.acks += 1;
                self.acked += 1;
                let times = self.acked_at.entry(name.to_owned()).or_default();
                times.insert(0, Instant::now());
                times.truncate(OutstandingWork::SEVERAL as usize);
            }
            JobOutcome::Nack => runs.nacks += 1,
            JobOutcome::Failed => {
                runs.nacks += 1;
                runs.failed += 1;
                self.failed += 1;
            }
            _ => {
                runs.interruptions +=
                    u64::from(error.map(StoredError::parse) == Some(StoredError::Interrupted));
                runs.snoozes += 1;
                return;
            }
        }
        self.nacked += u64::from(job.outcome != JobOutcome::Ack);
        runs.durations.add(job.duration);
        if let Some(error) = error {
            let now = OffsetDateTime::now_utc().unix_timestamp();
            runs.last_error = Some((now, storable(error, MAX_ERROR_BYTES).into_owned()));
        }
    }

    /// Drops expired workers and periods, and sums up the rest.
    fn report(&mut self, now: OffsetDateTime) -> JobsReport {
        if self.current.0.elapsed() >= PERIOD {
            self.earlier.push(std::mem::replace(&mut self.current, (Instant::now(), JobsReport::default())));
        }
        self.earlier.retain(|(start, _)| start.elapsed() < HISTORY);
        self.workers.retain(|_, seen_at| seen_at.elapsed() < WORKER_TIMEOUT);
        let mut report = self.current.1.clone();
        self.earlier.iter().for_each(|(_, period)| report.merge(period));
        report.recent_runs = self.recent_runs();
        for (name, times) in &self.acked_at {
            report.ack_ages.insert(name.clone(), times.iter().map(|at| at.elapsed().as_secs() + 1).collect());
        }
        for (name, seen_at) in &self.workers {
            report.workers.insert(name.clone(), (now - seen_at.elapsed()).unix_timestamp());
        }
        report
    }

    fn recent_runs(&self) -> BTreeMap<String, WorkerRuns> {
        let mut recent = self.current.1.recent_runs.clone();
        for (name, runs) in self.earlier.iter().rev().flat_map(|(_, period)| &period.recent_runs) {
            if recent.get(name).map_or(recent.len() < MAX_WORKERS, |total| total.started < MIN_RECENT_RUNS) {
                recent.entry(name.clone()).or_default().merge(*runs);
            }
        }
        recent
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn finish(activity: &Activity, job_type: &str, outcome: JobOutcome, error: Option<&str>) {
        let mut job =
            FinishedJob::new("mail".to_owned(), Some(job_type.to_owned()), 0, Duration::from_secs(1));
        (job.outcome, job.worker) = (outcome, Some("one".to_owned()));
        activity.finished(&job, error);
    }

    fn report(activity: &Activity) -> JobsReport {
        let mut reports = BTreeMap::new();
        activity.report(&mut reports, &[]);
        serde_json::from_str(&serde_json::to_string(&reports["mail"].jobs).unwrap()).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn workers_and_figures_expire() {
        let activity = Activity::new(["mail"].into_iter());
        activity.worker_seen("mail", "one");
        activity.claimed("mail", "one", Duration::ZERO);
        finish(&activity, "welcome", JobOutcome::Failed, Some("bounced"));
        assert_eq!(report(&activity).workers.len(), 1);

        tokio::time::advance(HISTORY / 2).await;
        assert!(report(&activity).workers.is_empty());
        finish(&activity, "welcome", JobOutcome::Ack, None);
        finish(&activity, "welcome", JobOutcome::Snooze, None);
        let JobsReport { types, waits, .. } = report(&activity);
        let runs = &types["welcome"];
        assert_eq!((runs.acks, runs.nacks, runs.failed, runs.snoozes), (1, 1, 1, 1));
        assert_eq!((runs.durations.count(), waits.count()), (2, 1));
        assert_eq!(runs.last_error.as_ref().unwrap().1, "bounced");

        tokio::time::advance(HISTORY / 2).await;
        let runs = &report(&activity).types["welcome"];
        assert_eq!((runs.acks, runs.nacks, &runs.last_error), (1, 0, &None));
        assert_eq!(report(&activity).ack_ages["welcome"], [HISTORY.as_secs() / 2 + 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_result_after_a_quiet_period_triggers_a_heartbeat() {
        let (activity, short) = (Activity::new(["mail"].into_iter()), QUIET_PERIOD / 2);
        for (pause, expected) in [(short, true), (short, false), (short, false), (QUIET_PERIOD, true)] {
            tokio::time::advance(pause).await;
            finish(&activity, "welcome", JobOutcome::Ack, None);
            assert_eq!(activity.changed().now_or_never().is_some(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn recent_failures_of_a_worker_displace_its_earlier_successes() {
        let activity = Activity::new(["mail"].into_iter());
        for (count, outcome, expected) in [
            (100, JobOutcome::Ack, (100, 0)),
            (15, JobOutcome::Nack, (115, 15)),
            (15, JobOutcome::Nack, (30, 30)),
        ] {
            for _ in 0..count {
                activity.claimed("mail", "one", Duration::ZERO);
                finish(&activity, "welcome", outcome, None);
            }
            tokio::time::advance(PERIOD).await;
            let runs = report(&activity).recent_runs["one"];
            assert_eq!((runs.started, runs.failed), expected);
        }
    }

    #[test]
    fn the_report_is_bounded() {
        let (activity, long) = (Activity::new(["mail"].into_iter()), "ä".repeat(500));
        for number in 0..1000 {
            activity.worker_seen("mail", &number.to_string());
            finish(&activity, &format!("{number}{long}"), JobOutcome::Nack, Some(&long));
        }
        let report = report(&activity);
        assert_eq!((report.workers.len(), report.types.len(), report.types["other"].nacks), (500, 101, 900));
        assert!(serde_json::to_string(&report).unwrap().len() < 70_000);
    }
}
