//! Defines and records the relay's metrics. A unit test generates `docs/reference/metrics.md` from this file.

use std::time::Duration;

use metrics::{
    Counter, Histogram, Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
};
use outbox_runtime::process::REMOVED;
pub(crate) use outbox_runtime::process::store_up;
use outbox_sinks::classify::FailureClass;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// The type, name and help text of every metric, including those that other crates record.
const METRICS: &[(Kind, &str, &str)] = &[
    (
        Kind::Gauge,
        "outbox_pending",
        "Pending events, including those that are delayed, awaiting a retry or parked.",
    ),
    (
        Kind::Gauge,
        "outbox_oldest_pending_age_seconds",
        "Age of the oldest pending event, excluding delayed events that are not due yet.",
    ),
    (
        Kind::Gauge,
        "outbox_stalled_seconds",
        "Duration of the longest stall of the queue, its keys or its schedules, or 0.",
    ),
    (
        Kind::Gauge,
        "outbox_stall_check_up",
        "1 if this process's last check for stalled work succeeded, otherwise 0.",
    ),
    (Kind::Gauge, "outbox_stalled_tables", "Adopted tables and sources whose rows do not reach the outbox."),
    (
        Kind::Gauge,
        "outbox_source_lag_seconds",
        "Age of the first row that has not been copied from the source, or 0.",
    ),
    (
        Kind::Gauge,
        "outbox_backlog_expected",
        "1 if the queue is at its rate limit or sets its own time for alerts, otherwise 0.",
    ),
    (Kind::Gauge, "outbox_processing", "Events in flight (claimed but not yet settled)."),
    (Kind::Gauge, "outbox_failed", "Dead letters that have not been discarded."),
    (
        Kind::Gauge,
        "outbox_blocked_keys",
        "Ordering keys blocked by an event that has failed or is awaiting a retry.",
    ),
    (
        Kind::Gauge,
        "outbox_unserved",
        "Pending events in a queue that this relay does not serve, except job queues.",
    ),
    (
        Kind::Gauge,
        "outbox_endpoints",
        "Customers' endpoints by state: healthy, failing or disabled. Only queues that deliver to endpoints have it.",
    ),
    (Kind::Gauge, "outbox_queue_paused", "1 if the queue is paused, otherwise 0."),
    (
        Kind::Gauge,
        "outbox_sink_up",
        "1 if the sink is available, or 0 while its circuit breaker is open or only other relays reach its endpoints.",
    ),
    (Kind::Gauge, "outbox_store_up", "1 if this relay can use the database, otherwise 0."),
    (Kind::Gauge, "outbox_store_connections", "Connections that this process holds open. PostgreSQL only."),
    (
        Kind::Gauge,
        "outbox_relays",
        "Running relays and worker processes that use this database, according to their heartbeats.",
    ),
    (Kind::Gauge, "outbox_build_info", "Always 1. The label contains the relay's version."),
    (
        Kind::Gauge,
        "outbox_wal_bytes",
        "Size of the write-ahead log (WAL) at the last checkpoint. SQLite only.",
    ),
    (
        Kind::Gauge,
        "outbox_wal_checkpoint_age_seconds",
        "Time since the last complete WAL checkpoint. SQLite only.",
    ),
    (
        Kind::Counter,
        "outbox_enqueued_total",
        "Events ever written to this outbox, estimated from the highest seq.",
    ),
    (
        Kind::Counter,
        "outbox_published_total",
        "Events acknowledged by the sink or a worker and settled as delivered.",
    ),
    (Kind::Counter, "outbox_publish_errors_total", "Failed deliveries of individual events, by cause."),
    (Kind::Counter, "outbox_retries_total", "Retries scheduled after a failed attempt."),
    (
        Kind::Counter,
        "outbox_held_total",
        "Events snoozed after a send to an unavailable destination, or because of an invalid configuration. These are not attempts.",
    ),
    (
        Kind::Counter,
        "outbox_lease_lost_total",
        "Batches that this relay could not settle because the sweeper had recovered their expired claim.",
    ),
    (Kind::Counter, "outbox_claims_expired_total", "Expired claims recovered by this relay's sweeper."),
    (
        Kind::Counter,
        "outbox_unexpected_duplicates_total",
        "Events that the broker discarded as duplicates on their first attempt. NATS only.",
    ),
    (Kind::Counter, "outbox_rejected_tokens_total", "Worker API requests without a valid bearer token."),
    (Kind::Counter, "outbox_sweep_errors_total", "Failed sweeps and WAL checkpoints."),
    (
        Kind::Counter,
        "outbox_safety_scans_total",
        "Safety scans for events that regular claims missed. PostgreSQL only.",
    ),
    (
        Kind::Counter,
        "outbox_scan_misses_total",
        "Missed events found by safety scans. This should always be 0.",
    ),
    (
        Kind::Counter,
        "outbox_lock_retries_total",
        "Retries because another connection held the database lock. SQLite only.",
    ),
    (
        Kind::Histogram,
        "outbox_end_to_end_seconds",
        "Latency from writing an event to its acknowledgement by the sink.",
    ),
    (
        Kind::Histogram,
        "outbox_wait_seconds",
        "Time from writing an event to claiming it, recorded on every claim.",
    ),
    (Kind::Histogram, "outbox_claim_seconds", "Duration of claims that returned events."),
    (
        Kind::Histogram,
        "outbox_send_seconds",
        "Time from passing a batch to the sink until all its results are known.",
    ),
    (Kind::Histogram, "outbox_settle_seconds", "Duration of settling a batch in the database."),
    (
        Kind::Gauge,
        "outbox_workers",
        "Workers in all processes that are running a job or were seen in the last 90 seconds.",
    ),
    (
        Kind::Gauge,
        "outbox_jobs_due_age_seconds",
        "How long the oldest claimable job has been due. Jobs that wait for a retry or their key are ignored.",
    ),
    (Kind::Gauge, "outbox_jobs_longest_run_seconds", "Running time of the oldest running job."),
    (
        Kind::Gauge,
        "outbox_jobs_last_attempt",
        "Jobs that have failed or been lost and have one attempt left.",
    ),
    (
        Kind::Gauge,
        "outbox_leases_expired",
        "Jobs whose lease has expired and that no sweep has recovered yet.",
    ),
    (
        Kind::Gauge,
        "outbox_schedule_late_seconds",
        "How long the schedule's next tick has been due without being enqueued or skipped.",
    ),
    (
        Kind::Gauge,
        "outbox_schedule_skipped_ticks",
        "Ticks that the schedule has skipped because its latest run is still unfinished.",
    ),
    (Kind::Histogram, "outbox_job_wait_seconds", "Time from when a job was due until it was claimed."),
    (
        Kind::Histogram,
        "outbox_job_duration_seconds",
        "Time from claiming a job to its outcome: ack, nack, failed (dead letter) or snooze.",
    ),
];

