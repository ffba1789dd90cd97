//! A compact histogram of durations that can be stored in a heartbeat and merged across processes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The upper bound of bucket 0. Each bound is 20% above the previous one, up to about 13 days. Heartbeats
/// store bucket numbers, so the bounds must not change.
const FIRST_BOUND: Duration = Duration::from_micros(100);
const GROWTH_FACTOR: f64 = 1.2;
const LAST_BUCKET: f64 = 127.0;

/// Counts durations in exponential buckets. Empty buckets take no space.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct DurationHistogram(BTreeMap<u8, u64>);

impl DurationHistogram {
    /// Counts one duration.
    pub fn add(&mut self, duration: Duration) {
        let bucket = duration.div_duration_f64(FIRST_BOUND).log(GROWTH_FACTOR).ceil().clamp(0.0, LAST_BUCKET);
        *self.0.entry(bucket as u8).or_default() += 1;
    }

    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (bucket, count) in &other.0 {
            *self.0.entry(*bucket).or_default() += count;
        }
    }

    /// Returns the number of durations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.values().sum()
    }

    /// Returns the upper bound and count of each bucket that is not empty, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        self.0.iter().map(|(&bucket, &count)| (FIRST_BOUND.mul_f64(GROWTH_FACTOR.powi(bucket.into())), count))
    }

    /// Returns a percentile, rounded up to its bucket's bound, or `None` if the histogram is empty.
    #[must_use]
    pub fn percentile(&self, percent: u64) -> Option<Duration> {
        let (wanted, mut sum) = ((self.count() * percent).div_ceil(100), 0);
        self.buckets().find_map(|(bound, count)| {
            sum += count;
            (sum >= wanted).then_some(bound)
        })
    }
}
