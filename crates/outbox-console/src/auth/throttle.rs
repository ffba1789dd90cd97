//! Limits how fast the access token can be guessed.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

/// How long all checks wait for each failed guess.
const FAILURE_DELAY: Duration = Duration::from_millis(500);

/// How long a check waits for its turn before the request is rejected.
pub(crate) const QUEUE_TIMEOUT: Duration = Duration::from_secs(3);

/// A check did not get its turn in time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Throttled;

/// Runs credential checks one at a time, with a delay after each failure.
///
/// The delay comes before the next check, whatever its result. Delaying only the response to a wrong token
/// would not limit parallel guesses, because the correct guess would still be answered immediately.
pub(crate) struct Throttle {
    next_check: Mutex<Instant>,
}

impl Throttle {
    pub(crate) fn new() -> Self {
        Self { next_check: Mutex::new(Instant::now()) }
    }

    /// Waits for a turn, and returns the result of `is_valid`, which tests this many `guesses`.
    pub(crate) async fn check(
        &self,
        guesses: u32,
        is_valid: impl FnOnce() -> bool,
    ) -> Result<bool, Throttled> {
        let mut next_check = timeout(QUEUE_TIMEOUT, self.next_check.lock()).await.map_err(|_| Throttled)?;
        if *next_check > Instant::now() {
            sleep_until(*next_check).await;
        }
        let is_valid = is_valid();
        if !is_valid {
            *next_check = Instant::now() + FAILURE_DELAY * guesses;
        }
        Ok(is_valid)
    }
}
