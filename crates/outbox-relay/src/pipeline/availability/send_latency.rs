//! Tracks the recent p50 and p99 send latency of a sink for the relay heartbeat.

use std::time::Duration;

use tokio::time::Instant;

/// The upper bound of the first bucket. Each bound is 20% above the previous one, up to about an hour.
const SHORTEST: Duration = Duration::from_micros(100);
const GROWTH: f64 = 1.2;
const BUCKETS: usize = 97;

/// Percentiles cover the current and the previous period, that is, the last 30 to 60 minutes.
const PERIOD: Duration = Duration::from_secs(30 * 60);

type Counts = [u64; BUCKETS];

/// A rolling histogram of the time taken to send a batch.
#[derive(Debug)]
pub(crate) struct SendTimes {
    now: Counts,
    before: Counts,
    /// The start of the current period.
    since: Instant,
}

impl Default for SendTimes {
    fn default() -> Self {
        Self { now: [0; BUCKETS], before: [0; BUCKETS], since: Instant::now() }
    }
}

impl SendTimes {
    pub(crate) fn add(&mut self, took: Duration) {
        self.turn();
        let bucket = (0..BUCKETS - 1).find(|bucket| took <= end(*bucket)).unwrap_or(BUCKETS - 1);
        self.now[bucket] += 1;
    }

    /// Returns the p50 and p99 latency, or `None` if there were no recent sends.
    pub(crate) fn within(&mut self) -> Option<(Duration, Duration)> {
        self.turn();
        let counts: Vec<u64> = self.now.iter().zip(&self.before).map(|(now, before)| now + before).collect();
        let all: u64 = counts.iter().sum();
        let within = |percent: u64| {
            let wanted = (all * percent).div_ceil(100);
            let mut sum = 0;
            let bucket = counts.iter().position(|count| {
                sum += count;
                sum >= wanted
            });
            end(bucket.unwrap_or(BUCKETS - 1))
        };
        (all > 0).then(|| (within(50), within(99)))
    }

    fn turn(&mut self) {
        let passed = self.since.elapsed();
        if passed < PERIOD {
            return;
        }
        self.before = if passed < PERIOD * 2 { self.now } else { [0; BUCKETS] };
        self.now = [0; BUCKETS];
        self.since = Instant::now();
    }
}

fn end(bucket: usize) -> Duration {
    SHORTEST.mul_f64(GROWTH.powi(i32::try_from(bucket).unwrap_or(i32::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn half_and_nearly_all_of_the_last_hour() {
        let mut times = SendTimes::default();
        assert_eq!(times.within(), None);
        for milliseconds in 1..=100 {
            times.add(Duration::from_millis(milliseconds));
        }
        let near = |found: Duration, expected: u64| {
            let expected = Duration::from_millis(expected);
            assert!(found >= expected && found <= expected.mul_f64(GROWTH), "{found:?} for {expected:?}");
        };
        let (half, most) = times.within().expect("sends were recorded");
        near(half, 50);
        near(most, 99);

        tokio::time::advance(PERIOD).await;
        times.add(Duration::from_secs(100_000));
        let (half, longest) = times.within().expect("the previous period is included");
        near(half, 51);
        assert!(longest < Duration::from_secs(1), "one outlier in 101 must not affect p99");
        tokio::time::advance(PERIOD * 2).await;
        assert_eq!(times.within(), None);
    }
}
