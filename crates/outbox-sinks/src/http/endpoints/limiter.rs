//! Decides whether a delivery is sent now, or joins its endpoint's line.
//!
//! All of its state is a hint. The rows are the only record of lines and pauses, so any relay can continue after another has died.

use std::time::Duration;

use outbox_store::routing::EndpointHealth;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use super::lanes::{Lanes, Request};
use super::lines::Lines;
use crate::SendResult;

/// A delivery that gets no connection in this time joins the line, so that it does not keep the queue from claiming others.
const MAX_CONNECTION_WAIT: Duration = Duration::from_millis(250);

pub(super) struct Limiter {
    state: Mutex<State>,
    freed: Notify,
    /// Signals that a line may be able to move, or that there are results to record.
    changed: watch::Sender<()>,
}

pub(super) struct State {
    pub(super) lanes: Lanes,
    pub(super) lines: Lines,
}

/// A connection. Dropping it frees the connection without a result.
pub(super) struct Slot<'l> {
    limiter: &'l Limiter,
    endpoint: &'l EndpointHealth,
    request: Request,
}

/// What a request's result means for its delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consequence {
    /// The result counts as it is.
    Counts,
    /// The failure uses an attempt, but its backoff ends when the endpoint is repaired.
    FailedProbe,
    /// The failure says nothing new, so the delivery joins the line without using an attempt.
    JoinsLine,
}

impl Limiter {
    pub(super) fn new(connections: usize) -> Self {
        let state = Mutex::new(State { lanes: Lanes::new(connections), lines: Lines::default() });
        Self { state, freed: Notify::new(), changed: watch::Sender::new(()) }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Waits briefly for a connection. Returns `None` if the delivery must join the line. `is_woken` means that it comes from there.
    pub(super) async fn slot<'l>(
        &'l self,
        endpoint: &'l EndpointHealth,
        seq: i64,
        is_woken: bool,
    ) -> Option<Slot<'l>> {
        let (deadline, mut waiter) = (Instant::now() + MAX_CONNECTION_WAIT, None);
        loop {
            let freed = self.freed.notified();
            {
                let State { lanes, lines } = &mut *self.state();
                let is_behind = !is_woken && lines.starts_before(&endpoint.id, seq);
                if is_behind || lanes.get(endpoint).is_closed() {
                    break;
                }
                if let Some(request) = lanes.start(endpoint) {
                    return Some(Slot { limiter: self, endpoint, request });
                }
                if waiter.is_none() {
                    lanes.get(endpoint).waiting += 1;
                    waiter = Some(Waiter { limiter: self, endpoint });
                }
            }
            if timeout_at(deadline, freed).await.is_err() {
                break;
            }
        }
        self.join_line(endpoint, seq);
        None
    }

    fn join_line(&self, endpoint: &EndpointHealth, seq: i64) {
        if self.state().lines.join(&endpoint.id, seq) {
            self.changed.send_replace(());
        }
    }
}

/// Counts a delivery as waiting for a connection, until it is dropped.
struct Waiter<'l> {
    limiter: &'l Limiter,
    endpoint: &'l EndpointHealth,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.limiter.state().lanes.get(self.endpoint).waiting -= 1;
    }
}

impl Slot<'_> {
    /// Applies the result of the request for the delivery `seq`. `max_pause` limits the pause after a failure.
    pub(super) fn finish(self, seq: i64, result: &SendResult, max_pause: Duration) -> Consequence {
        let retry_after = match result {
            SendResult::Refused(error) => error.retry_after.filter(|delay| !delay.is_zero()),
            _ => None,
        };
        let consequence = {
            let lanes = &mut self.limiter.state().lanes;
            let health = &lanes.get(self.endpoint).health;
            let (is_failing, was_paused) = (health.is_failing(), health.paused_until().is_some());
            match result.error() {
                None => {
                    lanes.succeed(self.endpoint, self.request);
                    Consequence::Counts
                }
                // The endpoint was repaired during the request, which may have gone to its old URL.
                Some(_) if self.request.is_probe && !is_failing => Consequence::JoinsLine,
                Some(error) => {
                    lanes.fail(self.endpoint, self.request, error, retry_after, max_pause);
                    match self.request.is_probe {
                        true => Consequence::FailedProbe,
                        false if was_paused && retry_after.is_some() => Consequence::JoinsLine,
                        false => Consequence::Counts,
                    }
                }
            }
        };
        if consequence == Consequence::JoinsLine {
            self.limiter.join_line(self.endpoint, seq);
        }
        consequence
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.limiter.state();
        state.lanes.end(self.endpoint, self.request);
        let has_work = !state.lines.is_empty() || state.lanes.has_unrecorded();
        drop(state);
        self.limiter.freed.notify_waiters();
        if has_work {
            self.limiter.changed.send_replace(());
        }
    }
}

#[cfg(test)]
#[path = "limiter_tests.rs"]
mod tests;
