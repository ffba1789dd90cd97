//! Decides whether a delivery is sent now, or joins its endpoint's line.
//!
//! All of its state is a hint. The rows are the only record of lines and pauses, so any relay can continue after another has died.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use outbox_store::routing::EndpointHealth;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use super::connections::{Connections, MAX_REQUESTS_PER_ENDPOINT, Request, Traffic};
use super::event_types::EventType;
use super::health::Version;
use super::lines::Lines;
use crate::interface::SendResult;

/// A delivery that gets no connection in this time joins the line, so that it does not keep the queue from claiming others.
///
/// For a healthy endpoint, the time restarts whenever several tenants use all connections, because those others would get none
/// either. The tenants' shares leave connections free during the bursts of a few tenants, so those still join their lines.
const MAX_WAIT: Duration = Duration::from_millis(250);

/// The same limit for an endpoint that responds faster than [`MAX_WAIT`]. A queue claims up to a second of work, so a shorter limit
/// would send every backlog through the lines, which triples its writes.
const MAX_PROMPT_WAIT: Duration = Duration::from_secs(1);

/// Several deliveries of one key that are this old show a backlog. Younger ones were merely written together.
const KEY_BACKLOG_AGE: Duration = Duration::from_secs(2);

pub(super) struct Limiter {
    state: Mutex<State>,
    freed: Notify,
    /// While all connections are in use, the first waiting delivery holds this lock, and the others wait for it in turn.
    first_waiter: tokio::sync::Mutex<()>,
    /// Signals that a line may be able to move, or that there are results to record.
    changed: watch::Sender<()>,
}

pub(super) struct State {
    pub(super) connections: Connections,
    pub(super) lines: Lines,
}

/// A connection. Dropping it frees the connection without a result.
pub(super) struct Slot<'l> {
    limiter: &'l Limiter,
    endpoint: &'l EndpointHealth,
    delivery: Delivery,
    pub(super) request: Request,
}

/// A delivery that needs a connection.
#[derive(Clone, Copy)]
pub(super) struct Delivery {
    pub(super) seq: i64,
    pub(super) event_type: EventType,
    pub(super) turn: Turn,
    /// The time from the delivery's creation to its claim.
    pub(super) age: Duration,
}

enum Admission {
    Send(Request),
    Wait {
        until: Instant,
    },
    /// Several tenants use all connections, and the endpoint is healthy.
    WaitForSink,
    JoinLine,
}

/// Where a delivery stands in relation to its endpoint's line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// It comes from the line.
    Woken,
    /// Its key has several deliveries in the batch, which would all be requeued if it joined the line.
    InRun,
    /// Any other delivery.
    New,
}

impl Turn {
    /// Returns whether the delivery may wait for a connection although the line has older ones.
    fn may_pass_line(self, traffic: &Traffic) -> bool {
        // Without this share, a fast endpoint with steady traffic would never leave its line. The other half is for the line.
        let share = traffic.windows_ahead() / 2 * MAX_REQUESTS_PER_ENDPOINT;
        match self {
            Self::Woken => true,
            Self::InRun => traffic.waiting < share.max(MAX_REQUESTS_PER_ENDPOINT),
            Self::New => traffic.waiting < share,
        }
    }
}

/// What a request's result means for its delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consequence {
    /// The result counts as it is.
    Counts,
    /// The failure uses an attempt, but its backoff ends when the endpoint is repaired.
    FailedProbe,
    /// The endpoint was already paused, or was repaired during the request. The delivery joins the line without using an attempt.
    JoinsLine,
}

impl Limiter {
    pub(super) fn new(concurrency: usize) -> Self {
        let state = Mutex::new(State { connections: Connections::new(concurrency), lines: Lines::default() });
        Self {
            state,
            freed: Notify::new(),
            first_waiter: tokio::sync::Mutex::default(),
            changed: watch::Sender::new(()),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Waits briefly for a connection. Returns `None` if the delivery must join the line.
    pub(super) async fn slot<'l>(
        &'l self,
        endpoint: &'l EndpointHealth,
        delivery: Delivery,
    ) -> Option<Slot<'l>> {
        let began = Instant::now();
        let request = match self.admit(endpoint, delivery, began, true) {
            Admission::Send(request) => Some(request),
            Admission::Wait { until } => self.wait(endpoint, delivery, began, until).await,
            Admission::WaitForSink => self.wait(endpoint, delivery, began, began + MAX_WAIT).await,
            Admission::JoinLine => None,
        };
        if request.is_none() {
            self.join_line(endpoint, delivery);
        }
        request.map(|request| Slot { limiter: self, endpoint, delivery, request })
    }

