//! The ways in which a handler can end without completing its job.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use outbox_store::jobs::{DETAILS_SEPARATOR, JobReport};
use outbox_store::stored_error::SNOOZED;

/// The line with which `anyhow` introduces a backtrace.
const BACKTRACE_HEADING: &str = "\nStack backtrace:\n";

/// The reason why a handler has not completed its job.
///
/// The `?` operator converts any error, including `anyhow::Error` and strings. The job is then retried with
/// the queue's backoff, and becomes a dead letter after its last attempt. The constructors choose other
/// outcomes.
///
/// The error's message and its causes are logged and stored with the job, so keep secrets out of them. `last_error` gets
/// the first 1,000 bytes. The attempt history also gets the rest, and the backtrace of an `anyhow::Error`.
///
/// Like `anyhow::Error`, this type cannot implement [`Error`], because that would conflict with the
/// conversion.
#[derive(Debug)]
pub struct JobError {
    outcome: Outcome,
    cause: Option<Box<dyn Error + Send + Sync>>,
}

#[derive(Debug)]
enum Outcome {
    Retry,
    RetryAfter(Duration),
    Permanent,
    Snooze(Duration),
}

impl JobError {
    /// Makes the job a dead letter, even if it has attempts left.
    #[must_use]
    pub fn permanent(error: impl Into<Self>) -> Self {
        Self { outcome: Outcome::Permanent, ..error.into() }
    }

    /// Fails this attempt, and replaces the queue's backoff with `delay`, up to a year.
    #[must_use]
    pub fn retry_after(delay: Duration, error: impl Into<Self>) -> Self {
        Self { outcome: Outcome::RetryAfter(delay), ..error.into() }
    }

    /// Runs the job again after `delay`, up to a year, without counting this attempt. Later jobs with the same
    /// key keep waiting. A snooze resets [`lost_count`](crate::Job::lost_count), but earlier failed attempts still count.
    #[must_use]
    pub fn snooze(delay: Duration) -> Self {
        Self { outcome: Outcome::Snooze(delay), cause: None }
    }

    /// Like [`snooze`](Self::snooze), and stores a reason that `outbox show` displays, such as the error of a service
    /// that is down.
    #[must_use]
    pub fn snooze_with_reason(delay: Duration, reason: impl Into<Self>) -> Self {
        Self { outcome: Outcome::Snooze(delay), ..reason.into() }
    }

    /// Returns whether this value was created by [`permanent`](Self::permanent).
    #[must_use]
    pub fn is_permanent(&self) -> bool {
        matches!(self.outcome, Outcome::Permanent)
    }

    /// Returns whether this value was created by [`snooze`](Self::snooze).
    #[must_use]
    pub fn is_snooze(&self) -> bool {
        matches!(self.outcome, Outcome::Snooze(_))
    }

    /// Returns the delay that was passed to [`retry_after`](Self::retry_after) or [`snooze`](Self::snooze).
    #[must_use]
    pub fn delay(&self) -> Option<Duration> {
        match self.outcome {
            Outcome::RetryAfter(delay) | Outcome::Snooze(delay) => Some(delay),
            Outcome::Retry | Outcome::Permanent => None,
        }
    }

    /// Returns the original error, or `None` for a snooze without a reason.
    #[must_use]
    pub fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.cause.as_deref()?)
    }

    pub(crate) fn report(&self) -> JobReport {
        let Some(cause) = self.source() else { return JobReport::RequestedSnooze { delay: self.delay() } };
        let mut error = self.to_string();
        if self.is_snooze() {
            return JobReport::snooze(self.delay(), &error, true);
        }
        // Only `Debug` exposes a backtrace on stable Rust. The rest of that text is left out, because it may contain data.
        if let Some((_, backtrace)) = format!("{cause:?}").split_once(BACKTRACE_HEADING) {
            error = format!("{error}{DETAILS_SEPARATOR}{BACKTRACE_HEADING}{backtrace}");
        }
        JobReport::Nack { error, permanent: self.is_permanent(), delay: self.delay() }
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for JobError {
    fn from(error: E) -> Self {
        Self { outcome: Outcome::Retry, cause: Some(error.into()) }
    }
}

/// Shows the error followed by its causes.
impl fmt::Display for JobError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(mut error) = self.source() else { return f.write_str(SNOOZED) };
        let mut message = error.to_string();
        while let Some(cause) = error.source() {
            // Many errors already include their cause in their own message.
            let text = cause.to_string();
            if !message.contains(&text) {
                message = format!("{message}: {text}");
            }
            error = cause;
        }
        f.write_str(&message)
    }
}
