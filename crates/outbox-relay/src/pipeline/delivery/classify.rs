//! Classifies a batch's reports, and updates the destination circuit breakers.

use outbox_sinks::classify::{BatchFacts, Failure, FailureClass, Finding};
use outbox_sinks::{ErrorKind, Message, Report, Scope, SendError, SendResult};
use tokio::time::Instant;
use tracing::{debug, info};

use super::batch::Delivery;
use super::decide::Outcome;
use super::prepare::{Obstacle, destination_of};
use crate::pipeline::availability::destination_breaker::DestinationBreakers;

impl Delivery {
    /// Returns one outcome per message.
    pub(super) async fn classify(&self, messages: &[Message<'_>], reports: Vec<Report>) -> Vec<Outcome> {
        if self.queue.sink.sink.reports_causes() {
            return reports.into_iter().map(|report| self.reported_outcome(report.seen)).collect();
        }
        let facts = self.facts(messages, &reports).await;
        let sends: Vec<(Scope, Instant)> = reports.iter().map(|report| (report.place, report.sent)).collect();
        let failures = &mut *self.queue.sink.failures.lock();
        let findings = failures.classifier.classify(messages, reports, &facts);
        let outcome = |((message, (scope, sent)), finding): ((&Message<'_>, _), _)| match finding {
            Finding::Accepted { receipt } => {
                record_success(&mut failures.destinations, message, scope, sent);
                Outcome::Accepted { receipt }
            }
            Finding::Refused(mut failure) => {
                // A sink may recognize an invalid destination only once it has connected, as when AWS supplies its region.
                if failure.fault == FailureClass::Place
                    && let Err(Obstacle::Configuration(error)) = self.queue.destination(message.event)
                {
                    return self.misconfiguration.snooze(&error);
                }
                self.record_failure(&mut failures.destinations, message, scope, &mut failure, &facts);
                Outcome::Refused(failure)
            }
            _ => Outcome::NotSent,
        };
        messages.iter().zip(sends).zip(findings).map(outcome).collect()
    }

    /// Converts a result as [`outbox_sinks::internal::InternalSink::reports_causes`] describes.
    fn reported_outcome(&self, result: SendResult) -> Outcome {
        let SendError { about, error, retry_after, .. } = match result {
            SendResult::Accepted { receipt } => return Outcome::Accepted { receipt },
            SendResult::Refused(error) => error,
            SendResult::Silent { error } => SendError::new(ErrorKind::Unclear, error),
            _ => return Outcome::NotSent,
        };
        let class = match about {
            ErrorKind::Message => return Outcome::Invalid(error),
            ErrorKind::Place => return Outcome::InLine,
            ErrorKind::Sink => FailureClass::Sink,
            _ => FailureClass::Attempt,
        };
        let mut failure = Failure::new(class, error);
        (failure.kind, failure.retry_after) = (Some(about), retry_after);
        Outcome::Refused(failure)
    }

    /// Records messages that were accepted while the rest of their batch is still in flight.
    pub(super) fn record_accepted(&self, messages: &[Message<'_>], accepted: &[(usize, Report)]) {
        let failures = &mut *self.queue.sink.failures.lock();
        failures.classifier.record_accepted(messages, accepted);
        for (index, report) in accepted {
            record_success(&mut failures.destinations, &messages[*index], report.place, report.sent);
        }
    }

    /// Gathers the evidence that the reports lack. Earlier failures are read from the events' rows, because
    /// another process may have seen them.
    async fn facts(&self, messages: &[Message<'_>], reports: &[Report]) -> BatchFacts {
        let mut facts = BatchFacts::default();
        facts.has_many_destinations = self.queue.sink.has_many_destinations();
        let failed = messages.iter().zip(reports).filter(|(_, report)| report.seen.error().is_some());
        let ids: Vec<_> = failed.map(|(message, _)| message.event.id).collect();
        if !ids.is_empty() {
            match self.shared.abort.run_until_cancelled(self.shared.store.snooze_errors(&ids)).await {
                Some(Ok(errors)) => facts.snooze_errors = errors,
                Some(Err(error)) => debug!(queue = self.queue.name(), %error, "cannot read earlier errors"),
                None => {}
            }
        }
        facts
    }

    fn record_failure(
        &self,
        destinations: &mut DestinationBreakers,
        message: &Message<'_>,
        scope: Scope,
        failure: &mut Failure,
        facts: &BatchFacts,
    ) {
        let (destination, backoff) = (destination_of(message), &self.queue.settings.retry);
        let claimed_at = self.claim.claimed_at;
        match failure.fault {
            FailureClass::Place => {
                let wait = destinations.record_failure(
                    scope,
                    destination,
                    message.event.key(),
                    failure,
                    backoff,
                    claimed_at,
                );
                failure.retry_after = failure.retry_after.max(wait);
            }
            // Other destinations may still work, so a requested delay pauses only this one.
            FailureClass::Sink
                if facts.has_many_destinations && scope != Scope::Sink && failure.retry_after.is_some() =>
            {
                destinations.open(scope, destination, failure, backoff, claimed_at);
            }
            _ => {}
        }
    }
}

fn record_success(
    destinations: &mut DestinationBreakers,
    message: &Message<'_>,
    scope: Scope,
    sent: Instant,
) {
    let destination = destination_of(message);
    if destinations.record_success(scope, destination, sent) {
        info!(destination, "destination available again");
    }
}
