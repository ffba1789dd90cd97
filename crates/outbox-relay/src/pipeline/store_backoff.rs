//! Handles database errors in the relay's loops: computes the backoff, updates readiness and limits repeated
//! log messages.

use std::time::Duration;

use outbox_store::{ExponentialBackoff, StoreError};
use tokio::time::Instant;
use tracing::{debug, error, info, warn};

use crate::health::{Health, LOG_REPEAT_INTERVAL};

/// The backoff between retries of a failed database operation.
const RETRY_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_secs(5) };
const CONFLICT_DELAY: Duration = Duration::from_millis(10);

/// The minimum time between a loop's INFO messages about database conflicts. Occasional conflicts are normal.
const CONFLICT_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// If an operation keeps failing with database conflicts for this long, the relay reports that it is not
/// ready.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of consecutive database errors after which `outbox run --once` fails.
const MAX_DRAIN_FAILURES: u32 = 5;

/// How long `outbox run --once` retries lock conflicts before it fails.
const DRAIN_CONFLICT_TIMEOUT: Duration = Duration::from_secs(60);

/// Tracks the consecutive database errors of one loop.
#[derive(Debug, Default)]
pub(super) struct StoreBackoff {
    failures: u32,
    began: Option<Instant>,
    /// The failing operation and its queue.
    failing: Option<(String, String)>,
    /// The operation that the database is rejecting, and when the rejection was last logged.
    rejected: Option<(String, Instant)>,
    conflict_logged_at: Option<Instant>,
    /// When the current series of consecutive database conflicts began.
    conflicts_began: Option<Instant>,
}

