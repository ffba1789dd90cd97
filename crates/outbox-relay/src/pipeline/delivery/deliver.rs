//! Delivers one claimed batch by running the prepare, publish, decide and settle stages.

use std::sync::Arc;

use outbox_sinks::classify::FailureClass;
use outbox_store::Claim;
use tokio::sync::OwnedSemaphorePermit;

use super::breaker::Permit;
use super::decide::{Circumstances, Outcome, decide, sink_health};
use super::encode::unset_empty;
use super::prepare::prepare;
use super::publish::{Sent, publish};
use super::{Queue, Shared};
use crate::metrics::QueueMetrics;

/// A claimed batch and the state needed to deliver it.
pub(super) struct Delivery {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: Arc<Queue>,
    pub(super) metrics: Arc<QueueMetrics>,
    pub(super) claim: Claim,
    /// Whether the relay exits once no more events are due (`outbox run --once`).
    pub(super) is_drain: bool,
}

/// The breaker permit and in-flight slot held by a batch. They are released early if the batch is only
/// waiting for stalled sends.
pub(super) struct Turn {
    pub(super) permit: Permit,
    /// One of the slots that limit the queue's batches in flight.
    pub(super) place: Option<OwnedSemaphorePermit>,
}

/// Publishes a claim and settles each of its rows.
pub(super) async fn deliver(mut delivery: Delivery, turn: Turn) {
    delivery.claim.events.iter_mut().for_each(unset_empty);
    let mut turn = Some(turn);
    let prepared = prepare(&delivery.queue, &delivery.claim);
    let Sent { outcomes, rest } = publish(&delivery, prepared, &mut turn).await;
    if let Some(rest) = rest {
        delivery.claim = rest;
    }
    delivery.conclude(outcomes, turn).await;
}

impl Delivery {
    /// Creates a delivery for one part of a split claim.
    pub(super) fn of(&self, claim: Claim) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            queue: Arc::clone(&self.queue),
            metrics: Arc::clone(&self.metrics),
            claim,
            is_drain: self.is_drain,
        }
    }

    /// Reports the outcomes to the circuit breaker, applies the retry policy and settles the claim.
    pub(super) async fn conclude(&self, outcomes: Vec<Outcome>, turn: Option<Turn>) {
        self.count_answers(&outcomes);
        let was_try = turn.as_ref().is_some_and(|turn| turn.permit.is_probe());
        let place = turn.map(|Turn { permit, place }| {
            self.queue.report(&self.shared.health, permit, &sink_health(&outcomes));
            place
        });
        // With `--once`, an outage ends the run. Do not snooze, so that the next run can send these events.
        let next_try = self.queue.sink.breaker.next_try().filter(|_| !self.is_drain);
        let settings = &self.queue.settings;
        let circumstances =
            Circumstances { policy: &settings.policy, retry: &settings.retry, next_try, was_try };
        let verdicts = decide(&self.claim.events, &outcomes, &circumstances, rand::random);
        self.settle(&outcomes, verdicts).await;
        drop(place);
    }

    /// Estimates the current time on the database's clock.
    fn database_now(&self) -> time::OffsetDateTime {
        self.claim.claimed_at + self.claim.sent_at.elapsed()
    }

    fn count_answers(&self, outcomes: &[Outcome]) {
        let now = self.database_now();
        for (event, outcome) in self.claim.events.iter().zip(outcomes) {
            match outcome {
                Outcome::Accepted { .. } => self.metrics.acked(now - event.created_at),
                Outcome::Refused(blame) => self.metrics.publish_errors(blame.fault).increment(1),
                Outcome::Invalid(_) => self.metrics.publish_errors(FailureClass::Message).increment(1),
                Outcome::NotSent | Outcome::Waits { .. } => {}
            }
        }
    }
}
