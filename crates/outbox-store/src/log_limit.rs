//! Limits how often a recurring problem is logged.

use std::time::Duration;

use tokio::time::Instant;

const DEFAULT_INTERVAL: Duration = Duration::from_mins(1);

/// Allows one message at once, and then one per interval. It is internal to the outbox crates.
#[derive(Debug, Default)]
pub struct LogLimit {
    logged_at: Option<Instant>,
}

impl LogLimit {
    /// Returns whether the caller should log its message now, which is at most once a minute.
    pub fn is_due(&mut self) -> bool {
        self.is_due_every(DEFAULT_INTERVAL)
    }

    /// Works like [`Self::is_due`], with another interval.
    pub fn is_due_every(&mut self, interval: Duration) -> bool {
        let is_due = self.logged_at.is_none_or(|at| at.elapsed() >= interval);
        if is_due {
            self.logged_at = Some(Instant::now());
        }
        is_due
    }

    /// Starts over after the problem has ended. Returns whether it was logged.
    pub fn reset(&mut self) -> bool {
        self.logged_at.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_is_due_again_after_the_interval_or_a_reset() {
        let (mut limit, interval) = (LogLimit::default(), Duration::from_secs(1));
        assert!(!limit.reset() && limit.is_due() && !limit.is_due());
        tokio::time::advance(interval).await;
        assert!(!limit.is_due() && limit.is_due_every(interval));
        assert!(limit.reset() && limit.is_due());
    }
}
