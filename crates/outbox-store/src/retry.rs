//! The configurable backoff between the attempts of an event or job.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Exponential backoff. The delay is `initial * factor^retry_count`, capped at `max`, with jitter.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RetryPolicy {
    /// The delay before the first retry.
    #[serde(with = "crate::duration")]
    pub initial: Duration,
    /// The multiplier from one delay to the next. It must be at least 1.
    pub factor: f64,
    /// The maximum delay, before jitter is applied.
    #[serde(with = "crate::duration")]
    pub max: Duration,
    /// The random variation of each delay, from 0 to 1. For example, 0.2 means ±20%.
    pub jitter: f64,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self { initial: Duration::from_secs(10), factor: 6.0, max: Duration::from_hours(4), jitter: 0.2 }
    }
}

impl RetryPolicy {
    /// The upper limit for all delays, so that adding a delay to a database timestamp cannot overflow.
    pub const MAX_DELAY: Duration = Duration::from_hours(365 * 24);

    /// Returns the delay after a failed attempt. `random` is a number from 0 to 1.
    #[must_use]
    pub fn delay(&self, retry_count: u32, random: f64) -> Duration {
        let longest = self.max.min(Self::MAX_DELAY).as_secs_f64();
        let grown = self.initial.as_secs_f64() * self.factor.powf(f64::from(retry_count));
        // An invalid factor, or zero times infinity, produces NaN.
        let base = if grown.is_nan() { longest } else { grown.clamp(0.0, longest) };
        let spread = 1.0 + self.jitter.clamp(0.0, 1.0) * (random.clamp(0.0, 1.0) * 2.0 - 1.0);
        let spread = if spread.is_nan() { 1.0 } else { spread };
        Duration::try_from_secs_f64(base * spread).unwrap_or(Self::MAX_DELAY).min(Self::MAX_DELAY)
    }
}
