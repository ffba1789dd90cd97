//! Checks connectivity to an unavailable sink, and reports circuit breaker changes to logs, metrics and
//! health checks.
//!
//! A connectivity check does not claim or send events. If it did, those events would stay PROCESSING for much
//! of the outage, and operators cannot change events in that state.

use std::time::Duration;

use outbox_store::stored_error::StoredError;
use tokio::time::{Instant, timeout_at};
use tracing::{debug, info, warn};

use super::bound_sink::BoundSink;
use super::breaker::{Change, Permit, SinkHealth};
use crate::health::{Health, SinkError};
use crate::metrics;
use crate::settings::ResolvedQueue;

/// Extra time after the deadline, so that the sink can return an error that is more specific than a timeout.
const DEADLINE_SLACK: Duration = Duration::from_millis(500);

impl BoundSink {
    /// Checks that the sink is reachable before a probe is sent. Returns the permit, or `None` if no probe
    /// follows.
    pub(crate) async fn check_connectivity(
        &self,
        queue: &ResolvedQueue,
        health: &Health,
        permit: Permit,
    ) -> Option<Permit> {
        if !permit.needs_connectivity_check() {
            return Some(permit);
        }
        // The connectivity check uses the same timeout as publishing a batch.
        let deadline = Instant::now() + queue.publish_timeout;
        let is_proxy_down = health
            .sink_error(&self.name)
            .is_some_and(|error| StoredError::parse(&error.message) == StoredError::ProxyIsDown);
        let (error, kind) = match timeout_at(deadline + DEADLINE_SLACK, self.sink.reach(deadline)).await {
            // A customer's response would prove no more, and other relays may leave no event for a probe.
            Ok(Ok(())) if is_proxy_down => {
                self.report(&queue.policy.name, health, permit, &SinkHealth::Up);
                return None;
            }
            Ok(Ok(())) => {
                permit.mark_reachable();
                return Some(permit);
            }
            Ok(Err(error)) => (error.error, Some(error.about)),
            Err(_) => ("cannot reach the sink: no response before the deadline".to_owned(), None),
        };
        self.report(&queue.policy.name, health, permit, &SinkHealth::Down { error, kind, retry_after: None });
        None
    }

    /// Reports the sink's availability to the circuit breaker, and updates the health status and metrics.
    pub(crate) fn report(&self, queue: &str, health: &Health, permit: Permit, result: &SinkHealth) {
        let sink = self.name.as_str();
        let is_probe = permit.is_probe();
        let change = permit.report(result, rand::random());
        match (change, result) {
            (Change::Opened, SinkHealth::Down { error, kind, .. }) => {
                warn!(sink, queue, error, "sink unavailable; circuit breaker open");
                health.sink_breaker(sink, Some(SinkError { message: error.clone(), kind: *kind }));
                metrics::sink_up(sink, false);
            }
            (Change::Closed, _) => {
                info!(sink, "circuit breaker closed");
                health.sink_breaker(sink, None);
                metrics::sink_up(sink, true);
            }
            // Update the health status only for a failed probe. A regular batch may report its failure late,
            // after the sink has already recovered.
            (_, SinkHealth::Down { error, kind, .. }) if is_probe => {
                health.sink_breaker(sink, Some(SinkError { message: error.clone(), kind: *kind }));
                debug!(sink, queue, error, "sink still unavailable");
            }
            _ => {}
        }
    }
}
