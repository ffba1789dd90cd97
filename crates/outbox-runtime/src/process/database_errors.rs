//! Records the database operations that are failing. The backoff, the decision to log, readiness and the errors that
//! heartbeats report to `outbox why` all follow from this record.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_store::{ExponentialBackoff, LogLimit, StoreError, storable};
use tokio::time::Instant;

use crate::status::DatabaseErrorReport;

/// The name that heartbeats store for a failing claim.
pub const CLAIMING: &str = "claiming";
/// The name that heartbeats store for a failing settle.
pub const SETTLING: &str = "settling";
/// The name that heartbeats store for a failing sweep. It has no queue if the WAL checkpoint fails.
pub const SWEEPING: &str = "sweeping";

/// The backoff between retries of a failed database call.
pub(crate) const RETRY_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_secs(5) };
const CONFLICT_DELAY: Duration = Duration::from_millis(10);

/// The minimum time between messages about an operation's conflicts. Occasional conflicts are normal.
const CONFLICT_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A transient error counts as persistent once it has recurred for this long.
const TRANSIENT_ERROR_THRESHOLD: Duration = Duration::from_secs(5);

/// An error is no longer reported if its operation has not been attempted again for this long.
const MAX_ERROR_AGE: Duration = Duration::from_secs(120);

/// Limits on the size of a heartbeat.
const MAX_REPORTED_ERRORS: usize = 100;
const MAX_ERROR_BYTES: usize = 500;

/// Returns whether the error can end by itself, as a lost connection or a conflict does.
#[must_use]
pub fn is_transient(error: &StoreError) -> bool {
    matches!(error, StoreError::Unavailable(_) | StoreError::Conflict(_))
}

