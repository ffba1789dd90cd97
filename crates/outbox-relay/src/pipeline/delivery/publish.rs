//! Sends a claim's messages to the sink, classifies failures and updates the destination circuit breakers.

use std::time::Duration;

use outbox_sinks::classify::{FailureClass, Finding};
use outbox_sinks::{Message, Progress, Report, Scope, SendResult};
use outbox_store::Claim;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use super::batch::{BatchPermits, Delivery};
use super::decide::Outcome;
use super::prepare::{Prepared, Waiting, destination_of};
use super::split::{Remainder, split_when_stalled};
use crate::pipeline::availability::bound_sink::FailureState;
use crate::pipeline::availability::destination_breaker::{
    Availability, DestinationBreakers, PROBE_WAIT_DELAY,
};
use crate::pipeline::state::{Queue, Shared};
use crate::settings::{Backoff, settle_margin};

/// The maximum time to keep waiting after the publish deadline, so that the sink can report its own timeouts.
const MAX_DEADLINE_SLACK: Duration = Duration::from_secs(1);

/// The result of publishing a claim.
pub(super) struct Sent {
    /// One outcome for each event that has not been settled yet.
    pub(super) outcomes: Vec<Outcome>,
    /// The part of the claim that still needs to be settled, if the acknowledged events were settled early.
    pub(super) remainder: Option<Claim>,
}

/// Sends the prepared messages and classifies the results. If the batch is probing an unavailable sink, at
/// most two messages are sent.
pub(super) async fn publish(
    delivery: &Delivery,
    mut prepared: Prepared<'_>,
    permits: &mut Option<BatchPermits>,
) -> Sent {
    let Delivery { shared, queue, claim, .. } = delivery;
    let is_probe = permits.as_ref().is_some_and(|permits| permits.permit.is_probe());
    let progress = Progress::new(Instant::from_std(claim.sent_at) + queue.settings.publish_timeout);
    // Send nothing if shutdown has begun or the deadline has already passed.
    if prepared.messages.is_empty() || shared.stop.is_cancelled() || progress.is_over() {
        return Sent { outcomes: prepared.outcomes, remainder: None };
    }
    let waiting = prepared.remove_unavailable(queue, progress.deadline());
    if is_probe {
        prepared.keep_probe(queue.settings.policy.ordering);
    }
    let Prepared { messages, positions, mut outcomes } = prepared;
    let (reports, remainder) = match messages.is_empty() {
        true => (Vec::new(), None),
        false => {
            let finished = CancellationToken::new();
            let sent = async {
                let began = Instant::now();
                let reports = send(shared, queue, &messages, &progress).await;
                let took = began.elapsed();
                delivery.metrics.sent(took);
                queue.sink.latency.lock().add(took);
                finished.cancel();
                reports
            };
            let split = split_when_stalled(delivery, &messages, &positions, &progress, &finished, permits);
            tokio::join!(sent, split)
        }
    };
    let mut failures = queue.sink.failures.lock();
    for (position, outcome) in positions.into_iter().zip(failures.classify(queue, &messages, reports)) {
        outcomes[position] = outcome;
    }
    for Waiting { position, scope, destination } in waiting {
        match failures.destinations.availability(scope, &destination) {
            Availability::Available => {}
            Availability::Unavailable { after, error } => {
                outcomes[position] = Outcome::DestinationUnavailable { after, error };
            }
            // The probe did not show whether the destination has recovered, so postpone the event briefly.
            Availability::ProbeDue { error } => {
                outcomes[position] = Outcome::DestinationUnavailable { after: PROBE_WAIT_DELAY, error };
            }
        }
    }
    let Some(Remainder { claim, in_remainder }) = remainder else {
        return Sent { outcomes, remainder: None };
    };
    let mut in_remainder = in_remainder.into_iter();
    outcomes.retain(|_| in_remainder.next().unwrap_or(true));
    Sent { outcomes, remainder: Some(claim) }
}

/// Calls the sink and returns one report per message. The sink should enforce the deadline itself. If it does
/// not, the call is cancelled shortly afterwards and unacknowledged messages count as timeouts.
async fn send(shared: &Shared, queue: &Queue, messages: &[Message<'_>], progress: &Progress) -> Vec<Report> {
    let sink = &queue.sink;
    let slack = (settle_margin(queue.settings.policy.lease) / 4).min(MAX_DEADLINE_SLACK);
    let began = Instant::now();
    // Builds the reports for a cancelled call, using `seen` for every message that has no result yet.
    let partial_reports = |seen: SendResult| {
        let mut reports = vec![Report::new(seen, began); messages.len()];
        progress.so_far(messages).into_iter().for_each(|(index, report)| reports[index] = report);
        reports
    };
    let timed_out = || SendResult::Silent { error: "no response before the deadline".to_owned() };
    let mut delivering = sink.sink.deliver(messages, progress);
    let mut reports = loop {
        tokio::select! {
            biased;
            reports = &mut delivering => break reports,
            // On shutdown, wait for the sends in flight but start no new ones.
            () = shared.stop.cancelled(), if !progress.is_over() => progress.stop(),
            () = shared.abort.cancelled() => break partial_reports(SendResult::Unsent),
            () = sleep_until(progress.deadline() + slack) => break partial_reports(timed_out()),
        }
    };
    if reports.len() != messages.len() {
        error!(
            sink = sink.name,
            kind = sink.sink.kind(),
            messages = messages.len(),
            answers = reports.len(),
            "sink returned the wrong number of results; treating missing results as timeouts"
        );
        reports.resize(messages.len(), Report::new(timed_out(), began));
    }
    reports
}

impl FailureState {
    /// Classifies each send result, and opens or closes the circuit breaker of its destination.
    fn classify(&mut self, queue: &Queue, messages: &[Message<'_>], reports: Vec<Report>) -> Vec<Outcome> {
        let scopes: Vec<Scope> = reports.iter().map(|report| report.place).collect();
        let findings = self.classifier.judge(messages, reports);
        let backoff = &queue.settings.retry;
        messages
            .iter()
            .zip(scopes)
            .zip(findings)
            .map(|((message, scope), finding)| {
                outcome(&mut self.destinations, message, scope, finding, backoff)
            })
            .collect()
    }
}

fn outcome(
    destinations: &mut DestinationBreakers,
    message: &Message<'_>,
    scope: Scope,
    finding: Finding,
    backoff: &Backoff,
) -> Outcome {
    if !destinations.is_empty() {
        destinations.end_probe(scope, destination_of(message));
    }
    match finding {
        Finding::Accepted { receipt } => {
            if !destinations.is_empty() && destinations.record_success(scope, destination_of(message)) {
                info!(destination = destination_of(message), "destination available again");
            }
            Outcome::Accepted { receipt }
        }
        Finding::Refused(mut failure) => {
            if failure.fault == FailureClass::Place {
                let wait =
                    destinations.record_failure(scope, destination_of(message), backoff, &failure.error);
                failure.retry_after = failure.retry_after.max(Some(wait));
            }
            Outcome::Refused(failure)
        }
        _ => Outcome::NotSent,
    }
}
