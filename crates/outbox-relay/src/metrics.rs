//! The relay's metrics: names, what they mean, and each queue's handles.

use std::time::Duration;

use metrics::{
    Counter, Histogram, Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
};
use outbox_sinks::classify::FailureClass;
use outbox_store::QueueStats;

/// Tells the recorder what each metric means. Called when a relay starts; harmless when repeated.
pub fn describe() {
    describe_gauges();
    describe_counters();
    // There before they count, here and below: `increase()` would miss the first one otherwise.
    counter!("outbox_lock_retries_total").increment(0);
    counter!("outbox_sweep_errors_total").increment(0);
    describe_histogram!(
        "outbox_end_to_end_seconds",
        Unit::Seconds,
        "From the insert of an event to its acknowledgement"
    );
    describe_histogram!("outbox_wait_seconds", Unit::Seconds, "From the insert of an event to its claim");
    describe_histogram!("outbox_claim_seconds", Unit::Seconds, "Time of a claim that found events");
    describe_histogram!("outbox_settle_seconds", Unit::Seconds, "Time of a settle");
    describe_histogram!(
        "outbox_send_seconds",
        Unit::Seconds,
        "Time from giving a batch to its sink to its last answer"
    );
    gauge!("outbox_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
}

fn describe_gauges() {
    describe_gauge!("outbox_pending", "Events that wait: ready, delayed, retried or parked");
    describe_gauge!(
        "outbox_oldest_pending_age_seconds",
        Unit::Seconds,
        "How long the oldest event waits that is not merely delayed"
    );
    describe_gauge!("outbox_processing", "Events in a claim");
    describe_gauge!("outbox_failed", "Dead letters that are not discarded");
    describe_gauge!(
        "outbox_blocked_keys",
        "Keys that wait behind an event that is retried, failed or has no answer for long"
    );
    describe_gauge!("outbox_unserved", "Events that wait in a queue that this relay does not serve");
    describe_gauge!("outbox_sink_up", "1 while the sink's breaker is closed");
    describe_gauge!("outbox_store_up", "1 while the database answers");
    describe_gauge!("outbox_queue_paused", "1 while an operator has paused the queue");
    describe_gauge!("outbox_relays", "Relays on this database that run");
    describe_gauge!("outbox_build_info", "Always 1; its label says the relay's version");
    describe_gauge!("outbox_wal_bytes", Unit::Bytes, "Size of the database's WAL at the last checkpoint");
    describe_gauge!(
        "outbox_wal_checkpoint_age_seconds",
        Unit::Seconds,
        "Time since all of the WAL was moved"
    );
}

fn describe_counters() {
    describe_counter!("outbox_published_total", "Events acknowledged and settled as PUBLISHED");
    describe_counter!("outbox_publish_errors_total", "Events that were not accepted, by cause");
    describe_counter!("outbox_retries_total", "Events put back to be tried again, an attempt counted");
    describe_counter!("outbox_held_total", "Events snoozed because of their destination, no attempt counted");
    describe_counter!(
        "outbox_lease_lost_total",
        "Claims that another owner had taken over before they were settled"
    );
    describe_counter!("outbox_claims_expired_total", "Claims whose lease ran out, taken apart by the sweep");
    describe_counter!("outbox_scan_misses_total", "Rows that only a scan from the start found; must stay 0");
    describe_counter!("outbox_safety_scans_total", "Looks for rows below where claims start");
    describe_counter!("outbox_lock_retries_total", "Tries for a database lock that was taken");
    describe_counter!(
        "outbox_enqueued_total",
        "Events ever inserted into this database, from the highest seq"
    );
    describe_counter!("outbox_sweep_errors_total", "Sweeps that failed");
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
pub(crate) fn queue_gauges(stats: &QueueStats) {
    let queue = stats.queue.as_str();
    let set = |name: &'static str, value: u64| gauge!(name, "queue" => queue.to_owned()).set(value as f64);
    set("outbox_pending", stats.pending);
    set("outbox_processing", stats.processing);
    set("outbox_failed", stats.failed);
    set("outbox_blocked_keys", stats.blocked_keys);
    set("outbox_queue_paused", stats.paused.into());
    oldest_age(queue, stats.oldest_pending_age.unwrap_or_default());
}

pub(crate) fn oldest_age(queue: &str, age: Duration) {
    gauge!("outbox_oldest_pending_age_seconds", "queue" => queue.to_owned()).set(age.as_secs_f64());
}

pub(crate) fn enqueued(last_seq: u64) {
    counter!("outbox_enqueued_total").absolute(last_seq);
}

pub(crate) fn store_up(is_up: bool) {
    gauge!("outbox_store_up").set(if is_up { 1.0 } else { 0.0 });
}

#[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
pub(crate) fn relays(count: usize) {
    gauge!("outbox_relays").set(count as f64);
}

#[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
pub(crate) fn unserved(queue: &str, rows: u64) {
    gauge!("outbox_unserved", "queue" => queue.to_owned()).set(rows as f64);
}

pub(crate) fn sink_up(sink: &str, up: bool) {
    gauge!("outbox_sink_up", "sink" => sink.to_owned()).set(if up { 1.0 } else { 0.0 });
}