    /// Decides about a delivery that has been waiting since `began`, or has just arrived.
    fn admit(
        &self,
        endpoint: &EndpointHealth,
        delivery: Delivery,
        began: Instant,
        is_arrival: bool,
    ) -> Admission {
        let State { connections, lines } = &mut *self.state();
        if is_arrival && delivery.turn != Turn::Woken {
            connections.shares.pace_lines(&endpoint.queue);
        }
        let (Delivery { seq, event_type, turn, age }, traffic) = (delivery, connections.get(endpoint));
        if turn == Turn::InRun && age >= KEY_BACKLOG_AGE {
            traffic.types.note_key_backlog(event_type);
        }
        let Traffic { types, health, .. } = &*traffic;
        let is_behind = is_arrival && lines.starts_before(&endpoint.id, seq) && !turn.may_pass_line(traffic);
        let must_yield = if types.is_failing(event_type) {
            // The retries of a frequent type would otherwise take every probe.
            let is_out_of_turn =
                health.needs_probe() && turn != Turn::Woken && lines.starts_before(&endpoint.id, i64::MAX);
            is_behind || is_out_of_turn || types.holds_back_failing(health)
        } else {
            is_behind && !types.has_only_failing_in_line()
        };
        if traffic.is_closed() || must_yield {
            return Admission::JoinLine;
        }
        let is_prompt = traffic.healthy_response_time().is_some_and(|time| time < MAX_WAIT);
        let is_healthy = !traffic.health.is_failing();
        let since = if is_healthy { began.max(connections.contended_at) } else { began };
        let until = since + if is_prompt { MAX_PROMPT_WAIT } else { MAX_WAIT };
        if is_arrival && !connections.shares.admit(&endpoint.queue, &endpoint.tenant, turn == Turn::Woken) {
            return Admission::JoinLine;
        }
        match connections.start(endpoint, event_type) {
            Some(request) => Admission::Send(request),
            None if is_healthy && connections.load().is_contended() => Admission::WaitForSink,
            None if Instant::now() < until => Admission::Wait { until },
            None => Admission::JoinLine,
        }
    }

    /// Waits for a connection. Only the first waiting delivery of each endpoint is notified of freed connections.
    async fn wait(
        &self,
        endpoint: &EndpointHealth,
        delivery: Delivery,
        began: Instant,
        mut deadline: Instant,
    ) -> Option<Request> {
        let waiter = Waiter::new(self, endpoint);
        let (mut become_first, mut first) = (pin!(waiter.first.lock()), None);
        loop {
            if first.is_none() {
                first = timeout_at(deadline, &mut become_first).await.ok();
            }
            let freed = self.freed.notified();
            match self.admit(endpoint, delivery, began, false) {
                Admission::Send(request) => return Some(request),
                Admission::WaitForSink if first.is_some() => self.wait_for_sink().await,
                Admission::WaitForSink => deadline = Instant::now() + MAX_WAIT,
                Admission::Wait { until } if first.is_some() => drop(timeout_at(until, freed).await),
                Admission::Wait { until } => deadline = until,
                Admission::JoinLine => return None,
            }
        }
    }

    /// Waits until any connection is free. Hundreds of deliveries can do so, so they take turns instead of all being notified.
    async fn wait_for_sink(&self) {
        let _first = self.first_waiter.lock().await;
        loop {
            let freed = self.freed.notified();
            if !self.state().connections.load().is_full() {
                return;
            }
            freed.await;
        }
    }

    fn join_line(&self, endpoint: &EndpointHealth, delivery: Delivery) {
        let State { connections, lines } = &mut *self.state();
        connections.get(endpoint).types.join(delivery.event_type, delivery.seq);
        if lines.join(&endpoint.id, delivery.seq) {
            self.announce_change();
        }
    }

    pub(super) fn announce_change(&self) {
        self.changed.send_replace(());
    }
}

/// Counts a delivery as waiting for a connection, until it is dropped.
struct Waiter<'l> {
    limiter: &'l Limiter,
    endpoint: &'l EndpointHealth,
    /// See [`Traffic::first_waiter`].
    first: Arc<tokio::sync::Mutex<()>>,
}

impl<'l> Waiter<'l> {
    fn new(limiter: &'l Limiter, endpoint: &'l EndpointHealth) -> Self {
        let connections = &mut limiter.state().connections;
        let traffic = connections.get(endpoint);
        traffic.waiting += 1;
        Self { limiter, endpoint, first: Arc::clone(&traffic.first_waiter) }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.limiter.state().connections.get(self.endpoint).waiting -= 1;
    }
}

impl Slot<'_> {
    /// Applies the result of a request to this `version` of the endpoint.
    pub(super) fn finish(self, result: &SendResult, version: Version) -> Consequence {
        let retry_after = match result {
            SendResult::Refused(error) => error.retry_after.filter(|delay| !delay.is_zero()),
            _ => None,
        };
        let consequence = {
            let connections = &mut self.limiter.state().connections;
            let traffic = connections.get(self.endpoint);
            let is_obsolete =
                traffic.version != version || self.request.is_probe && !traffic.health.is_failing();
            let was_paused = traffic.health.paused_until().is_some();
            match result.error() {
                None => {
                    connections.succeed(self.endpoint, self.request);
                    Consequence::Counts
                }
                Some(_) if is_obsolete => Consequence::JoinsLine,
                Some(error) => {
                    connections.fail(self.endpoint, self.request, error, retry_after);
                    match self.request.is_probe {
                        true => Consequence::FailedProbe,
                        false if was_paused && retry_after.is_some() => Consequence::JoinsLine,
                        false => Consequence::Counts,
                    }
                }
            }
        };
        if consequence == Consequence::JoinsLine {
            self.limiter.join_line(self.endpoint, self.delivery);
        }
        consequence
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.limiter.state();
        state.connections.end(self.endpoint, self.request);
        let has_work = !state.lines.is_empty() || state.connections.get(self.endpoint).health.is_unrecorded();
        drop(state);
        self.limiter.freed.notify_waiters();
        if has_work {
            self.limiter.announce_change();
        }
    }
}

#[cfg(test)]
#[path = "limiter_tests.rs"]
mod tests;
