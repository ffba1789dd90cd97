//! Tracks the database operations that keep failing, so that heartbeats can report them to `outbox why`.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_store::{StoreError, storable};
use tokio::time::Instant;

use crate::status::DatabaseErrorReport;

/// The name that heartbeats store for a failing claim.
pub const CLAIMING: &str = "claiming";
/// The name that heartbeats store for a failing settle.
pub const SETTLING: &str = "settling";

/// A transient error, such as a lost connection or a conflict, is reported once it has recurred for this long.
const TRANSIENT_ERROR_THRESHOLD: Duration = Duration::from_secs(5);

/// An error is forgotten if its operation has not been attempted again for this long.
const MAX_ERROR_AGE: Duration = Duration::from_secs(120);

/// Limits on the size of a heartbeat.
const MAX_REPORTED_ERRORS: usize = 100;
const MAX_ERROR_BYTES: usize = 500;

/// The failing operations of one relay, by operation and queue. The queue is empty for a relay-wide operation.
#[derive(Debug, Default)]
pub struct DatabaseErrors(BTreeMap<(String, String), Failing>);

#[derive(Debug)]
struct Failing {
    error: String,
    first: Instant,
    last: Instant,
    is_reported: bool,
}

impl DatabaseErrors {
    /// Records a failure. Returns whether it adds an entry to the report.
    pub fn failed(&mut self, operation: &str, queue: &str, error: &StoreError) -> bool {
        let now = Instant::now();
        self.0.retain(|_, failing| now - failing.last < MAX_ERROR_AGE);
        let new = Failing { error: String::new(), first: now, last: now, is_reported: false };
        let failing = self.0.entry((operation.to_owned(), queue.to_owned())).or_insert(new);
        (failing.error, failing.last) = (storable(&error.to_string(), MAX_ERROR_BYTES).into_owned(), now);
        let is_transient = matches!(error, StoreError::Unavailable(_) | StoreError::Conflict(_));
        let is_new =
            !failing.is_reported && (!is_transient || now - failing.first >= TRANSIENT_ERROR_THRESHOLD);
        failing.is_reported |= is_new;
        is_new
    }

    /// Records a success. Returns whether it removes an entry from the report.
    pub fn succeeded(&mut self, operation: &str, queue: &str) -> bool {
        !self.0.is_empty()
            && self
                .0
                .remove(&(operation.to_owned(), queue.to_owned()))
                .is_some_and(|failing| failing.is_reported)
    }

    /// Returns the errors for the next heartbeat.
    #[must_use]
    pub fn report(&self) -> Vec<DatabaseErrorReport> {
        let current = self
            .0
            .iter()
            .filter(|(_, failing)| failing.is_reported && failing.last.elapsed() < MAX_ERROR_AGE);
        let report = |((operation, queue), failing): (&(String, String), &Failing)| {
            let mut report = DatabaseErrorReport::default();
            (report.operation, report.error) = (operation.clone(), failing.error.clone());
            report.queue = Some(queue.clone()).filter(|queue| !queue.is_empty());
            report.failing_for = failing.first.elapsed().as_secs();
            report
        };
        current.take(MAX_REPORTED_ERRORS).map(report).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transient_error_is_reported_only_while_it_persists() {
        let (mut errors, full) = (DatabaseErrors::default(), StoreError::Unavailable("disk full".into()));
        assert!(!errors.failed(CLAIMING, "a", &full) && errors.report().is_empty());
        tokio::time::advance(TRANSIENT_ERROR_THRESHOLD).await;
        assert!(errors.failed(CLAIMING, "a", &full) && !errors.failed(CLAIMING, "a", &full));
        assert!(!errors.succeeded(CLAIMING, "b") && errors.report()[0].error.contains("disk full"));
        assert!(errors.succeeded(CLAIMING, "a") && errors.report().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejection_is_reported_at_once_and_expires() {
        let mut errors = DatabaseErrors::default();
        assert!(errors.failed(SETTLING, "a", &StoreError::Failed("trigger".into())));
        assert_eq!(errors.report().len(), 1);
        tokio::time::advance(MAX_ERROR_AGE).await;
        assert!(errors.report().is_empty());
    }
}
