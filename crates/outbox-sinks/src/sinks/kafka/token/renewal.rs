//! Keeps a sink's token current, and passes each new one to the sink's clients.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Source, Token};
use crate::shared::error::Unreachable;

/// The pause between two fetches doubles within these limits while fetches fail or brokers reject the tokens.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Callers wait through this many failed fetches. A command that caches its token can print it just as it
/// expires, which must not count as an outage.
const MAX_TOLERATED_FAILURES: u32 = 1;

type Callback = Arc<dyn Fn(&Token) + Send + Sync>;

/// The tokens of one sink. Renewal starts at the first use, and ends when this value is closed or dropped.
pub(in crate::sinks::kafka) struct Tokens {
    shared: Arc<Shared>,
    task: Mutex<JoinSet<()>>,
}

struct Shared {
    sink: String,
    source: Box<dyn Source>,
    state: watch::Sender<State>,
    renew_early: Notify,
}

#[derive(Default)]
struct State {
    /// The latest token. It stays in use after a failed fetch, until it expires.
    token: Option<Token>,
    /// When the last period without a valid token ended.
    valid_since: Option<Instant>,
    /// The error of the latest fetch, and the number of consecutive failures.
    error: Option<String>,
    failures: u32,
    callbacks: Vec<Callback>,
}

impl State {
    fn has_valid_token(&self) -> bool {
        self.token.as_ref().and_then(Token::remaining).is_some()
    }
}

impl Tokens {
    pub(in crate::sinks::kafka) fn new(sink: &str, source: Box<dyn Source>) -> Self {
        let state = watch::Sender::default();
        let shared = Shared { sink: sink.to_owned(), source, state, renew_early: Notify::new() };
        Self { shared: Arc::new(shared), task: Mutex::default() }
    }

    /// Returns whether there has been a valid token all the time from `since` until now.
    pub(in crate::sinks::kafka) fn is_valid_since(&self, since: Instant) -> bool {
        let state = self.shared.state.borrow();
        state.has_valid_token() && state.valid_since <= Some(since)
    }

    /// Waits for a valid token. A fetch continues after `deadline`, so that a slow source serves a later call.
    pub(in crate::sinks::kafka) async fn wait(&self, deadline: Instant) -> Result<(), Unreachable> {
        if self.shared.state.borrow().has_valid_token() {
            return Ok(());
        }
        self.request_token();
        let mut state = self.shared.state.subscribe();
        let is_decided = |state: &State| state.has_valid_token() || state.failures > MAX_TOLERATED_FAILURES;
        let _ = timeout_at(deadline, state.wait_for(is_decided)).await;
        let state = state.borrow();
        if state.has_valid_token() {
            return Ok(());
        }
        Err(Unreachable::authentication(state.error.clone().unwrap_or_else(|| {
            let option = self.shared.source.option();
            format!("{option} has not returned a token yet; check that the identity provider is reachable")
        })))
    }

    fn request_token(&self) {
        let mut task = self.task.lock();
        // The task has ended only if it panicked or its runtime has shut down.
        if task.is_empty() || task.try_join_next().is_some() {
            task.spawn(Arc::clone(&self.shared).renew());
        }
        // The task's timer does not notice a step of the wall clock.
        self.shared.renew_early.notify_waiters();
    }

    /// Calls `callback` with the current token and each later one, until the subscription is dropped.
    pub(in crate::sinks::kafka) fn subscribe(
        &self,
        callback: impl Fn(&Token) + Send + Sync + 'static,
    ) -> Subscription {
        let callback: Callback = Arc::new(callback);
        self.shared.state.send_modify(|state| {
            if let Some(token) = &state.token {
                callback(token);
            }
            state.callbacks.push(Arc::clone(&callback));
        });
        Subscription { shared: Arc::clone(&self.shared), callback }
    }

    /// Replaces a token that a broker has rejected, and returns the advice for the error.
    pub(in crate::sinks::kafka) fn rejected(&self) -> &'static str {
        self.shared.renew_early.notify_waiters();
        self.shared.source.login_hint()
    }

    /// Ends the renewal, and kills a command that is still running.
    pub(in crate::sinks::kafka) async fn close(&self) {
        let mut task = std::mem::take(&mut *self.task.lock());
        task.shutdown().await;
    }
}

impl Shared {
    async fn renew(self: Arc<Self>) {
        let mut backoff = MIN_BACKOFF;
        loop {
            let fetched = self.fetch().await;
            // Listen before the clients get the token, so that no rejection is missed.
            let early = self.renew_early.notified();
            let remaining = fetched.as_ref().ok().and_then(Token::remaining);
            self.record(fetched);
            let retry = async {
                sleep(backoff).await;
                if remaining.is_some() {
                    early.await;
                }
            };
            // Clients reauthenticate after 90% of a session, so renewing at half leaves time for failures. A
            // command that repeats a cached token runs at shrinking intervals, until it prints a new one.
            let interval = (remaining.unwrap_or_default() / 2).max(MIN_BACKOFF);
            backoff = tokio::select! {
                biased;
                () = sleep(interval), if remaining.is_some() => MIN_BACKOFF,
                () = retry => (backoff * 2).min(MAX_BACKOFF),
            };
        }
    }

    async fn fetch(&self) -> Result<Token, String> {
        let token = self.source.fetch().await?;
        if token.remaining().is_none() {
            return Err(format!(
                "{} returned a token that expired at {}; renew its credentials, and check this machine's clock",
                self.source.option(),
                humantime::format_rfc3339_seconds(token.expires_at.max(std::time::UNIX_EPOCH))
            ));
        }
        Ok(token)
    }

    fn record(&self, fetched: Result<Token, String>) {
        self.state.send_modify(|state| match fetched {
            Ok(token) => {
                if !state.has_valid_token() {
                    state.valid_since = Some(Instant::now());
                }
                for callback in &state.callbacks {
                    callback(&token);
                }
                (state.token, state.error, state.failures) = (Some(token), None, 0);
            }
            Err(error) => {
                // Without a valid token, the callers report the error.
                if state.failures == 0 && state.has_valid_token() {
                    tracing::warn!(sink = self.sink, %error, "cannot renew the Kafka token; retrying");
                }
                (state.error, state.failures) = (Some(error), state.failures.saturating_add(1));
            }
        });
    }
}

/// Keeps a client supplied with tokens. It holds the last reference to its callback, so that the renewal task
/// never drops a client, which would block.
pub(in crate::sinks::kafka) struct Subscription {
    shared: Arc<Shared>,
    callback: Callback,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.shared
            .state
            .send_modify(|state| state.callbacks.retain(|other| !Arc::ptr_eq(other, &self.callback)));
    }
}

#[cfg(test)]
#[path = "renewal_tests.rs"]
mod tests;
