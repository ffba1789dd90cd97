//! The counters and histograms of a job queue. `metrics.rs` in `outbox-relay` describes them.

use std::collections::HashMap;
use std::time::Duration;

use metrics::{Counter, Histogram, counter, histogram};
use outbox_store::jobs::{FinishedJob, JobOutcome};

use super::jobs_report::WORKERS_SINK;

/// The maximum number of job types per queue. Further types are counted as [`OTHER_TYPE`].
const MAX_TYPES: usize = 100;
const MAX_TYPE_BYTES: usize = 128;
const OTHER_TYPE: &str = "other";

/// Cached handles for the metrics that a queue updates for every job.
pub(super) struct JobMetrics {
    published: Counter,
    retries: Counter,
    retried_errors: Counter,
    final_errors: Counter,
    wait: Histogram,
    /// The histograms by type. [`OTHER_TYPE`] is always present.
    durations: HashMap<String, HashMap<JobOutcome, Histogram>>,
}

impl JobMetrics {
    /// Registers the metrics at zero. Otherwise Prometheus's `increase()` would miss their first increment.
    pub(super) fn new(queue: &str) -> Self {
        let name = || queue.to_owned();
        counter!("outbox_claims_expired_total", "queue" => name()).increment(0);
        counter!("outbox_scan_misses_total", "queue" => name()).increment(0);
        let published = counter!("outbox_published_total", "queue" => name(), "sink" => WORKERS_SINK);
        let retries = counter!("outbox_retries_total", "queue" => name());
        let [retried_errors, final_errors] = ["unclear", "message"].map(|cause| {
            counter!("outbox_publish_errors_total", "queue" => name(), "sink" => WORKERS_SINK, "cause" => cause)
        });
        let wait = histogram!("outbox_job_wait_seconds", "queue" => name());
        let other = [(JobOutcome::Ack, duration_histogram(queue, OTHER_TYPE, JobOutcome::Ack))];
        let durations = HashMap::from([(OTHER_TYPE.to_owned(), other.into())]);
        Self { published, retries, retried_errors, final_errors, wait, durations }
    }

    pub(super) fn claimed(&self, waited: Duration) {
        self.wait.record(waited);
    }

    /// Records a run, and returns the type under which it was counted.
    pub(super) fn finished<'a>(&mut self, job: &'a FinishedJob) -> &'a str {
        match job.outcome {
            JobOutcome::Ack => self.published.increment(1),
            JobOutcome::Nack => {
                self.retries.increment(1);
                self.retried_errors.increment(1);
            }
            JobOutcome::Failed => self.final_errors.increment(1),
            _ => {}
        }
        let name = job.job_type.as_deref().unwrap_or_default();
        let mut name = &name[..name.floor_char_boundary(MAX_TYPE_BYTES)];
        if self.durations.len() > MAX_TYPES && !self.durations.contains_key(name) {
            name = OTHER_TYPE;
        }
        let outcomes = match self.durations.get_mut(name) {
            Some(outcomes) => outcomes,
            None => self.durations.entry(name.to_owned()).or_default(),
        };
        let register = || duration_histogram(&job.queue, name, job.outcome);
        outcomes.entry(job.outcome).or_insert_with(register).record(job.duration);
        name
    }
}

fn duration_histogram(queue: &str, job_type: &str, outcome: JobOutcome) -> Histogram {
    let (queue, job_type, outcome) = (queue.to_owned(), job_type.to_owned(), outcome.as_str());
    histogram!("outbox_job_duration_seconds", "queue" => queue, "type" => job_type, "outcome" => outcome)
}
