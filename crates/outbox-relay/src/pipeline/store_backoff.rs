//! Records and logs the database errors of the relay's loops.

use std::time::Duration;

use outbox_runtime::process::database_errors::{Problem, Retry};
use outbox_store::StoreError;
use tracing::{debug, error, info, warn};

use crate::health::Health;

/// The number of consecutive database errors after which `outbox run --once` fails.
const MAX_DRAIN_FAILURES: u32 = 5;

/// How long `outbox run --once` retries lock conflicts before it fails.
const DRAIN_CONFLICT_TIMEOUT: Duration = Duration::from_secs(60);

/// Records and logs an error, and returns how to retry. `queue` is empty for a relay-wide operation.
pub(super) fn failed(health: &Health, doing: &'static str, queue: &str, error: &StoreError) -> Retry {
    health.record_operation(doing, queue, Some(error));
    let retry = health.with_database_errors(|errors| errors.plan_retry(doing, queue, error));
    let tries = retry.failures;
    match (&retry.problem, retry.is_log_due) {
        (Problem::Outage, true) => warn!(queue, doing, %error, "database is unavailable; waiting for it"),
        (Problem::Outage, false) => debug!(queue, doing, %error, "database still unavailable"),
        (Problem::Refusal, true) => {
            error!(queue, doing, %error, "database rejected the connection; retrying with backoff");
        }
        (Problem::Refusal, false) => debug!(queue, doing, %error, "database still rejects the connection"),
        (Problem::Conflict, true) => info!(queue, doing, tries, %error, "database conflict; retrying"),
        (Problem::Conflict, false) => debug!(queue, doing, tries, %error, "database conflict occurred again"),
        (Problem::PersistentConflict, true) => {
            warn!(queue, doing, tries, %error, "database conflict persists; the relay is not ready and keeps retrying");
        }
        (Problem::Rejection, true) => {
            error!(queue, doing, %error, "database rejected the operation; retrying with backoff");
        }
        (Problem::PersistentConflict | Problem::Rejection, false) => {
            debug!(queue, doing, %error, "database still rejects the operation");
        }
    }
    retry
}

/// Resets the operation's backoff and marks the database as available.
pub(super) fn succeeded(health: &Health, doing: &'static str, queue: &str) {
    health.record_operation(doing, queue, None);
    if health.with_database_errors(|errors| errors.set_connection(Ok(()))) {
        info!("database available again");
    }
}

/// Returns whether `outbox run --once` should fail instead of retrying. Lock conflicts are retried for longer than
/// other errors because locks are temporary. For example, an index build may be locking the table.
pub(super) fn should_abort_drain(retry: &Retry) -> bool {
    match retry.problem {
        Problem::Conflict | Problem::PersistentConflict => retry.age >= DRAIN_CONFLICT_TIMEOUT,
        Problem::Outage | Problem::Refusal | Problem::Rejection => retry.failures >= MAX_DRAIN_FAILURES,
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
        let health = health();
        let conflict = StoreError::Conflict("short claim".into());
        for _ in 0..100 {
            failed(&health, "claiming", "orders", &conflict);
        }
        tokio::time::advance(Duration::from_secs(10)).await;
        failed(&health, "claiming", "orders", &conflict);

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
        let health = health();
        let conflict = StoreError::Conflict("short claim".into());
        for _ in 0..2 {
            succeeded(&health, "claiming", "orders");
            failed(&health, "claiming", "orders", &conflict);
            assert!(health.snapshot().is_ready());
            tokio::time::advance(Duration::from_secs(5)).await;
            failed(&health, "claiming", "orders", &conflict);
            succeeded(&health, "counting rows", "");
            assert!(!health.snapshot().is_ready(), "another loop's success must not hide the conflict");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_operation_fails_readiness_until_it_succeeds() {
        let health = health();
        failed(&health, "claiming", "orders", &StoreError::Unfit("grant it".into()));
        succeeded(&health, "counting rows", "");
        let store = health.snapshot().store;
        assert!(
            !store.up && store.detail == "grant it",
            "another loop's success must not hide the error: {store:?}"
        );
        succeeded(&health, "claiming", "orders");
        assert!(health.snapshot().store.up);
    }

    #[tokio::test(start_paused = true)]
    async fn a_drain_retries_lock_conflicts_longer_than_outages() {
        let health = health();
        let (conflict, gone) =
            (StoreError::Conflict("locked".into()), StoreError::Unavailable("gone".into()));
        let aborts = |error| should_abort_drain(&failed(&health, "claiming", "orders", error));
        assert!((0..100).all(|_| !aborts(&conflict)));
        assert!(aborts(&gone));
        tokio::time::advance(DRAIN_CONFLICT_TIMEOUT).await;
        assert!(aborts(&conflict));
        succeeded(&health, "claiming", "orders");
        assert!(!aborts(&gone) && !aborts(&conflict));
    }
}
