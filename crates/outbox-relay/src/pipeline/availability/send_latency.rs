//! Tracks the recent p50 and p99 send latency of a sink for the relay heartbeat.

use std::time::Duration;

use outbox_runtime::status::DurationHistogram;
use tokio::time::Instant;

/// How often the histogram is rotated. Percentiles use the current and the previous period, so they cover the
/// last 30 to 60 minutes.
const PERIOD: Duration = Duration::from_secs(30 * 60);

/// A rolling histogram of the time taken to send a batch.
#[derive(Debug)]
pub(crate) struct SendLatency {
    current: DurationHistogram,
    previous: DurationHistogram,
    /// The start of the current period.
    since: Instant,
}

impl Default for SendLatency {
    fn default() -> Self {
        Self {
            current: DurationHistogram::default(),
            previous: DurationHistogram::default(),
            since: Instant::now(),
        }
    }
}

impl SendLatency {
    pub(crate) fn add(&mut self, took: Duration) {
        self.rotate();
        self.current.add(took);
    }

    /// Returns the p50 and p99 latency, or `None` if there were no recent sends.
    pub(crate) fn percentiles(&mut self) -> Option<(Duration, Duration)> {
        self.rotate();
        let mut both = self.current.clone();
        both.merge(&self.previous);
        both.percentile(50).zip(both.percentile(99))
    }

    fn rotate(&mut self) {
        let passed = self.since.elapsed();
        if passed < PERIOD {
            return;
        }
        let ended = std::mem::take(&mut self.current);
        self.previous = if passed < PERIOD * 2 { ended } else { DurationHistogram::default() };
        self.since = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn p50_and_p99_cover_the_last_two_periods() {
        let mut times = SendLatency::default();
        assert_eq!(times.percentiles(), None);
        for milliseconds in 1..=100 {
            times.add(Duration::from_millis(milliseconds));
        }
        let near = |found: Duration, expected: u64| {
            let expected = Duration::from_millis(expected);
            assert!(found >= expected && found <= expected.mul_f64(1.2), "{found:?} for {expected:?}");
        };
        let (p50, p99) = times.percentiles().expect("sends were recorded");
        near(p50, 50);
        near(p99, 99);

        tokio::time::advance(PERIOD).await;
        times.add(Duration::from_secs(100_000));
        let (p50, p99) = times.percentiles().expect("the previous period is included");
        near(p50, 51);
        assert!(p99 < Duration::from_secs(1), "one outlier in 101 must not affect p99");
        tokio::time::advance(PERIOD * 2).await;
        assert_eq!(times.percentiles(), None);
    }
}