/// An operation and its queue. The queue is empty for a process-wide operation.
type Key = (&'static str, String);

/// The database failures of a relay or a dispatcher.
#[derive(Debug, Default)]
pub struct DatabaseErrors {
    failing: BTreeMap<Key, Failing>,
    /// Whether the database is reachable, once that is known.
    connection: Option<Result<(), String>>,
    refusal_log: LogLimit,
    /// The limits that outlast a success, for errors that come and go.
    logs: BTreeMap<Key, LogLimit>,
}

/// The consecutive failures of one operation.
#[derive(Debug)]
pub(super) struct Failing {
    pub(super) error: String,
    pub(super) first: Instant,
    last: Instant,
    count: u32,
    /// When the current series of consecutive conflicts began.
    conflicts_began: Option<Instant>,
    pub(super) is_persistent: bool,
    /// The error that fails readiness until the operation succeeds.
    rejection: Option<String>,
    pub(super) log: LogLimit,
}

/// What a failure means for the loop that retries the operation.
pub enum Problem {
    Outage,
    /// The database rejects the connection, which an operator must fix.
    Refusal,
    Conflict,
    PersistentConflict,
    /// The database is reachable but rejects the operation.
    Rejection,
}

/// The result of [`DatabaseErrors::plan_retry`].
pub struct Retry {
    pub problem: Problem,
    pub is_log_due: bool,
    pub pause: Duration,
    /// The number of consecutive failures, and the time since the first.
    pub failures: u32,
    pub age: Duration,
}

impl Failing {
    pub(super) fn new() -> Self {
        Self {
            error: String::new(),
            first: Instant::now(),
            last: Instant::now(),
            count: 0,
            conflicts_began: None,
            is_persistent: false,
            rejection: None,
            log: LogLimit::default(),
        }
    }

    /// A sweep's error does not expire, because the sweep is always attempted again, however long its interval is.
    fn has_expired(&self, operation: &str) -> bool {
        operation != SWEEPING && self.last.elapsed() >= MAX_ERROR_AGE
    }

    /// Records a failure. Returns whether it makes the error persistent.
    pub(super) fn add(&mut self, error: &StoreError) -> bool {
        let now = Instant::now();
        (self.error, self.last, self.count) = (error.to_string(), now, self.count.saturating_add(1));
        self.conflicts_began =
            matches!(error, StoreError::Conflict(_)).then(|| self.conflicts_began.unwrap_or(now));
        let persists = !is_transient(error) || now - self.first >= TRANSIENT_ERROR_THRESHOLD;
        persists && !std::mem::replace(&mut self.is_persistent, true)
    }
}

impl DatabaseErrors {
    /// Records the result of an operation. Returns whether it adds an entry to the report or removes one.
    pub fn record(&mut self, operation: &'static str, queue: &str, error: Option<&StoreError>) -> bool {
        let key = || (operation, queue.to_owned());
        let Some(error) = error else {
            return !self.failing.is_empty()
                && self.failing.remove(&key()).is_some_and(|old| old.is_persistent);
        };
        let failing = self.failing.entry(key()).or_insert_with(Failing::new);
        if failing.has_expired(operation) {
            (failing.first, failing.is_persistent) = (Instant::now(), false);
        }
        let became_persistent = failing.add(error);
        // One failed sweep does no harm, because the next one catches up.
        failing.is_persistent &= operation != SWEEPING || failing.count > 1;
        became_persistent && failing.is_persistent
    }

    /// Decides how to retry and log a failure that was just recorded, and lets the failure count against readiness.
    pub fn plan_retry(&mut self, operation: &'static str, queue: &str, error: &StoreError) -> Retry {
        let failing = self.failing.entry((operation, queue.to_owned())).or_insert_with(Failing::new);
        let conflict_age = failing.conflicts_began.map_or(Duration::ZERO, |began| began.elapsed());
        let (failures, age) = (failing.count, failing.first.elapsed().max(conflict_age));
        let backoff = |failures| RETRY_BACKOFF.pause(failures, rand::random());
        let mut reject = || {
            failing.rejection = Some(error.to_string());
            failing.log.is_due()
        };
        let (problem, is_log_due, pause) = match error {
            StoreError::Unavailable(_) if error.is_refused() => {
                self.set_connection(Err(error.to_string()));
                (Problem::Refusal, self.refusal_log.is_due(), backoff(failures))
            }
            // An outage affects all loops at once, so only the first loop to notice logs it.
            StoreError::Unavailable(_) => {
                (Problem::Outage, self.set_connection(Err(error.to_string())), backoff(failures))
            }
            StoreError::Conflict(_) if conflict_age < TRANSIENT_ERROR_THRESHOLD => {
                let pause = CONFLICT_DELAY.mul_f64(rand::random_range(0.5..1.0));
                (Problem::Conflict, self.is_log_due(operation, queue, CONFLICT_LOG_INTERVAL), pause)
            }
            // Keep the delay short, so that delivery resumes soon after the conflicting lock is released.
            StoreError::Conflict(_) => (Problem::PersistentConflict, reject(), backoff(1)),
            StoreError::Unfit(_) | StoreError::Failed(_) => (Problem::Rejection, reject(), backoff(failures)),
        };
        Retry { problem, is_log_due, pause, failures, age }
    }

    /// Returns whether to log an operation's failure, which is at most once per `interval`.
    pub(crate) fn is_log_due(&mut self, operation: &'static str, queue: &str, interval: Duration) -> bool {
        self.logs.entry((operation, queue.to_owned())).or_default().is_due_every(interval)
    }

    /// Records whether the database is reachable. Returns whether this starts or ends an outage.
    pub fn set_connection(&mut self, connection: Result<(), String>) -> bool {
        let is_down = connection.is_err();
        is_down != matches!(self.connection.replace(connection), Some(Err(_)))
    }

    /// Returns whether the database is usable, once that is known. An outage takes precedence over a rejection.
    #[must_use]
    pub fn readiness(&self) -> Option<Result<(), String>> {
        match (&self.connection, self.failing.values().find_map(|failing| failing.rejection.as_ref())) {
            (Some(Err(error)), _) | (_, Some(error)) => Some(Err(error.clone())),
            (connection, None) => connection.clone(),
        }
    }

    /// Returns the errors for the next heartbeat.
    #[must_use]
    pub fn report(&self) -> Vec<DatabaseErrorReport> {
        let is_current = |((operation, _), failing): &(&Key, &Failing)| {
            failing.is_persistent && !failing.has_expired(operation)
        };
        let report = |((operation, queue), failing): (&Key, &Failing)| DatabaseErrorReport {
            operation: (*operation).to_owned(),
            queue: Some(queue.clone()).filter(|queue| !queue.is_empty()),
            error: storable(&failing.error, MAX_ERROR_BYTES).into_owned(),
            failing_for: failing.first.elapsed().as_secs(),
        };
        self.failing.iter().filter(is_current).take(MAX_REPORTED_ERRORS).map(report).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transient_error_is_reported_only_while_it_persists() {
        let (mut errors, full) = (DatabaseErrors::default(), StoreError::Unavailable("disk full".into()));
        assert!(!errors.record(CLAIMING, "a", Some(&full)) && errors.report().is_empty());
        tokio::time::advance(TRANSIENT_ERROR_THRESHOLD).await;
        assert!(errors.record(CLAIMING, "a", Some(&full)) && !errors.record(CLAIMING, "a", Some(&full)));
        assert!(!errors.record(CLAIMING, "b", None) && errors.report()[0].error.contains("disk full"));
        assert!(errors.record(CLAIMING, "a", None) && errors.report().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_sweep_is_reported_from_its_second_failure_until_it_succeeds() {
        let (mut errors, rejected) = (DatabaseErrors::default(), StoreError::Failed("foreign key".into()));
        assert!(!errors.record(SWEEPING, "a", Some(&rejected)) && errors.report().is_empty());
        tokio::time::advance(MAX_ERROR_AGE).await;
        assert!(errors.record(SWEEPING, "a", Some(&rejected)));
        tokio::time::advance(MAX_ERROR_AGE).await;
        assert_eq!(errors.report()[0].queue.as_deref(), Some("a"));
        assert!(errors.record(SWEEPING, "a", None) && errors.report().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejection_is_reported_at_once_and_expires() {
        let mut errors = DatabaseErrors::default();
        assert!(errors.record(SETTLING, "a", Some(&StoreError::Failed("trigger".into()))));
        assert_eq!(errors.report().len(), 1);
        tokio::time::advance(MAX_ERROR_AGE).await;
        assert!(errors.report().is_empty());
    }
}
