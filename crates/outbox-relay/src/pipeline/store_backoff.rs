//! Handles database errors in the relay's loops: computes the backoff, updates readiness and limits repeated
//! log messages.

use std::time::Duration;

use outbox_store::{ExponentialBackoff, StoreError};
use tokio::time::Instant;
use tracing::{debug, error, info, warn};

use crate::health::{Health, REMIND_EVERY};

/// The backoff between retries of a failed database operation.
const RETRY: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(100), longest: Duration::from_secs(5) };
const CONFLICT_PAUSE: Duration = Duration::from_millis(10);

/// Conflicts are normal, so each loop logs at most one per interval at the INFO level.
const CONFLICTS_SAID_EVERY: Duration = Duration::from_secs(10);

/// Conflicts that last this long without a success are no longer ordinary contention, and fail readiness.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of consecutive database errors after which `outbox run --once` fails.
const DRAIN_TRIES: u32 = 5;

/// How long `outbox run --once` retries lock conflicts before it fails.
const LONGEST_CONFLICT: Duration = Duration::from_secs(60);

/// Tracks the consecutive database errors of one loop.
#[derive(Debug, Default)]
pub(super) struct Outage {
    failures: u32,
    began: Option<Instant>,
    /// The operation that the database is rejecting, and when that was last logged.
    refused: Option<(String, Instant)>,
    conflict_said: Option<Instant>,
    /// The start of the current run of conflicts.
    conflicts_began: Option<Instant>,
}

impl Outage {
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
        self.conflicts_began = matches!(error, StoreError::Conflict(_))
            .then(|| self.conflicts_began.unwrap_or_else(Instant::now));
        match error {
            StoreError::Conflict(_)
                if self.conflicts_began.is_some_and(|began| began.elapsed() >= CONFLICT_TIMEOUT) =>
            {
                self.refuse(health, queue, doing, error);
                // No backoff: delivery should resume as soon as a lock is released.
                return RETRY.pause(1, rand::random());
            }
            StoreError::Conflict(_) => {
                self.say_conflict(queue, doing, error);
                return CONFLICT_PAUSE.mul_f64(rand::random_range(0.5..1.0));
            }
            StoreError::Unavailable(_) if error.is_refused() => {
                if health.store_locked(error.to_string()) {
                    error!(queue, doing, %error, "database rejected the connection; retrying with backoff");
                } else {
                    debug!(queue, doing, %error, "database still rejects the connection");
                }
            }
            // An outage affects all loops at once, so only the batch that opened the breaker logs a warning.
            StoreError::Unavailable(_) => {
                if health.store_down(error.to_string()) {
                    warn!(queue, doing, %error, "database unavailable; retrying with backoff");
                } else {
                    debug!(queue, doing, %error, "database still unavailable");
                }
            }
            StoreError::Unfit(_) | StoreError::Failed(_) => self.refuse(health, queue, doing, error),
        }
        RETRY.pause(self.failures, rand::random())
    }

    fn refuse(&mut self, health: &Health, queue: &str, doing: &str, error: &StoreError) {
        let what = format!("{doing} {queue}");
        health.store_refuses(&what, error.to_string());
        let now = Instant::now();
        match self.refused.take() {
            Some((what, said)) if now.duration_since(said) < REMIND_EVERY => {
                debug!(queue, doing, %error, "database still rejects the operation");
                self.refused = Some((what, said));
            }
            _ => {
                if matches!(error, StoreError::Conflict(_)) {
                    warn!(queue, doing, tries = self.failures, %error, "database conflict persists; the relay is not ready and keeps retrying");
                } else {
                    error!(queue, doing, %error, "database rejected the operation; retrying with backoff");
                }
                self.refused = Some((what, now));
            }
        }
    }

    fn say_conflict(&mut self, queue: &str, doing: &str, error: &StoreError) {
        let (now, tries) = (Instant::now(), self.failures);
        if self.conflict_said.is_some_and(|at| now.duration_since(at) < CONFLICTS_SAID_EVERY) {
            debug!(queue, doing, tries, %error, "database conflict occurred again");
            return;
        }
        self.conflict_said = Some(now);
        info!(queue, doing, tries, %error, "database conflict; retrying");
    }

    /// Resets the backoff and marks the database as available.
    pub(super) fn over(&mut self, health: &Health) {
        self.failures = 0;
        self.began = None;
        self.conflicts_began = None;
        if let Some((what, _)) = self.refused.take() {
            health.store_accepts(&what);
        }
        if health.store_up() {
            info!("database available again");
        }
    }

    /// Returns whether `outbox run --once` should fail after this error. Conflicts get more time, because a
    /// table lock, such as one for building an index, is eventually released.
    pub(super) fn is_hopeless(&self, error: &StoreError) -> bool {
        match error {
            StoreError::Conflict(_) => self.began.is_some_and(|began| began.elapsed() >= LONGEST_CONFLICT),
            _ => self.failures >= DRAIN_TRIES,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn conflicts_are_told_with_queue_and_tries_but_not_each() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let file = File::create(log.path()).unwrap();
        let subscriber = tracing_subscriber::fmt().json().with_writer(file).finish();
        let _guard = tracing::subscriber::set_default(subscriber);
        let (health, mut outage) = (Health::default(), Outage::default());
        let conflict = StoreError::Conflict("short claim".into());
        for _ in 0..100 {
            outage.failed(&health, "orders", "claiming", &conflict);
        }
        tokio::time::advance(CONFLICTS_SAID_EVERY).await;
        outage.failed(&health, "orders", "claiming", &conflict);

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
        let (health, mut outage) = (Health::default(), Outage::default());
        let conflict = StoreError::Conflict("short claim".into());
        for _ in 0..2 {
            outage.over(&health);
            outage.failed(&health, "orders", "claiming", &conflict);
            assert!(health.snapshot().is_ready());
            tokio::time::advance(CONFLICT_TIMEOUT).await;
            outage.failed(&health, "orders", "claiming", &conflict);
            Outage::default().over(&health);
            assert!(!health.snapshot().is_ready(), "another loop's success must not hide it");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_refused_makes_the_store_unready_until_it_is_accepted() {
        let (health, mut claims, mut counts) = (Health::default(), Outage::default(), Outage::default());
        claims.failed(&health, "orders", "claiming", &StoreError::Unfit("grant it".into()));
        counts.over(&health);
        let store = health.snapshot().store;
        assert!(
            !store.up && store.detail == "grant it",
            "another loop's success must not hide the error: {store:?}"
        );
        claims.over(&health);
        assert!(health.snapshot().store.up);
    }

    #[tokio::test(start_paused = true)]
    async fn a_drain_waits_longer_for_a_lock_than_for_a_database() {
        let (health, mut outage) = (Health::default(), Outage::default());
        let (conflict, gone) =
            (StoreError::Conflict("locked".into()), StoreError::Unavailable("gone".into()));
        for _ in 0..100 {
            outage.failed(&health, "orders", "claiming", &conflict);
        }
        assert!(!outage.is_hopeless(&conflict) && outage.is_hopeless(&gone));
        tokio::time::advance(LONGEST_CONFLICT).await;
        assert!(outage.is_hopeless(&conflict));
        outage.over(&health);
        outage.failed(&health, "orders", "claiming", &gone);
        assert!(!outage.is_hopeless(&gone) && !outage.is_hopeless(&conflict));
    }
}
