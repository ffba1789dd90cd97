//! Limits how often a recurring problem is logged.

use std::time::Duration;

use tokio::time::Instant;

const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// Allows one message at once, and then one per minute.
#[derive(Debug, Default)]
pub(crate) struct LogLimit {
    logged_at: Option<Instant>,
}

impl LogLimit {
    /// Returns whether the caller should log its message now.
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = self.logged_at.is_none_or(|at| at.elapsed() >= REPEAT_INTERVAL);
        if is_due {
            self.logged_at = Some(Instant::now());
        }
        is_due
    }

    /// Starts over after the problem has ended. Returns whether it was logged.
    pub(crate) fn reset(&mut self) -> bool {
        self.logged_at.take().is_some()
    }
}
