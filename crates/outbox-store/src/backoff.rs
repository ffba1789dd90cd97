//! Exponential backoff with jitter.

use std::time::Duration;

/// Computes the delays between retries of an operation that keeps failing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExponentialBackoff {
    /// The delay after the first failure, before jitter is applied.
    pub first: Duration,
    /// The maximum delay. The delay doubles with each failure until it reaches this value.
    pub longest: Duration,
}

impl ExponentialBackoff {
    /// Returns the delay after `failures` consecutive failures.
    ///
    /// `random` is a number from 0 to 1 that selects between 50% and 100% of the full delay. This jitter
    /// keeps callers that failed at the same time from retrying at the same time.
    #[must_use]
    pub fn pause(&self, failures: u32, random: f64) -> Duration {
        let doublings = failures.saturating_sub(1).min(30);
        let longest = self.first.saturating_mul(1 << doublings).min(self.longest);
        longest.mul_f64(0.5 + random.clamp(0.0, 1.0) / 2.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_with_jitter() {
        let (first, longest) = (Duration::from_millis(100), Duration::from_secs(5));
        let backoff = ExponentialBackoff { first, longest };
        let pauses = [0, 1, 2, 3, 6, 7, u32::MAX].map(|failures| backoff.pause(failures, 1.0).as_millis());
        assert_eq!(pauses, [100, 100, 200, 400, 3200, 5000, 5000]);
        assert_eq!(backoff.pause(3, 0.0).as_millis(), 200);
        assert_eq!(backoff.pause(3, 7.0).as_millis(), 400);
    }
}
