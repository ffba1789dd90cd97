//! Tracks the relay's liveness and readiness for `/livez` and `/readyz`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use outbox_runtime::process::database_errors::DatabaseErrors;
use outbox_runtime::status::rejected_tokens::RejectedTokens;
use outbox_sinks::ErrorKind;
use outbox_store::StoreError;
use serde::Serialize;
use time::OffsetDateTime;
use tokio::sync::Notify;

/// The health of a relay's loops, database and sinks. Read it with [`Health::snapshot`].
#[derive(Debug, Default)]
pub struct Health {
    state: Mutex<State>,
    /// Notified when a sink's availability or the list of failing database operations changes.
    changed: Notify,
    pub(crate) rejected_tokens: Arc<RejectedTokens>,
}

#[derive(Debug, Default)]
struct State {
    loops: BTreeMap<String, LoopProgress>,
    database_errors: DatabaseErrors,
    sinks: BTreeMap<String, SinkState>,
    /// Whether the worker API's token file is usable, if there is one.
    worker_api: Option<ComponentHealth>,
}

#[derive(Debug)]
struct LoopProgress {
    last: Instant,
    allowance: Duration,
}

#[derive(Debug, Default)]
struct SinkState {
    /// The sink's latest error, or `None` if its circuit breaker is closed.
    breaker_error: Option<SinkError>,
    /// The result of the latest health check.
    checked: Option<Result<String, SinkError>>,
    /// When the sink's availability last changed.
    since: Option<OffsetDateTime>,
    /// The start and end of the last outage, as Unix timestamps.
    last_outage: Option<(i64, i64)>,
}

/// The reason that a sink is unavailable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SinkError {
    pub(crate) message: String,
    /// The kind of error, or `None` if the sink gave no definite response.
    pub(crate) kind: Option<ErrorKind>,
}

/// The relay's health at one point in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::exhaustive_structs, reason = "applications write or match it in full")]
pub struct Snapshot {
    /// The liveness of each background loop, by name.
    pub loops: BTreeMap<String, LoopHealth>,
    /// The database.
    pub store: ComponentHealth,
    /// The sinks, by name.
    pub sinks: BTreeMap<String, ComponentHealth>,
}

/// The liveness of one background loop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::exhaustive_structs, reason = "applications write or match it in full")]
pub struct LoopHealth {
    /// Whether the loop has made progress within the last `allowance_seconds`.
    pub alive: bool,
    /// The time since the loop last made progress.
    pub idle_seconds: u64,
    /// How long the loop may go without progress before it counts as stalled.
    pub allowance_seconds: u64,
}

/// The availability of the database or a sink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::exhaustive_structs, reason = "applications write or match it in full")]
pub struct ComponentHealth {
    /// Whether the last operation or health check succeeded.
    pub up: bool,
    /// A status description or error message.
    pub detail: String,
}

impl Snapshot {
    /// Returns whether all loops are making progress. This determines the status of `/livez`.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.loops.values().all(|one| one.alive)
    }

    /// Returns whether the database and all sinks are available, which `/readyz` requires.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.store.up && self.sinks.values().all(|sink| sink.up)
    }
}