/// Registers the help text of every metric with the recorder. A relay calls this when it starts, and calling
/// it again is harmless.
pub(crate) fn describe() {
    for &(kind, name, help) in METRICS {
        match kind {
            Kind::Counter => describe_counter!(name, help),
            Kind::Gauge if name.ends_with("_seconds") => describe_gauge!(name, Unit::Seconds, help),
            Kind::Gauge if name.ends_with("_bytes") => describe_gauge!(name, Unit::Bytes, help),
            Kind::Gauge => describe_gauge!(name, help),
            Kind::Histogram => describe_histogram!(name, Unit::Seconds, help),
        }
    }
    // Initialize the counters to zero. Otherwise Prometheus's `increase()` would miss their first increment.
    // `QueueMetrics::new` does the same for the per-queue counters.
    counter!("outbox_lock_retries_total").increment(0);
    counter!("outbox_sweep_errors_total").increment(0);
    gauge!("outbox_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
}

/// Cached handles for the metrics that a queue updates on every event or batch.
pub(crate) struct QueueMetrics {
    pub(crate) published: Counter,
    pub(crate) retries: Counter,
    pub(crate) held: Counter,
    pub(crate) lease_lost: Counter,
    end_to_end: Histogram,
    wait: Histogram,
    claim: Histogram,
    settle: Histogram,
    send: Histogram,
    queue: String,
    sink: String,
}

impl QueueMetrics {
    pub(crate) fn new(queue: &str, sink: &str) -> Self {
        let (queue, sink) = (queue.to_owned(), sink.to_owned());
        counter!("outbox_claims_expired_total", "queue" => queue.clone()).increment(0);
        counter!("outbox_scan_misses_total", "queue" => queue.clone()).increment(0);
        counter!("outbox_unexpected_duplicates_total", "queue" => queue.clone()).increment(0);
        let metrics = Self {
            published: counter!("outbox_published_total", "queue" => queue.clone(), "sink" => sink.clone()),
            retries: counter!("outbox_retries_total", "queue" => queue.clone()),
            held: counter!("outbox_held_total", "queue" => queue.clone()),
            lease_lost: counter!("outbox_lease_lost_total", "queue" => queue.clone()),
            end_to_end: histogram!("outbox_end_to_end_seconds", "queue" => queue.clone()),
            wait: histogram!("outbox_wait_seconds", "queue" => queue.clone()),
            claim: histogram!("outbox_claim_seconds", "queue" => queue.clone()),
            settle: histogram!("outbox_settle_seconds", "queue" => queue.clone()),
            send: histogram!("outbox_send_seconds", "sink" => sink.clone()),
            queue,
            sink,
        };
        for class in [
            FailureClass::Message,
            FailureClass::Attempt,
            FailureClass::Place,
            FailureClass::Sink,
            FailureClass::Nobody,
        ] {
            metrics.publish_errors(class).increment(0);
        }
        metrics
    }

    pub(crate) fn claimed(&self, took: Duration, waits: impl Iterator<Item = time::Duration>) {
        self.claim.record(took);
        waits.for_each(|wait| self.wait.record(not_negative(wait)));
    }

    pub(crate) fn acked(&self, age: time::Duration) {
        self.end_to_end.record(not_negative(age));
    }

    pub(crate) fn sent(&self, took: Duration) {
        self.send.record(took);
    }

    pub(crate) fn settled(&self, took: Duration) {
        self.settle.record(took);
    }

    /// Returns the error counter for a failure class. Errors are rare, so this handle is not cached.
    pub(crate) fn publish_errors(&self, class: FailureClass) -> Counter {
        let (queue, sink) = (self.queue.clone(), self.sink.clone());
        counter!("outbox_publish_errors_total", "queue" => queue, "sink" => sink, "cause" => class.as_str())
    }
}

/// Converts to seconds, clamping at zero. An event's age can be negative if the clock was set back.
fn not_negative(time: time::Duration) -> f64 {
    time.as_seconds_f64().max(0.0)
}

#[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
pub(crate) fn unserved(queue: &str, rows: u64) {
    gauge!("outbox_unserved", "queue" => queue.to_owned()).set(rows as f64);
}

pub(crate) fn remove_unserved(queue: &str) {
    gauge!("outbox_unserved", "queue" => queue.to_owned()).set(REMOVED);
}

pub(crate) fn sink_up(sink: &str, up: bool) {
    gauge!("outbox_sink_up", "sink" => sink.to_owned()).set(if up { 1.0 } else { 0.0 });
}

#[cfg(test)]
#[path = "metrics_tests.rs"]
mod tests;
