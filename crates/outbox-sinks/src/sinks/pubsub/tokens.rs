//! Supplies access tokens, and replaces credentials that have stopped working.
//!
//! Google's library renews a token in a task. That task has no timeout, ends after a permanent error, and does
//! not learn that a token was revoked. Only new credentials recover from these.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use google_cloud_auth::credentials::{CacheableResource, Credentials};
use parking_lot::Mutex;
use reqwest::header::HeaderMap;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use super::credentials::{Source, fetch_failure};

/// Limits the rate of requests to the token server.
const MIN_RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// A fetch may take this many times as long as its callers wait, so that a slow token server is still usable.
const FETCH_TIMEOUT_FACTOR: u32 = 3;

pub(super) struct Tokens {
    source: Source,
    timeout: Duration,
    current: Mutex<Option<Arc<Session>>>,
    /// When the wait for a token began. All callers share it, so that a hanging fetch is reported even to those
    /// that the relay would cancel before `timeout`.
    waiting_since: Mutex<Option<Instant>>,
}

/// One set of credentials. A request keeps its session, so that a late failure does not discard a newer one.
pub(super) struct Session {
    credentials: Shared<BoxFuture<'static, Result<Credentials, String>>>,
    created: Instant,
    is_discarded: AtomicBool,
}

impl Tokens {
    pub(super) fn new(source: Source, timeout: Duration) -> Self {
        Self { source, timeout, current: Mutex::default(), waiting_since: Mutex::default() }
    }

    /// Returns the headers that authenticate a request, and the session to discard if Pub/Sub rejects them.
    pub(super) async fn headers(&self) -> Result<(HeaderMap, Arc<Session>), String> {
        let session = self.session();
        let since = *self.waiting_since.lock().get_or_insert_with(Instant::now);
        // A token that has arrived is returned even after the deadline.
        let Ok(result) = timeout_at(since + self.timeout, session.headers()).await else {
            if session.created.elapsed() >= self.timeout * FETCH_TIMEOUT_FACTOR {
                session.discard();
            }
            return Err(self
                .source
                .describe_failure(&format!("no token arrived within {:.1?}", self.timeout)));
        };
        *self.waiting_since.lock() = None;
        let headers = result.map_err(|cause| {
            session.discard();
            self.source.describe_failure(&cause)
        })?;
        Ok((headers, session))
    }

    fn session(&self) -> Arc<Session> {
        let mut current = self.current.lock();
        current.take_if(|session| {
            session.is_discarded.load(Ordering::Relaxed) && session.created.elapsed() >= MIN_RELOAD_INTERVAL
        });
        Arc::clone(current.get_or_insert_with(|| Arc::new(Session::start(self.source.clone()))))
    }
}

impl Session {
    fn start(source: Source) -> Self {
        let loading = spawn_blocking(|| source.load());
        let credentials = async { loading.await.map_err(|error| error.to_string())? };
        Self {
            credentials: credentials.boxed().shared(),
            created: Instant::now(),
            is_discarded: false.into(),
        }
    }

    pub(super) fn discard(&self) {
        self.is_discarded.store(true, Ordering::Relaxed);
    }

    async fn headers(&self) -> Result<HeaderMap, String> {
        match self.credentials.clone().await?.headers(Default::default()).await {
            Ok(CacheableResource::New { data, .. }) => Ok(data),
            Ok(CacheableResource::NotModified) => Err("the credentials returned no token".to_owned()),
            Err(error) => Err(fetch_failure(&error)),
        }
    }
}
