//! Gives each row of a claim its verdict in the database, as long as the lease lasts, and tells what came of it.

use std::time::Duration;

use outbox_sinks::classify::FailureClass;
use outbox_store::{Event, ExponentialBackoff, Settled, StoreError, Verdict};
use tokio::time::{Instant, sleep};
use tracing::{debug, error, info, warn};

use super::decide::Outcome;
use super::deliver::Delivery;
use crate::health::REMIND_EVERY;

/// Pauses between two tries to settle.
const RETRY: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(20), longest: Duration::from_secs(2) };

/// When an event is tried again that the database refuses to mark FAILED.
const AFTER_REFUSAL: Duration = Duration::from_secs(600);

/// The database refuses a verdict, as a trigger of the application may refuse status FAILED. So that the others of the batch
/// are not sent again for it, what was to be FAILED is tried again later. `None` without such a verdict.
fn postponed(verdicts: &[Verdict], refusal: &StoreError) -> Option<Vec<Verdict>> {
    let postpone = |verdict: &Verdict| match verdict {
        Verdict::Failed { error } => Verdict::Retry {
            after: AFTER_REFUSAL,
            error: format!("{error}; the event cannot be marked FAILED: {refusal}"),
        },
        other => other.clone(),
    };
    let failed = verdicts.iter().any(|verdict| matches!(verdict, Verdict::Failed { .. }));
    failed.then(|| verdicts.iter().map(postpone).collect())
}

impl Delivery {
    /// Settles, and tells what came of it.
    pub(super) async fn settle(&self, outcomes: &[Outcome], mut verdicts: Vec<Verdict>) {
        let mut settled = self.settle_in_lease(&verdicts).await;
        if let Err(error) = &settled
            && let Some(postponed) = postponed(&verdicts, error)
        {
            verdicts = postponed;
            settled = self.settle_in_lease(&verdicts).await;
        }
        match settled {
            Ok(true) => self.record(outcomes, &verdicts),
            Ok(false) => {}
            Err(error) => {
                let queue = self.queue.name();
                error!(queue, rows = verdicts.len(), %error, "outcome of a batch not stored; its events come again after the lease");
            }
        }
    }

    /// Settles, again and again while the lease lasts: a settle is fenced, so a second one is safe. True when every
    /// row has its verdict, an error when the database refuses them.
    async fn settle_in_lease(&self, verdicts: &[Verdict]) -> Result<bool, StoreError> {
        let policy = &self.queue.settings.policy;
        let lease_ends = Instant::from_std(self.claim.sent_at) + policy.lease;
        let (mut tries, mut unanswered) = (0, false);
        loop {
            let began = Instant::now();
            let error = match self.shared.store.settle(policy, &self.claim, verdicts).await {
                Ok(Settled::Done) => {
                    self.metrics.settled(began.elapsed());
                    return Ok(true);
                }
                Ok(Settled::LeaseLost) => {
                    self.lease_lost(unanswered);
                    return Ok(unanswered);
                }
                Err(error) => error,
            };
            unanswered |= matches!(error, StoreError::Unavailable(_));
            if !matches!(error, StoreError::Unavailable(_) | StoreError::Conflict(_)) {
                return Err(error);
            }
            tries += 1;
            let wait = RETRY.pause(tries, rand::random());
            if Instant::now() + wait >= lease_ends {
                warn!(queue = policy.name, rows = verdicts.len(), %error, "a batch was not settled in its lease; the sweep takes it");
                return Ok(false);
            }
            debug!(queue = policy.name, %error, "a settle is tried again");
            sleep(wait).await;
        }
    }

    /// After a settle without an answer a missing claim most likely means that the settle had happened.
    fn lease_lost(&self, unanswered: bool) {
        let queue = self.queue.name();
        if unanswered {
            debug!(queue, "the claim is gone after a settle whose answer was lost");
            return;
        }
        self.metrics.lease_lost.increment(1);
        let events = &self.claim.events;
        let attempts = events.iter().map(|event| event.retry_count).max().unwrap_or_default() + 1;
        warn!(
            queue,
            rows = events.len(),
            event_types = event_types(events),
            attempts,
            "the lease ran out before the batch was settled; another owner has its rows, and nothing was changed"
        );
    }

    /// Counts and says what the settle made true.
    fn record(&self, outcomes: &[Outcome], verdicts: &[Verdict]) {
        let queue = self.queue.name();
        let (mut published, mut failed, mut retried, mut held) = (0, 0, Vec::new(), Vec::new());
        for ((event, outcome), verdict) in self.claim.events.iter().zip(outcomes).zip(verdicts) {
            match verdict {
                Verdict::Published { .. } => published += 1,
                Verdict::Retry { error, .. } => retried.push((event, error)),
                // Who waits because of others has nothing to tell.
                Verdict::Hold { error, .. } if outcome.fault() == Some(FailureClass::Place) => {
                    held.push((event, error));
                }
                Verdict::Hold { .. } => {}
                Verdict::Failed { error } => {
                    failed += 1;
                    log_failed(queue, event, outcome, error);
                }
                Verdict::Release => {}
            }
        }
        self.queue.tally.add(published, failed);
        self.metrics.published.increment(published);
        self.metrics.retries.increment(retried.len() as u64);
        self.metrics.held.increment(held.len() as u64);
        if let Some((event, error)) = retried.first() {
            let (id, attempts) = (event.id, event.retry_count + 1);
            info!(queue, events = retried.len(), first = %id, attempts, error, "events were not accepted and will be tried again");
        }
        if let Some((event, error)) = held.first()
            && let Some(events) = self.queue.snoozed.lock().add(held.len())
        {
            warn!(queue, events, first = %event.id, error, "destination unavailable; events snoozed");
        }
    }
}

/// Snoozed events are told of at once, and then once a minute with their number.
#[derive(Debug, Default)]
pub(super) struct Snoozed {
    said: Option<Instant>,
    since_then: usize,
}

impl Snoozed {
    /// How many are to be told of now, if any.
    fn add(&mut self, events: usize) -> Option<usize> {
        self.since_then += events;
        if self.said.is_some_and(|said| said.elapsed() < REMIND_EVERY) {
            return None;
        }
        self.said = Some(Instant::now());
        Some(std::mem::take(&mut self.since_then))
    }
}

fn log_failed(queue: &str, event: &Event, outcome: &Outcome, error: &str) {
    let cause = match outcome {
        Outcome::Refused(blame) => blame.fault,
        _ => FailureClass::Message,
    };
    let cause = cause.as_str();
    let event_type = event.event_type.as_deref().unwrap_or_default();
    warn!(queue, id = %event.id, event_type, attempts = event.retry_count + 1, cause, error, "event moved to dead letters");
}

/// Each event type once, the first few of them.
fn event_types(events: &[Event]) -> String {
    let mut types: Vec<&str> = events.iter().filter_map(|event| event.event_type.as_deref()).collect();
    types.sort_unstable();
    types.dedup();
    types.truncate(5);
    types.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn snoozed_events_are_told_once_a_minute() {
        let mut snoozed = Snoozed::default();
        assert_eq!([snoozed.add(2), snoozed.add(3), snoozed.add(4)], [Some(2), None, None]);
        tokio::time::advance(REMIND_EVERY).await;
        assert_eq!(snoozed.add(1), Some(8));
    }
}
