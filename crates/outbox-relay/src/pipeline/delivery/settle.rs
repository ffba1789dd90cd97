//! Settles a claim, or a part of it, by writing each event's result to the database, and then updates logs and metrics.

use std::time::Duration;

use outbox_runtime::process::database_errors::{SETTLING, is_transient};
use outbox_sinks::classify::FailureClass;
use outbox_store::stored_error::StoredError;
use outbox_store::{Claim, Event, ExponentialBackoff, Settled, StoreError, Verdict};
use tokio::time::{Instant, sleep};
use tracing::{debug, error, info, warn};

use super::batch::Delivery;
use super::decide::{Outcome, RetryContext, decide};
use super::results::Results;

/// The backoff between retries when a batch's results cannot be written to the database.
const RETRY_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(20), longest: Duration::from_secs(2) };

/// How long an event waits for its next retry if the database refuses to mark the event as FAILED.
const DEAD_LETTER_RETRY_DELAY: Duration = Duration::from_secs(600);

/// Schedules a later retry for each event that was about to become a dead letter. Returns `None` if the batch
/// has no dead letters.
///
/// An application's trigger may reject the status FAILED. Without this fallback, none of the batch's results
/// would be saved, and the batch's other events would be delivered again.
fn postpone_dead_letters(verdicts: &[Verdict], refusal: &StoreError) -> Option<Vec<Verdict>> {
    let postpone = |verdict: &Verdict| match verdict {
        Verdict::Failed { error } => Verdict::Retry {
            after: DEAD_LETTER_RETRY_DELAY,
            error: format!("{error}; the event cannot be marked FAILED: {refusal}"),
        },
        other => other.clone(),
    };
    let failed = verdicts.iter().any(|verdict| matches!(verdict, Verdict::Failed { .. }));
    failed.then(|| verdicts.iter().map(postpone).collect())
}

/// The result of settling events.
pub(super) enum Stored {
    Yes,
    /// The database rejected the results, and nothing was changed.
    Rejected,
    /// The lease has expired, so the events will be delivered again.
    ClaimLost,
}

impl Delivery {
    /// Settles the events at `positions`, and keeps the claim for the rest of its `unsettled` events.
    pub(super) async fn settle_part(
        &self,
        positions: &[usize],
        results: &Results<'_>,
        unsettled: usize,
    ) -> Stored {
        let events = positions.iter().map(|position| self.claim.events[*position].clone()).collect();
        let outcomes: Vec<Outcome> =
            positions.iter().map(|position| results.outcome(*position).clone()).collect();
        self.settle(&Claim { events, ..self.claim }, &outcomes, unsettled - positions.len(), false).await
    }

    /// Settles the remaining events and ends the claim. `was_probe` means that the batch probed an unavailable sink.
    pub(super) async fn settle_rest(&self, outcomes: &[Outcome], was_probe: bool) {
        self.settle(&self.claim, outcomes, 0, was_probe).await;
    }

    /// Applies the retry policy, writes the verdicts to the database, and updates logs and metrics.
    async fn settle(&self, claim: &Claim, outcomes: &[Outcome], remaining: usize, was_probe: bool) -> Stored {
        // With `--once`, the relay does not wait for an unavailable sink. The next run should be able to send
        // the failed events immediately, so do not postpone them.
        let next_probe = self.queue.sink.breaker.next_probe().filter(|_| !self.is_drain);
        let settings = &self.queue.settings;
        let context =
            RetryContext { policy: &settings.policy, retry: &settings.retry, next_probe, was_probe };
        let mut verdicts = decide(&claim.events, outcomes, &context, rand::random);
        // This estimates the current time on the database's clock.
        let now = claim.claimed_at + claim.sent_at.elapsed();
        let mut settled = self.settle_in_lease(claim, &verdicts, remaining).await;
        if let Err(error) = &settled
            && let Some(postponed) = postpone_dead_letters(&verdicts, error)
        {
            verdicts = postponed;
            settled = self.settle_in_lease(claim, &verdicts, remaining).await;
        }
        let (queue, rows) = (self.queue.name(), verdicts.len());
        let stored = match settled {
            Ok(true) => {
                self.record(claim, outcomes, &verdicts);
                self.return_tokens(outcomes).await;
                Stored::Yes
            }
            Ok(false) => Stored::ClaimLost,
            Err(error) if remaining > 0 => {
                debug!(queue, rows, %error, "cannot settle a part of the batch; settling it as a whole instead");
                return Stored::Rejected;
            }
            Err(error) => {
                error!(queue, rows, %error, "cannot settle the batch; its events will be redelivered when the lease expires");
                Stored::Rejected
            }
        };
        let is_delivered = verdicts.iter().all(|verdict| matches!(verdict, Verdict::Published { .. }));
        if !is_delivered || !matches!(stored, Stored::Yes) || claim.events.iter().any(|event| event.is_hold) {
            self.reservation.announce_requeued();
        }
        self.record_outcomes(claim, outcomes, now);
        stored
    }

    /// Returns the rate-limit tokens of unsent events. Otherwise the events of an unavailable destination could use up the
    /// queue's rate.
    async fn return_tokens(&self, outcomes: &[Outcome]) {
        let unsent = outcomes.iter().filter(|outcome| !outcome.was_sent()).count() as u32;
        if unsent == 0 {
            return;
        }
        match self.shared.store.return_tokens(self.queue.name(), unsent).await {
            Ok(true) => self.queue.tokens_returned.notify_one(),
            Ok(false) => {}
            Err(error) => debug!(queue = self.queue.name(), %error, "cannot return rate-limit tokens"),
        }
    }

