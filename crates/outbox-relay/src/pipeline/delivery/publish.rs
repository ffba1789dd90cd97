//! Sends a claim's messages to the sink, and settles finished events while other sends are still in flight.

use std::collections::HashMap;
use std::time::Duration;

use outbox_sinks::classify::FailureClass;
use outbox_sinks::{Message, Report, SendResult};
use outbox_tracing::Sends;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::batch::Delivery;
use super::decide::Outcome;
use super::prepare::Prepared;
use super::send::SinkCall;
use super::settle::Stored;

/// Finished events wait for others for this long, plus [`GROUP_DELAY_PER_EVENT`] for each unsettled event. A batch
/// that is acknowledged quickly is therefore settled in one transaction.
const MIN_GROUP_DELAY: Duration = Duration::from_millis(3);
const GROUP_DELAY_PER_EVENT: Duration = Duration::from_micros(100);

/// How long results wait if settling them would not free a key. Failures also wait this long if the results
/// of later sends help to classify them.
const MAX_GROUP_DELAY: Duration = Duration::from_millis(250);

/// Sends the prepared messages and records their outcomes. A probe of an unavailable sink sends at most two
/// messages. Returns `false` if the relay has lost the claim.
pub(super) async fn publish(delivery: &Delivery, batch: &mut Prepared<'_>, is_probe: bool) -> bool {
    let Delivery { shared, queue, claim, .. } = delivery;
    let call = SinkCall::new(&queue.settings, queue.sink.sink.send_mode(), Instant::from_std(claim.sent_at));
    // Another batch may have opened the circuit breaker while this one was being claimed.
    let may_send = !shared.stop.is_cancelled() && (is_probe || queue.sink.breaker.is_closed());
    let Some(call) = call.filter(|_| may_send) else { return true };
    let probed = batch.remove_unavailable(queue, call.progress.deadline());
    if is_probe {
        batch.keep_probe();
    }
    batch.find_targets(queue);
    if delivery.postpones_slow {
        batch.postpone_slow(delivery.reservation.admission());
    }
    let messages = std::mem::take(&mut batch.messages);
    let mut is_owned = true;
    if !messages.is_empty() {
        let mut run = Publishing { delivery, call: &call, messages: &messages, batch, accepted: 0, ended: 0 };
        run.update_reservation();
        let finished = CancellationToken::new();
        let send = async {
            let began = Instant::now();
            let reports = call.run(delivery, &messages).await;
            delivery.metrics.sent(began.elapsed());
            queue.sink.latency.lock().add(began.elapsed());
            if let Some(tracer) = &shared.tracer {
                let (sink_name, sink, progress) = (&*queue.sink.name, &*queue.sink.sink, &call.progress);
                tracer.record(&Sends { sink_name, sink, messages: &messages, reports: &reports, progress });
            }
            finished.cancel();
            reports
        };
        // The result of a probe decides the outcomes of the whole batch.
        let settle_early = async { is_probe || run.settle_early(&finished).await };
        let reports;
        (reports, is_owned) = tokio::join!(send, settle_early);
        run.record_latencies();
        let outcomes = run.classify(reports).await;
        for (&position, outcome) in batch.positions.iter().zip(outcomes) {
            batch.results.set(position, outcome);
        }
    }
    for (scope, destination) in probed {
        queue.sink.failures.lock().destinations.end_probe(scope, &destination);
    }
    is_owned
}

/// A batch whose sends are in flight.
struct Publishing<'p, 'a> {
    delivery: &'p Delivery,
    call: &'p SinkCall,
    messages: &'p [Message<'a>],
    batch: &'p mut Prepared<'a>,
    /// How many of the accepted and of the failed messages in the call's progress have been processed.
    accepted: usize,
    ended: usize,
}

