//! The old names of renamed types, and replaced methods, kept for backward compatibility.

use std::time::Duration;

use crate::limits::{QueueLimits, RateLimit, TokenBucket};
pub use crate::{AdminStore as Operate, EventHistory as EventStory, RelayHeartbeat as RelaySign};

impl RateLimit {
    /// Returns the number of tokens in a bucket with the default burst that needs `full_in` to fill up.
    #[must_use]
    pub fn tokens(self, full_in: Duration) -> f64 {
        TokenBucket::new(self, None).tokens(full_in)
    }
}

impl QueueLimits {
    /// Like [`Self::from_row`], but without `rate_burst`.
    #[must_use]
    pub fn from_columns([max_in_flight, count, seconds]: [Option<i64>; 3]) -> Self {
        Self::from_row([max_in_flight, count, seconds, None])
    }

    /// Like [`Self::to_row`], but without `rate_burst`.
    #[must_use]
    pub fn columns(self) -> [Option<i64>; 3] {
        let [columns @ .., _] = self.to_row();
        columns
    }
}
