//! One claim from its rows to their verdicts: prepare, publish, decide, settle.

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

/// A claim and what it takes to deliver it.
pub(super) struct Delivery {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: Arc<Queue>,
    pub(super) metrics: Arc<QueueMetrics>,
    pub(super) claim: Claim,
    /// The relay ends when nothing that is due is left.
    pub(super) is_drain: bool,
}

/// What a batch has of what there is little of. Whoever waits only for silence gives it back.
pub(super) struct Turn {
    pub(super) permit: Permit,
    /// One of the queue's places in flight.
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
    /// The same for a part of its claim.
    pub(super) fn of(&self, claim: Claim) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            queue: Arc::clone(&self.queue),
            metrics: Arc::clone(&self.metrics),
            claim,
            is_drain: self.is_drain,
        }
    }

    /// Gives each row the verdict that follows from its outcome.
    pub(super) async fn conclude(&self, outcomes: Vec<Outcome>, turn: Option<Turn>) {
        self.count_answers(&outcomes);
        let was_try = turn.as_ref().is_some_and(|turn| turn.permit.is_probe());
        let place = turn.map(|Turn { permit, place }| {
            self.queue.report(&self.shared.health, permit, &sink_health(&outcomes));
            place
        });
        // A drain ends with the first failure, and the next one finds everything due.
        let next_try = self.queue.sink.breaker.next_try().filter(|_| !self.is_drain);
        let settings = &self.queue.settings;
        let circumstances =
            Circumstances { policy: &settings.policy, retry: &settings.retry, next_try, was_try };
        let verdicts = decide(&self.claim.events, &outcomes, &circumstances, rand::random);
        self.settle(&outcomes, verdicts).await;
        drop(place);
    }

    /// The database's clock, as far as it can be told from here.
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
