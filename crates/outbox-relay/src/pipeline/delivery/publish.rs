//! Sends a claim's messages to the sink, classifies failures and updates the destination circuit breakers.

use std::time::Duration;

use outbox_sinks::classify::{FailureClass, Finding};
use outbox_sinks::{Message, Progress, Report, Scope, SendResult};
use outbox_store::Claim;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use super::batch::{Delivery, Turn};
use super::decide::Outcome;
use super::prepare::{Prepared, Waiting, destination_of};
use super::split::{Rest, split_when_stuck};
use crate::pipeline::availability::bound_sink::Learned;
use crate::pipeline::availability::destination_breaker::{ASK_AGAIN, Access, Closures};
use crate::pipeline::state::{Queue, Shared};
use crate::settings::{Backoff, settle_margin};

/// The maximum extra time after the deadline for the sink to report its own timeouts.
const LONGEST_SLACK: Duration = Duration::from_secs(1);

/// The result of publishing a claim.
pub(super) struct Sent {
    /// One outcome for each event that has not been settled yet.
    pub(super) outcomes: Vec<Outcome>,
    /// The unsettled part of the claim, if the claim was split.
    pub(super) rest: Option<Claim>,
}

/// Sends the prepared messages and classifies the results. If the breaker permit is for a probe, only the
/// probe messages are sent.
pub(super) async fn publish(
    delivery: &Delivery,
    mut prepared: Prepared<'_>,
    turn: &mut Option<Turn>,
) -> Sent {
    let Delivery { shared, queue, claim, .. } = delivery;
    let is_try = turn.as_ref().is_some_and(|turn| turn.permit.is_probe());
    let progress = Progress::new(Instant::from_std(claim.sent_at) + queue.settings.publish_timeout);
    // Send nothing if shutdown has begun or the deadline has already passed.
    if prepared.messages.is_empty() || shared.stop.is_cancelled() || progress.is_over() {
        return Sent { outcomes: prepared.outcomes, rest: None };
    }
    let waiting = prepared.leave_out_closed(queue, progress.deadline());
    if is_try {
        prepared.keep_few(queue.settings.policy.ordering);
    }
    let Prepared { messages, positions, mut outcomes } = prepared;
    let (reports, rest) = match messages.is_empty() {
        true => (Vec::new(), None),
        false => {
            let answered = CancellationToken::new();
            let sent = async {
                let began = Instant::now();
                let reports = send(shared, queue, &messages, &progress).await;
                let took = began.elapsed();
                delivery.metrics.sent(took);
                queue.sink.sends.lock().add(took);
                answered.cancel();
                reports
            };
            let split = split_when_stuck(delivery, &messages, &positions, &progress, &answered, turn);
            tokio::join!(sent, split)
        }
    };
    let mut learned = queue.sink.learned.lock();
    for (position, outcome) in positions.into_iter().zip(learned.classify(queue, &messages, reports)) {
        outcomes[position] = outcome;
    }
    for Waiting { position, place, destination } in waiting {
        match learned.closures.access(place, &destination) {
            Access::Open => {}
            Access::Closed { after, error } => outcomes[position] = Outcome::Waits { after, error },
            // The probe was inconclusive.
            Access::Ask { error } => outcomes[position] = Outcome::Waits { after: ASK_AGAIN, error },
        }
    }
    let Some(Rest { claim, apart }) = rest else { return Sent { outcomes, rest: None } };
    let mut apart = apart.into_iter();
    outcomes.retain(|_| apart.next().unwrap_or(true));
    Sent { outcomes, rest: Some(claim) }
}

/// Calls the sink and returns one report per message. The sink should enforce the deadline itself. If it does
/// not, the call is cancelled shortly afterwards and unacknowledged messages count as timeouts.
async fn send(shared: &Shared, queue: &Queue, messages: &[Message<'_>], progress: &Progress) -> Vec<Report> {
    let sink = &queue.sink;
    let slack = (settle_margin(queue.settings.policy.lease) / 4).min(LONGEST_SLACK);
    let began = Instant::now();
    // Builds the reports for a cancelled call, using `seen` for every message that has no result yet.
    let all = |seen: SendResult| {
        let mut reports = vec![Report::new(seen, began); messages.len()];
        progress.so_far(messages).into_iter().for_each(|(index, report)| reports[index] = report);
        reports
    };
    let silence = || SendResult::Silent { error: "no response before the deadline".to_owned() };
    let mut delivering = sink.sink.deliver(messages, progress);
    let mut reports = loop {
        tokio::select! {
            biased;
            reports = &mut delivering => break reports,
            // On shutdown, wait for the sends in flight but start no new ones.
            () = shared.stop.cancelled(), if !progress.is_over() => progress.stop(),
            () = shared.cut.cancelled() => break all(SendResult::Unsent),
            () = sleep_until(progress.deadline() + slack) => break all(silence()),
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
        reports.resize(messages.len(), Report::new(silence(), began));
    }
    reports
}

impl Learned {
    /// Classifies the reports, and opens or closes destination breakers accordingly.
    fn classify(&mut self, queue: &Queue, messages: &[Message<'_>], reports: Vec<Report>) -> Vec<Outcome> {
        let places: Vec<Scope> = reports.iter().map(|report| report.place).collect();
        let findings = self.classifier.judge(messages, reports);
        let backoff = &queue.settings.retry;
        messages
            .iter()
            .zip(places)
            .zip(findings)
            .map(|((message, place), finding)| outcome(&mut self.closures, message, place, finding, backoff))
            .collect()
    }
}

fn outcome(
    closures: &mut Closures,
    message: &Message<'_>,
    place: Scope,
    finding: Finding,
    backoff: &Backoff,
) -> Outcome {
    if !closures.is_empty() {
        closures.answered(place, destination_of(message));
    }
    match finding {
        Finding::Accepted { receipt } => {
            if !closures.is_empty() && closures.open(place, destination_of(message)) {
                info!(destination = destination_of(message), "destination available again");
            }
            Outcome::Accepted { receipt }
        }
        Finding::Refused(mut blame) => {
            if blame.fault == FailureClass::Place {
                let wait = closures.close(place, destination_of(message), backoff, &blame.error);
                blame.retry_after = blame.retry_after.max(Some(wait));
            }
            Outcome::Refused(blame)
        }
        _ => Outcome::NotSent,
    }
}
