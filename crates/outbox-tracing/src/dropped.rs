//! Counts the spans that never reach the collector, and reports them in the log.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::warn;

const REPORT_INTERVAL: Duration = Duration::from_mins(1);
const MAX_REPORTED_REASONS: usize = 5;

/// The SDK does not reveal how many spans its queue has dropped. This type enforces the same limit first.
pub(crate) struct SpanCounts {
    collector: String,
    max_queued: usize,
    counts: Mutex<Counts>,
    has_dropped: Notify,
}

#[derive(Default)]
struct Counts {
    /// The spans that are waiting or being exported.
    queued: usize,
    /// The spans that were dropped since the last report.
    dropped: usize,
    reasons: BTreeSet<String>,
}

impl SpanCounts {
    pub(crate) fn new(collector: String, max_queued: usize) -> Self {
        Self { collector, max_queued, counts: Mutex::default(), has_dropped: Notify::new() }
    }

    /// Returns whether the queue has room for a span. If not, the span counts as dropped.
    pub(crate) fn try_queue(&self) -> bool {
        let mut counts = self.counts.lock();
        let has_room = counts.queued < self.max_queued;
        if has_room {
            counts.queued += 1;
        } else {
            self.add_dropped(&mut counts, 1, "the queue of spans is full");
        }
        has_room
    }

    /// Records the end of an export. `result` has the number of spans that the collector rejected, or the error.
    pub(crate) fn finish_export(&self, spans: usize, result: Result<usize, String>) {
        let mut counts = self.counts.lock();
        // The report at shutdown has already counted the spans of an export that ends after it.
        let spans = spans.min(counts.queued);
        counts.queued -= spans;
        match result {
            Ok(rejected) => {
                self.add_dropped(
                    &mut counts,
                    rejected.min(spans),
                    "the collector rejected them (see its log)",
                );
            }
            Err(error) => self.add_dropped(&mut counts, spans, &format!("the export failed: {error}")),
        }
    }

    /// Reports the first loss at once, and later ones at most once per interval.
    pub(crate) async fn keep_reporting(&self) {
        loop {
            self.has_dropped.notified().await;
            if self.report() {
                tokio::time::sleep(REPORT_INTERVAL).await;
            }
        }
    }

    /// Reports the remaining losses, including the spans that are still queued.
    pub(crate) fn report_at_shutdown(&self) {
        let mut counts = self.counts.lock();
        let queued = std::mem::take(&mut counts.queued);
        self.add_dropped(&mut counts, queued, "the collector did not accept them before the shutdown");
        drop(counts);
        self.report();
    }

    fn add_dropped(&self, counts: &mut Counts, spans: usize, reason: &str) {
        if spans == 0 {
            return;
        }
        counts.dropped += spans;
        if counts.reasons.len() < MAX_REPORTED_REASONS && !counts.reasons.contains(reason) {
            counts.reasons.insert(reason.to_owned());
            self.has_dropped.notify_one();
        }
    }

    /// Returns whether there was anything to report.
    fn report(&self) -> bool {
        // Logging under the lock keeps the process from exiting between the reset of a count and its report.
        let mut counts = self.counts.lock();
        let spans = std::mem::take(&mut counts.dropped);
        if spans > 0 {
            let reason = Vec::from_iter(std::mem::take(&mut counts.reasons)).join("; ");
            warn!(collector = self.collector, spans, reason, "dropped spans");
        }
        spans > 0
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn losses_after_a_report_are_reported_together_when_the_interval_ends() {
        let spans = Arc::new(SpanCounts::new(String::new(), 0));
        let reporter = Arc::clone(&spans);
        tokio::spawn(async move { reporter.keep_reporting().await });
        for unreported in [0, 1, 2] {
            assert!(!spans.try_queue());
            tokio::time::sleep(REPORT_INTERVAL / 4).await;
            assert_eq!(spans.counts.lock().dropped, unreported);
        }
        tokio::time::sleep(REPORT_INTERVAL / 2).await;
        assert_eq!(spans.counts.lock().dropped, 0);
    }
}