impl Publishing<'_, '_> {
    /// Settles finished events in groups until `finished` is cancelled. Returns `false` if the claim is lost.
    async fn settle_early(&mut self, finished: &CancellationToken) -> bool {
        let progress = &self.call.progress;
        // Invalid and postponed events have their outcomes from the start.
        let mut waiting_since = (self.messages.len() < self.delivery.claim.events.len()).then(Instant::now);
        let mut seen = 0;
        loop {
            let unsettled = self.batch.results.unsettled().count();
            let wait = async {
                match waiting_since {
                    Some(_) if seen == 0 => {}
                    Some(since) => tokio::select! {
                        () = progress.more_results_than(seen) => {}
                        () = sleep_until(since + MAX_GROUP_DELAY) => {}
                    },
                    None => progress.more_results_than(seen).await,
                }
                sleep(MIN_GROUP_DELAY + GROUP_DELAY_PER_EVENT * unsettled as u32).await;
            };
            if finished.run_until_cancelled(wait).await.is_none() {
                return true;
            }
            seen = progress.results();
            let is_overdue = waiting_since.get_or_insert_with(Instant::now).elapsed() >= MAX_GROUP_DELAY;
            self.collect(is_overdue || self.delivery.queue.sink.sink.reports_causes()).await;
            let group = self.batch.results.finished();
            let has_unclassified = !progress.failures(self.ended).is_empty();
            if !group.frees_key && !is_overdue && seen > 0 {
                continue;
            }
            if !has_unclassified {
                waiting_since = None;
            }
            if group.positions.is_empty() || group.positions.len() == unsettled {
                continue;
            }
            match self.delivery.settle_part(&group.positions, &self.batch.results, unsettled).await {
                Stored::Yes => self.batch.results.mark_settled(&group.positions),
                // The final settle will try again, and report any error.
                Stored::Rejected => return true,
                Stored::ClaimLost => {
                    progress.stop();
                    return false;
                }
            }
            self.update_reservation();
            // Otherwise the next claim would find only keys in flight.
            if group.frees_key {
                self.delivery.reservation.announce_settled();
            }
        }
    }

    /// Records the outcomes of the sends that have ended.
    async fn collect(&mut self, with_failures: bool) {
        // Read the failures first, so that the accepted messages include all earlier ones of their keys.
        let failures = if with_failures { self.call.progress.failures(self.ended) } else { Vec::new() };
        self.record_latencies();
        let accepted = self.call.progress.so_far(self.messages);
        self.delivery.record_accepted(self.messages, &accepted);
        for (index, report) in &accepted {
            if let SendResult::Accepted { receipt } = &report.seen {
                self.batch
                    .results
                    .set(self.batch.positions[*index], Outcome::Accepted { receipt: receipt.clone() });
            }
        }
        if failures.is_empty() {
            return;
        }
        self.ended += failures.len();
        let index_of: HashMap<_, _> = self.messages.iter().map(|message| message.event.id).zip(0..).collect();
        let failures: Vec<(usize, Report)> =
            failures.into_iter().map(|(id, report)| (index_of[&id], report)).collect();
        let failed: Vec<usize> = failures.iter().map(|(index, _)| *index).collect();
        let mut reports = vec![Report::new(SendResult::Unsent, Instant::now()); self.messages.len()];
        accepted.into_iter().chain(failures).for_each(|(index, report)| reports[index] = report);
        let outcomes = self.classify(reports).await;
        for index in failed {
            // The verdict for an outage depends on the circuit breaker, which opens when the batch ends.
            if outcomes[index].failure_class() == Some(FailureClass::Sink) {
                self.call.progress.stop();
            } else {
                self.batch.results.stop_key(self.batch.positions[index], outcomes[index].clone());
            }
        }
    }

    /// Classifies the reports, except for failures that already have their outcomes.
    async fn classify(&self, mut reports: Vec<Report>) -> Vec<Outcome> {
        for (report, &position) in reports.iter_mut().zip(&self.batch.positions) {
            if !self.batch.results.is_open(position) && !report.seen.is_accepted() {
                report.seen = SendResult::Unsent;
            }
            self.call.excuse_own_delay(report);
        }
        self.delivery.classify(self.messages, reports).await
    }

    fn record_latencies(&mut self) {
        let latencies = self.call.progress.latencies(self.accepted);
        self.accepted += latencies.len();
        let target = |index: usize| self.batch.target(self.batch.positions[index]);
        let latencies = latencies.into_iter().map(|(index, latency)| (target(index), latency));
        self.delivery.reservation.record_latencies(latencies);
    }

    fn update_reservation(&self) {
        let events = &self.delivery.claim.events;
        let unsettled =
            self.batch.results.unsettled().map(|position| (&events[position], self.batch.target(position)));
        self.delivery.reservation.set_events(unsettled);
    }
}
