//! Fetches short-lived passwords, and shares each one between the connections that are opened at about the
//! same time.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use outbox_store::{ExponentialBackoff, Refused, StoreError};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a password is reused. Cloud providers issue tokens that are valid for five minutes or longer.
const MAX_PASSWORD_AGE: Duration = Duration::from_secs(60);

/// The backoff between fetches that fail, or whose password the server rejects.
const FETCH_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_secs(1), longest: Duration::from_secs(10) };

/// A callback that returns the current password or an error message.
type Fetch = Box<dyn Fn() -> BoxFuture<'static, Result<String, String>> + Send + Sync>;

/// A source of passwords, which reuses each one for a while.
pub struct PasswordCache {
    fetch: Fetch,
    /// The longest time that one fetch can take.
    pub(crate) timeout: Duration,
    /// Locked during a fetch, so that other connections wait for its result.
    latest: Arc<Mutex<Option<Fetched>>>,
    fetches_since_login: AtomicU32,
}

struct Fetched {
    result: Result<String, Refused>,
    at: Instant,
}

impl fmt::Debug for PasswordCache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("PasswordCache").finish_non_exhaustive()
    }
}

impl PasswordCache {
    /// Takes the passwords from `fetch`, which must complete within `timeout`.
    pub fn new<F: Future<Output = Result<String, String>> + Send + 'static>(
        fetch: impl Fn() -> F + Send + Sync + 'static,
        timeout: Duration,
    ) -> Self {
        let fetch: Fetch = Box::new(move || Box::pin(fetch()));
        Self { fetch, timeout, latest: Arc::default(), fetches_since_login: AtomicU32::new(0) }
    }

    /// Returns the password for a new connection. `rejected` is a password that the server has just rejected.
    /// It is returned again if there is no other one yet.
    pub(crate) async fn get(&self, rejected: Option<&str>) -> Result<String, StoreError> {
        let mut latest = Arc::clone(&self.latest).lock_owned().await;
        if let Some(fetched) = latest.as_ref().filter(|fetched| self.is_current(fetched, rejected)) {
            return Ok(fetched.result.clone()?);
        }
        self.fetches_since_login.fetch_add(1, Ordering::Relaxed);
        let fetch = (self.fetch)();
        // Use a task, so that a slow fetch completes even if each caller has a shorter timeout.
        let task = tokio::spawn(async move {
            let result = fetch.await.map_err(Refused);
            *latest = Some(Fetched { result: result.clone(), at: Instant::now() });
            result
        });
        Ok(task.await.map_err(|error| StoreError::Unavailable(error.into()))??)
    }

    /// Resets the backoff.
    pub(crate) fn record_login(&self) {
        self.fetches_since_login.store(0, Ordering::Relaxed);
    }

    fn is_current(&self, fetched: &Fetched, rejected: Option<&str>) -> bool {
        let max_age = match (&fetched.result, self.fetches_since_login.load(Ordering::Relaxed)) {
            (Ok(password), _) if rejected != Some(password) => MAX_PASSWORD_AGE,
            (_, 0) => Duration::ZERO,
            (_, fetches) => FETCH_BACKOFF.pause(fetches, 1.0),
        };
        fetched.at.elapsed() < max_age
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{sleep, timeout};

    use super::*;

    const FETCH_TIME: Duration = Duration::from_secs(5);

    /// Returns a cache whose fetches are numbered from 1. `outcome` turns the number into the result.
    fn cache(outcome: fn(String) -> Result<String, String>) -> PasswordCache {
        let count = AtomicU32::new(1);
        let fetch = move || {
            let number = count.fetch_add(1, Ordering::Relaxed);
            async move {
                sleep(FETCH_TIME).await;
                outcome(number.to_string())
            }
        };
        PasswordCache::new(fetch, FETCH_TIME)
    }

    async fn assert_burst_gets(cache: &PasswordCache, rejected: Option<&str>, expected: &str) {
        for result in join_all((0..10).map(|_| cache.get(rejected))).await {
            assert_eq!(result.unwrap_or_else(|error| error.to_string()), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_password_is_shared_until_it_is_old_or_rejected() {
        let cache = cache(Ok);
        assert_burst_gets(&cache, None, "1").await;
        cache.record_login();
        assert_burst_gets(&cache, None, "1").await;
        assert_burst_gets(&cache, Some("1"), "2").await;
        sleep(MAX_PASSWORD_AGE).await;
        assert_burst_gets(&cache, None, "3").await;
    }

    #[tokio::test(start_paused = true)]
    async fn failures_and_repeated_rejections_back_off() {
        let (rejected, failing) = (cache(Ok), cache(Err));
        assert_burst_gets(&rejected, None, "1").await;
        assert_burst_gets(&rejected, Some("1"), "1").await;
        assert_burst_gets(&failing, None, "database unavailable: 1").await;
        assert_burst_gets(&rejected, Some("1"), "2").await;
        assert_burst_gets(&failing, None, "database unavailable: 2").await;
        sleep(FETCH_BACKOFF.first).await;
        assert_burst_gets(&failing, None, "database unavailable: 2").await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_fetch_outlives_an_impatient_caller() {
        let cache = cache(Ok);
        assert!(timeout(FETCH_TIME / 2, cache.get(None)).await.is_err());
        assert_burst_gets(&cache, None, "1").await;
    }
}