impl Health {
    /// Returns the current health of all components.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let state = self.lock();
        let loops = state.loops.iter().map(|(name, progress)| (name.clone(), progress.health())).collect();
        let sinks = state.sinks.iter().map(|(name, sink)| (name.clone(), sink.health())).collect();
        let store = state
            .database_errors
            .readiness()
            .map_or_else(ComponentHealth::unknown, |ready| ComponentHealth::of(ready.err()));
        Snapshot { loops, store, sinks }
    }

    /// Records that a loop has made progress. The loop must call this again within `allowance`.
    pub(crate) fn record_progress(&self, name: &str, allowance: Duration) {
        let progress = LoopProgress { last: Instant::now(), allowance };
        let mut state = self.lock();
        match state.loops.get_mut(name) {
            Some(old) => *old = progress,
            None => {
                state.loops.insert(name.to_owned(), progress);
            }
        }
    }

    /// Stops tracking a loop that has exited normally.
    pub(crate) fn remove_loop(&self, name: &str) {
        self.lock().loops.remove(name);
    }

    /// Records the result of a database operation for the heartbeat. `queue` is empty for a relay-wide one.
    pub(crate) fn record_operation(&self, operation: &'static str, queue: &str, error: Option<&StoreError>) {
        if self.lock().database_errors.record(operation, queue, error) {
            self.changed.notify_one();
        }
    }

    pub(crate) fn with_database_errors<T>(&self, access: impl FnOnce(&mut DatabaseErrors) -> T) -> T {
        access(&mut self.lock().database_errors)
    }

    pub(crate) fn set_worker_api(&self, error: Option<String>) {
        self.lock().worker_api = Some(ComponentHealth::of(error));
    }

    pub(crate) fn worker_api(&self) -> Option<ComponentHealth> {
        self.lock().worker_api.clone()
    }

    pub(crate) fn sink_breaker(&self, name: &str, breaker_error: Option<SinkError>) {
        self.update_sink(name, |sink| {
            // The circuit breaker has just closed, so the sink is responding. Clear any failed health check.
            if sink.breaker_error.is_some() && breaker_error.is_none() {
                sink.checked = Some(Ok("available".to_owned()));
            }
            sink.breaker_error = breaker_error;
        });
    }

    pub(crate) fn sink_checked(&self, name: &str, checked: Result<String, SinkError>) {
        self.update_sink(name, |sink| sink.checked = Some(checked));
    }

    fn update_sink(&self, name: &str, change: impl FnOnce(&mut SinkState)) {
        let mut state = self.lock();
        let sink = state.sinks.entry(name.to_owned()).or_default();
        let was_up = sink.since.map(|_| sink.health().up);
        change(sink);
        let is_up = sink.health().up;
        // Record only actual changes. The availability is unknown until the first check or failure.
        if sink.breaker_error.is_none() && sink.checked.is_none() || was_up == Some(is_up) {
            return;
        }
        let now = OffsetDateTime::now_utc();
        if let (Some(false), Some(since)) = (was_up, sink.since) {
            sink.last_outage = Some((since.unix_timestamp(), now.unix_timestamp()));
        }
        sink.since = Some(now);
        drop(state);
        self.changed.notify_one();
    }

    /// Returns when the sink's availability last changed, and the Unix timestamps of its last outage.
    pub(crate) fn sink_times(&self, name: &str) -> (Option<OffsetDateTime>, Option<(i64, i64)>) {
        let state = self.lock();
        state.sinks.get(name).map_or((None, None), |sink| (sink.since, sink.last_outage))
    }

    /// Returns the sink's latest error, or `None` if the sink is available or has not been checked yet.
    pub(crate) fn sink_error(&self, name: &str) -> Option<SinkError> {
        let state = self.lock();
        let sink = state.sinks.get(name)?;
        sink.breaker_error.clone().or_else(|| sink.checked.clone()?.err())
    }

    /// Waits until a sink's availability or the list of failing operations has changed since the previous call.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LoopProgress {
    fn health(&self) -> LoopHealth {
        let idle = self.last.elapsed();
        LoopHealth {
            alive: idle <= self.allowance,
            idle_seconds: idle.as_secs(),
            allowance_seconds: self.allowance.as_secs(),
        }
    }
}

impl SinkState {
    fn health(&self) -> ComponentHealth {
        match (&self.breaker_error, &self.checked) {
            (Some(error), _) | (None, Some(Err(error))) => ComponentHealth::down(&error.message),
            (None, Some(Ok(summary))) => ComponentHealth::up(summary),
            (None, None) => ComponentHealth::unknown(),
        }
    }
}

impl ComponentHealth {
    pub(crate) fn up(detail: impl Into<String>) -> Self {
        Self { up: true, detail: detail.into() }
    }

    pub(crate) fn down(error: impl Into<String>) -> Self {
        Self { up: false, detail: error.into() }
    }

    fn of(error: Option<String>) -> Self {
        error.map_or_else(|| Self::up("available"), Self::down)
    }

    fn unknown() -> Self {
        Self::down("not checked yet")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_breaker_error_takes_precedence_over_the_health_check() {
        let error = |kind| SinkError { message: format!("{kind:?}"), kind: Some(kind) };
        let health = Health::default();
        health.sink_breaker("a", None);
        assert_eq!(health.sink_error("a"), None, "the sink has not been checked yet");
        health.sink_checked("a", Err(error(ErrorKind::Authentication)));
        assert_eq!(health.sink_error("a"), Some(error(ErrorKind::Authentication)));
        health.sink_breaker("a", Some(error(ErrorKind::Load)));
        assert_eq!(health.sink_error("a"), Some(error(ErrorKind::Load)));
        health.sink_breaker("a", None);
        assert_eq!(health.sink_error("a"), None, "closing the breaker clears the failed check");
    }
}
