//! Tracks the recent p50 and p99 send latency of a sink for the relay heartbeat.

use std::time::Duration;

use tokio::time::Instant;

/// The upper bound of the first bucket. Each bound is 20% above the previous one, up to about an hour.
const FIRST_BUCKET_BOUND: Duration = Duration::from_micros(100);
const GROWTH_FACTOR: f64 = 1.2;
const BUCKETS: usize = 97;

/// How often the histogram is rotated. Percentiles use the current and the previous period, so they cover the
/// last 30 to 60 minutes.
const PERIOD: Duration = Duration::from_secs(30 * 60);

type Counts = [u64; BUCKETS];

/// A rolling histogram of the time taken to send a batch.
#[derive(Debug)]
pub(crate) struct SendLatency {
    current: Counts,
    previous: Counts,
    /// The start of the current period.
    since: Instant,
}

impl Default for SendLatency {
    fn default() -> Self {
        Self { current: [0; BUCKETS], previous: [0; BUCKETS], since: Instant::now() }
    }
}

impl SendLatency {
    pub(crate) fn add(&mut self, took: Duration) {
        self.rotate();
        let bucket = (0..BUCKETS - 1).find(|bucket| took <= upper_bound(*bucket)).unwrap_or(BUCKETS - 1);
        self.current[bucket] += 1;
    }

    /// Returns the p50 and p99 latency, or `None` if there were no recent sends.
    pub(crate) fn percentiles(&mut self) -> Option<(Duration, Duration)> {
        self.rotate();
        let counts: Vec<u64> =
            self.current.iter().zip(&self.previous).map(|(current, previous)| current + previous).collect();
        let total: u64 = counts.iter().sum();
        let percentile = |percent: u64| {
            let wanted = (total * percent).div_ceil(100);
            let mut sum = 0;
            let bucket = counts.iter().position(|count| {
                sum += count;
                sum >= wanted
            });
            upper_bound(bucket.unwrap_or(BUCKETS - 1))
        };
        (total > 0).then(|| (percentile(50), percentile(99)))
    }

    fn rotate(&mut self) {
        let passed = self.since.elapsed();
        if passed < PERIOD {
            return;
        }
        self.previous = if passed < PERIOD * 2 { self.current } else { [0; BUCKETS] };
        self.current = [0; BUCKETS];
        self.since = Instant::now();
    }
}

fn upper_bound(bucket: usize) -> Duration {
    FIRST_BUCKET_BOUND.mul_f64(GROWTH_FACTOR.powi(i32::try_from(bucket).unwrap_or(i32::MAX)))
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
            assert!(
                found >= expected && found <= expected.mul_f64(GROWTH_FACTOR),
                "{found:?} for {expected:?}"
            );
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