    fn record_outcomes(&self, claim: &Claim, outcomes: &[Outcome], now: time::OffsetDateTime) {
        for (event, outcome) in claim.events.iter().zip(outcomes) {
            match outcome {
                Outcome::Accepted { .. } => self.metrics.acked(now - event.created_at),
                Outcome::Refused(failure) => self.metrics.publish_errors(failure.fault).increment(1),
                Outcome::Invalid(_) => self.metrics.publish_errors(FailureClass::Message).increment(1),
                Outcome::NotSent | Outcome::DestinationUnavailable { .. } | Outcome::InLine => {}
            }
        }
    }

    /// Settles the claim, retrying transient errors until the lease expires. Retrying is safe, because the
    /// store never settles the same events twice.
    ///
    /// Returns whether the delivery results were stored, or an error if the database rejects them.
    async fn settle_in_lease(
        &self,
        claim: &Claim,
        verdicts: &[Verdict],
        remaining: usize,
    ) -> Result<bool, StoreError> {
        let policy = &self.queue.settings.policy;
        let lease_ends = Instant::from_std(self.claim.sent_at) + policy.lease;
        let (mut tries, mut response_lost) = (0, false);
        loop {
            let began = Instant::now();
            let settled = self.shared.store.settle(policy, claim, verdicts, remaining).await;
            self.shared.health.record_operation(SETTLING, &policy.name, settled.as_ref().err());
            let error = match settled {
                Ok(Settled::Done) => {
                    self.metrics.settled(began.elapsed());
                    return Ok(true);
                }
                Ok(Settled::LeaseLost) => {
                    self.lease_lost(response_lost);
                    return Ok(response_lost);
                }
                Err(error) => error,
            };
            // Settling a part keeps the claim, so a lost response cannot explain that the claim is gone.
            response_lost |= remaining == 0 && matches!(error, StoreError::Unavailable(_));
            if !is_transient(&error) {
                return Err(error);
            }
            tries += 1;
            let wait = RETRY_BACKOFF.pause(tries, rand::random());
            if Instant::now() + wait >= lease_ends {
                warn!(queue = policy.name, rows = verdicts.len(), %error, "could not settle the batch within its lease; the sweeper will requeue its events");
                return Ok(false);
            }
            debug!(queue = policy.name, %error, "settle failed; retrying");
            sleep(wait).await;
        }
    }

    /// Logs that the batch's claim no longer existed in the database when the relay tried to save the
    /// results.
    ///
    /// `response_lost` means that an earlier `settle` call got no response from the database. That call most
    /// likely succeeded, so `outbox_lease_lost_total` is not incremented.
    fn lease_lost(&self, response_lost: bool) {
        let queue = self.queue.name();
        if response_lost {
            debug!(queue, "claim no longer exists; assuming that an earlier settle succeeded");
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
            "lease expired before the batch was settled; its events may be delivered again"
        );
    }

    /// Updates metrics and logs after a batch's results have been saved.
    fn record(&self, claim: &Claim, outcomes: &[Outcome], verdicts: &[Verdict]) {
        let queue = self.queue.name();
        let (mut published, mut failed, mut retried, mut held) = (0, 0, Vec::new(), Vec::new());
        for ((event, outcome), verdict) in claim.events.iter().zip(outcomes).zip(verdicts) {
            match verdict {
                Verdict::Published { .. } => published += 1,
                Verdict::Retry { error, .. } => retried.push((event, error)),
                // Report events that were sent to an unavailable destination, or that wait for the configuration
                // to be corrected. Other events that were postponed without being sent are not reported here.
                Verdict::Snooze { error, .. }
                    if outcome.failure_class() == Some(FailureClass::Place)
                        || matches!(StoredError::parse(error), StoredError::InvalidConfiguration { .. }) =>
                {
                    held.push((event, error));
                }
                Verdict::Snooze { .. } => {}
                Verdict::Failed { error } => {
                    failed += 1;
                    log_failed(queue, event, outcome, error);
                }
                Verdict::Requeue => {}
            }
        }
        self.queue.counts.add(published, failed);
        self.metrics.published.increment(published);
        self.metrics.retries.increment(retried.len() as u64);
        self.metrics.held.increment(held.len() as u64);
        if let Some((event, error)) = retried.first() {
            let (id, attempts) = (event.id, event.retry_count + 1);
            info!(queue, events = retried.len(), first = %id, attempts, error, "delivery failed; events scheduled for retry");
        }
        if let Some((event, error)) = held.first()
            && let Some(events) = self.queue.snooze_log.lock().add(held.len())
        {
            warn!(queue, events, first = %event.id, error, "destination unavailable; events snoozed");
        }
    }
}

fn log_failed(queue: &str, event: &Event, outcome: &Outcome, error: &str) {
    let cause = match outcome {
        Outcome::Refused(failure) => failure.fault,
        _ => FailureClass::Message,
    };
    let cause = cause.as_str();
    let event_type = event.event_type.as_deref().unwrap_or_default();
    warn!(queue, id = %event.id, event_type, attempts = event.retry_count + 1, cause, error, "event moved to dead letters");
}

/// Returns up to five distinct event types for a log message.
fn event_types(events: &[Event]) -> String {
    let mut types: Vec<&str> = events.iter().filter_map(|event| event.event_type.as_deref()).collect();
    types.sort_unstable();
    types.dedup();
    types.truncate(5);
    types.join(", ")
}
