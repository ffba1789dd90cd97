//! Isolates poison jobs, which crash the process that runs them.
//!
//! A crash loses every job in the process, so all of them look equally guilty. A job that has been lost
//! twice is a *suspect*. A process runs one suspect at a time, so that only the poison job keeps being lost.

use std::time::Duration;

/// The `lost_count` from which a job is a suspect.
pub const SUSPECT_LOST_COUNT: u32 = 2;

/// The longest [`deferral`]. The Python and TypeScript clients use the same range.
pub const MAX_DEFERRAL: Duration = Duration::from_secs(2);

/// Returns how long to snooze a suspect because another suspect is running.
#[must_use]
pub fn deferral() -> Duration {
    rand::random_range(Duration::from_secs(1)..MAX_DEFERRAL)
}
