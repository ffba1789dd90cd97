//! Exponential backoff between connection attempts.

use std::time::Duration;

use outbox_store::ExponentialBackoff;
use tokio::time::Instant;

/// The range of delays between connection attempts.
const RECONNECT_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_secs(5) };

/// Tracks consecutive connection failures and the time of the next attempt.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
    not_before: Option<Instant>,
}

impl Backoff {
    /// Returns the earliest time for the next attempt, or `None` if it can start now.
    pub(crate) fn not_before(&self) -> Option<Instant> {
        self.not_before.filter(|at| *at > Instant::now())
    }

    /// Records a failed attempt and schedules the next one.
    pub(crate) fn failed(&mut self) {
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(Instant::now() + RECONNECT_BACKOFF.pause(self.failures, rand::random()));
    }

    /// Resets the backoff after a successful attempt.
    pub(crate) fn succeeded(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backoff_ends_after_its_delay_or_a_success() {
        let mut backoff = Backoff::default();
        assert_eq!(backoff.not_before(), None);
        backoff.failed();
        assert!(backoff.not_before().is_some());
        tokio::time::advance(RECONNECT_BACKOFF.first).await;
        assert_eq!(backoff.not_before(), None, "the wait is over");
        backoff.failed();
        backoff.succeeded();
        assert_eq!(backoff.not_before(), None);
    }
}
