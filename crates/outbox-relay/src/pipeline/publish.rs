//! Gives the messages of a claim to their sink, and finds out whose fault it is that some were not accepted.

use std::time::Duration;

use outbox_sinks::classify::{FailureClass, Finding};
use outbox_sinks::{Message, Progress, Report, Scope, SendResult};
use outbox_store::Claim;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use super::closures::{ASK_AGAIN, Access, Closures};
use super::decide::Outcome;
use super::deliver::{Delivery, Turn};
use super::prepare::{Prepared, Waiting, destination_of};
use super::split::{Rest, split_when_stuck};
use super::{Learned, Queue, Shared};
use crate::settings::{Backoff, settle_margin};

/// Longest time that a sink gets beyond its deadline to say so itself.
const LONGEST_SLACK: Duration = Duration::from_secs(1);

/// What became of a claim.
pub(super) struct Sent {
    /// One for each event of the claim, or of its rest.
    pub(super) outcomes: Vec<Outcome>,
    /// What of the claim is not settled yet, where a part of it is.
    pub(super) rest: Option<Claim>,
}

/// Sends what can be sent of a claim, and judges what came back. When the sink is down it is only to be asked, as the turn says.
pub(super) async fn publish(
    delivery: &Delivery,
    mut prepared: Prepared<'_>,
    turn: &mut Option<Turn>,
) -> Sent {
    let Delivery { shared, queue, claim, .. } = delivery;
    let is_try = turn.as_ref().is_some_and(|turn| turn.permit.is_probe());
    let progress = Progress::new(Instant::from_std(claim.sent_at) + queue.settings.publish_timeout);
    // A claim that came after the signal, or too late, goes back as it is.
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
    for (position, outcome) in positions.into_iter().zip(learned.judge(queue, &messages, reports)) {
        outcomes[position] = outcome;
    }
    for Waiting { position, place, destination } in waiting {
        match learned.closures.access(place, &destination) {
            Access::Open => {}
            Access::Closed { after, error } => outcomes[position] = Outcome::Waits { after, error },
            // Those who asked have learned nothing.
            Access::Ask { error } => outcomes[position] = Outcome::Waits { after: ASK_AGAIN, error },
        }
    }
    let Some(Rest { claim, apart }) = rest else { return Sent { outcomes, rest: None } };
    let mut apart = apart.into_iter();
    outcomes.retain(|_| apart.next().unwrap_or(true));
    Sent { outcomes, rest: Some(claim) }
}

/// The sink keeps its own deadline; one that does not is cut off soon after, and its silence is its fault.
async fn send(shared: &Shared, queue: &Queue, messages: &[Message<'_>], progress: &Progress) -> Vec<Report> {
    let sink = &queue.sink;
    let slack = (settle_margin(queue.settings.policy.lease) / 4).min(LONGEST_SLACK);
    let began = Instant::now();
    // What is known when nobody waits any longer.
    let all = |seen: SendResult| {
        let mut reports = vec![Report::new(seen, began); messages.len()];
        progress.so_far(messages).into_iter().for_each(|(index, report)| reports[index] = report);
        reports
    };
    let silence = || SendResult::Silent { error: "no answer before the deadline".to_owned() };
    let mut delivering = sink.sink.deliver(messages, progress);
    let mut reports = loop {
        tokio::select! {
            biased;
            reports = &mut delivering => break reports,
            // What is under way is waited for; nothing is sent after the signal.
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
            "the sink did not answer for each message; what is missing counts as silence"
        );
        reports.resize(messages.len(), Report::new(silence(), began));
    }
    reports
}

impl Learned {
    /// Whose fault it was, and which places are open or closed by that.
    fn judge(&mut self, queue: &Queue, messages: &[Message<'_>], reports: Vec<Report>) -> Vec<Outcome> {
        let places: Vec<Scope> = reports.iter().map(|report| report.place).collect();
        let findings = self.judge.judge(messages, reports);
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
                info!(destination = destination_of(message), "the destination takes events again");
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