impl StoreBackoff {
    /// Records an error and returns the delay before the next retry.
    pub(super) fn failed(
        &mut self,
        health: &Health,
        queue: &str,
        doing: &str,
        error: &StoreError,
    ) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.began.get_or_insert_with(Instant::now);
        self.failing.get_or_insert_with(|| (doing.to_owned(), queue.to_owned()));
        health.record_operation(doing, queue, Some(error));
        self.conflicts_began = matches!(error, StoreError::Conflict(_))
            .then(|| self.conflicts_began.unwrap_or_else(Instant::now));
        match error {
            StoreError::Conflict(_)
                if self.conflicts_began.is_some_and(|began| began.elapsed() >= CONFLICT_TIMEOUT) =>
            {
                self.record_rejection(health, queue, doing, error);
                // Keep the delay short, so that delivery resumes soon after the conflicting lock is released.
                return RETRY_BACKOFF.pause(1, rand::random());
            }
            StoreError::Conflict(_) => {
                self.log_conflict(queue, doing, error);
                return CONFLICT_DELAY.mul_f64(rand::random_range(0.5..1.0));
            }
            StoreError::Unavailable(_) if error.is_refused() => {
                if health.store_rejects_connection(error.to_string()) {
                    error!(queue, doing, %error, "database rejected the connection; retrying with backoff");
                } else {
                    debug!(queue, doing, %error, "database still rejects the connection");
                }
            }
            // A database outage affects all loops at once, so only the first loop to notice logs a warning.
            StoreError::Unavailable(_) => {
                if health.store_down(error.to_string()) {
                    warn!(queue, doing, %error, "database is unavailable; waiting for it");
                } else {
                    debug!(queue, doing, %error, "database still unavailable");
                }
            }
            StoreError::Unfit(_) | StoreError::Failed(_) => {
                self.record_rejection(health, queue, doing, error);
            }
        }
        RETRY_BACKOFF.pause(self.failures, rand::random())
    }

    fn record_rejection(&mut self, health: &Health, queue: &str, doing: &str, error: &StoreError) {
        let operation = format!("{doing} {queue}");
        health.store_rejects(&operation, error.to_string());
        let now = Instant::now();
        match self.rejected.take() {
            Some((operation, logged_at)) if now.duration_since(logged_at) < LOG_REPEAT_INTERVAL => {
                debug!(queue, doing, %error, "database still rejects the operation");
                self.rejected = Some((operation, logged_at));
            }
            _ => {
                if matches!(error, StoreError::Conflict(_)) {
                    warn!(queue, doing, tries = self.failures, %error, "database conflict persists; the relay is not ready and keeps retrying");
                } else {
                    error!(queue, doing, %error, "database rejected the operation; retrying with backoff");
                }
                self.rejected = Some((operation, now));
            }
        }
    }

    fn log_conflict(&mut self, queue: &str, doing: &str, error: &StoreError) {
        let (now, tries) = (Instant::now(), self.failures);
        if self.conflict_logged_at.is_some_and(|at| now.duration_since(at) < CONFLICT_LOG_INTERVAL) {
            debug!(queue, doing, tries, %error, "database conflict occurred again");
            return;
        }
        self.conflict_logged_at = Some(now);
        info!(queue, doing, tries, %error, "database conflict; retrying");
    }

    /// Resets the backoff and marks the database as available.
    pub(super) fn succeeded(&mut self, health: &Health) {
        self.failures = 0;
        self.began = None;
        self.conflicts_began = None;
        if let Some((operation, queue)) = self.failing.take() {
            health.record_operation(&operation, &queue, None);
        }
        if let Some((operation, _)) = self.rejected.take() {
            health.store_accepts(&operation);
        }
        if health.store_up() {
            info!("database available again");
        }
    }

    /// Returns whether `outbox run --once` should fail after this error. Lock conflicts are retried for
    /// longer than other errors because locks are temporary. For example, an index build may be locking the
    /// table.
    pub(super) fn should_abort_drain(&self, error: &StoreError) -> bool {
        match error {
            StoreError::Conflict(_) => {
                self.began.is_some_and(|began| began.elapsed() >= DRAIN_CONFLICT_TIMEOUT)
            }
            _ => self.failures >= MAX_DRAIN_FAILURES,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Once;

    use super::*;

    /// Also installs a global subscriber. If a thread without one reaches a log statement first, `tracing`
    /// can disable that statement for the test that captures logs too.
    fn health() -> Health {
        static SUBSCRIBER: Once = Once::new();
        SUBSCRIBER
            .call_once(|| drop(tracing::subscriber::set_global_default(tracing_subscriber::registry())));
        Health::default()
    }

    #[tokio::test(start_paused = true)]
    async fn conflict_logs_are_rate_limited() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let file = File::create(log.path()).unwrap();
        let subscriber = tracing_subscriber::fmt().json().with_writer(file).finish();
        let _guard = tracing::subscriber::set_default(subscriber);
        let (health, mut backoff) = (health(), StoreBackoff::default());
        let conflict = StoreError::Conflict("short claim".into());
        for _ in 0..100 {
            backoff.failed(&health, "orders", "claiming", &conflict);
        }
        tokio::time::advance(CONFLICT_LOG_INTERVAL).await;
        backoff.failed(&health, "orders", "claiming", &conflict);

        let lines = std::fs::read_to_string(log.path()).unwrap();
        let tries: Vec<u64> = lines
            .lines()
            .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["fields"].take())
            .inspect(|fields| assert_eq!(fields["queue"], "orders"))
            .map(|fields| fields["tries"].as_u64().unwrap())
            .collect();
        assert_eq!(tries, [1, 101]);
        assert_eq!(lines.lines().map(|line| line.contains("WARN")).collect::<Vec<_>>(), [false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_persistent_conflict_fails_readiness() {
        let (health, mut backoff) = (health(), StoreBackoff::default());
        let conflict = StoreError::Conflict("short claim".into());
        for _ in 0..2 {
            backoff.succeeded(&health);
            backoff.failed(&health, "orders", "claiming", &conflict);
            assert!(health.snapshot().is_ready());
            tokio::time::advance(CONFLICT_TIMEOUT).await;
            backoff.failed(&health, "orders", "claiming", &conflict);
            StoreBackoff::default().succeeded(&health);
            assert!(!health.snapshot().is_ready(), "another loop's success must not hide the conflict");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_operation_fails_readiness_until_it_succeeds() {
        let (health, mut claims, mut counts) = (health(), StoreBackoff::default(), StoreBackoff::default());
        claims.failed(&health, "orders", "claiming", &StoreError::Unfit("grant it".into()));
        counts.succeeded(&health);
        let store = health.snapshot().store;
        assert!(
            !store.up && store.detail == "grant it",
            "another loop's success must not hide the error: {store:?}"
        );
        claims.succeeded(&health);
        assert!(health.snapshot().store.up);
    }

    #[tokio::test(start_paused = true)]
    async fn a_drain_retries_lock_conflicts_longer_than_outages() {
        let (health, mut backoff) = (health(), StoreBackoff::default());
        let (conflict, gone) =
            (StoreError::Conflict("locked".into()), StoreError::Unavailable("gone".into()));
        for _ in 0..100 {
            backoff.failed(&health, "orders", "claiming", &conflict);
        }
        assert!(!backoff.should_abort_drain(&conflict) && backoff.should_abort_drain(&gone));
        tokio::time::advance(DRAIN_CONFLICT_TIMEOUT).await;
        assert!(backoff.should_abort_drain(&conflict));
        backoff.succeeded(&health);
        backoff.failed(&health, "orders", "claiming", &gone);
        assert!(!backoff.should_abort_drain(&gone) && !backoff.should_abort_drain(&conflict));
    }
}
