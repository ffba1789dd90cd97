//! Decides how long a worker waits for a program that it cannot start, as during a deployment.

use std::collections::HashSet;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};

/// The limits of the pause between two tries. The pause grows with the outage, so that a short one costs little time
/// and a long one causes few claims.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Failures that are further apart belong to different outages. Other workers may have run all jobs in between.
const MAX_FAILURE_GAP: Duration = Duration::from_secs(30);

/// Limits the memory for the ids of jobs that a deployment has interrupted.
const MAX_INTERRUPTED_JOBS: usize = 10_000;

/// Why a worker has stopped trying to start its program.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProgramFailure {
    /// The cause and its fix.
    pub message: String,
    /// Whether the program has been unusable since the worker started.
    pub was_never_usable: bool,
}

/// The state of the program, as seen by the jobs that have tried to start it.
pub(super) struct Outage {
    timeout: Duration,
    has_started: bool,
    /// The times of the first and last failure since the program last started.
    failures: Option<(Instant, Instant)>,
    interrupted_jobs: HashSet<u128>,
}

impl Outage {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, has_started: false, failures: None, interrupted_jobs: HashSet::new() }
    }

    pub(super) fn record_start(&mut self) {
        self.has_started = true;
        if self.failures.take().is_some() {
            info!("the command can be started again");
        }
    }

    /// Returns whether a job that failed while the program changed keeps its attempt. It does so only once, because a
    /// program may replace itself in every run.
    pub(super) fn record_interruption(&mut self, job: u128) -> bool {
        if self.interrupted_jobs.len() >= MAX_INTERRUPTED_JOBS {
            self.interrupted_jobs.clear();
        }
        self.interrupted_jobs.insert(job)
    }

    /// Returns how long to pause before the next try. `is_unchanged` means that no deployment explains the failure.
    pub(super) fn record_failure(
        &mut self,
        error: String,
        is_unchanged: bool,
    ) -> Result<Duration, ProgramFailure> {
        if is_unchanged && !self.has_started {
            return Err(ProgramFailure { message: error, was_never_usable: true });
        }
        let (now, timeout) = (Instant::now(), humantime::format_duration(self.timeout));
        let first = match self.failures {
            Some((first, last)) if now - last <= MAX_FAILURE_GAP => first,
            _ => {
                warn!(error, %timeout, "cannot start the command; requeuing jobs until it is back");
                now
            }
        };
        self.failures = Some((first, now));
        if now - first >= self.timeout {
            return Err(ProgramFailure {
                message: format!("{error} (tried for {timeout})"),
                was_never_usable: false,
            });
        }
        Ok((now - first).clamp(MIN_PAUSE, MAX_PAUSE))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_uninterrupted_outage_stops_the_worker() {
        let mut outage = Outage::new(Duration::from_secs(60));
        let mut fail_after = async |seconds, has_started_between| {
            advance(Duration::from_secs(seconds)).await;
            if has_started_between {
                outage.record_start();
            }
            outage.record_failure("missing".to_owned(), false)
        };
        assert_eq!(fail_after(0, false).await, Ok(MIN_PAUSE));
        assert_eq!(fail_after(3600, false).await, Ok(MIN_PAUSE));
        assert_eq!(fail_after(30, false).await, Ok(MAX_PAUSE));
        assert_eq!(fail_after(30, true).await, Ok(MIN_PAUSE));
        assert_eq!(fail_after(30, false).await, Ok(MAX_PAUSE));
        let failure =
            ProgramFailure { message: "missing (tried for 1m)".to_owned(), was_never_usable: false };
        assert_eq!(fail_after(30, false).await, Err(failure));
    }
}
