//! The retry policy for all sinks and queues: turns each event's outcome into a [`Verdict`] for the store.
//! Failures arrive already classified by [`outbox_sinks::classify`].
//!
//! A failure counts toward `max_retries` only if it is attributed to the event itself. If every failure
//! counted, a long outage would turn all pending events into dead letters.

use std::collections::HashSet;
use std::time::Duration;

use outbox_sinks::classify::{Failure, FailureClass};
use outbox_store::lines::join_line;
use outbox_store::{
    Event, ExponentialBackoff, Ordering, QueuePolicy, RetryPolicy, SINK_IS_DOWN, Verdict, storable,
};

use crate::pipeline::availability::breaker::SinkHealth;
use crate::settings::Backoff;

const MAX_DELAY: Duration = RetryPolicy::MAX_DELAY;

/// The backoff for an event that failed for a reason that is not known yet.
const SNOOZE_BACKOFF: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(250), longest: Duration::from_secs(60) };

/// The maximum length of the text stored in `last_error` and `receipt`.
const MAX_TEXT_BYTES: usize = 1000;

/// The result of trying to publish one claimed event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The event was not sent, because it cannot be converted to a message.
    Invalid(String),
    /// The event was not sent, for example because an earlier event with the same key failed or
    /// `publish_timeout` expired.
    NotSent,
    /// The event was not sent, because its destination is unavailable or slow, or its queue is misconfigured.
    /// `after` is the minimum time to wait.
    DestinationUnavailable { after: Duration, error: String },
    /// The event's endpoint cannot take it now, so it joins the endpoint's line.
    InLine,
    /// The sink acknowledged the event.
    Accepted { receipt: Option<String> },
    /// The sink rejected the event or did not acknowledge it.
    Refused(Failure),
}

impl Outcome {
    /// Returns whether the event reached the sink, or may have.
    pub(crate) fn was_sent(&self) -> bool {
        matches!(self, Self::Accepted { .. } | Self::Refused(_))
    }

    /// Returns the failure class if the send failed.
    pub(crate) fn failure_class(&self) -> Option<FailureClass> {
        match self {
            Self::Refused(failure) => Some(failure.fault),
            _ => None,
        }
    }
}

/// The queue settings and circuit breaker state that the retry policy depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetryContext<'a> {
    pub(crate) policy: &'a QueuePolicy,
    pub(crate) retry: &'a Backoff,
    /// The time until the next probe, if the sink is unavailable.
    ///
    /// Events that just failed are postponed until after the next probe, so that the probe sends other
    /// events. Otherwise a few invalid events could keep the breaker open forever.
    pub(crate) next_probe: Option<Duration>,
    /// Whether this batch was used to probe an unavailable sink. If the probe failed, the batch's unsent
    /// events are postponed along with the failed ones.
    pub(crate) was_probe: bool,
}

/// Returns one verdict per event, in batch order. `random` must return a number from 0 to 1.
pub(crate) fn decide(
    events: &[Event],
    outcomes: &[Outcome],
    context: &RetryContext<'_>,
    mut random: impl FnMut() -> f64,
) -> Vec<Verdict> {
    debug_assert_eq!(events.len(), outcomes.len());
    let ordered = context.policy.ordering == Ordering::Key;
    let mut blocked: HashSet<(&str, &str)> = HashSet::new();
    let mut verdicts = Vec::with_capacity(events.len());
    for (event, outcome) in events.iter().zip(outcomes) {
        let key = event.key();
        let is_blocked = ordered && blocked.contains(&key);
        let verdict = match outcome {
            Outcome::Accepted { receipt } => Verdict::Published { receipt: receipt.as_deref().map(sanitize) },
            _ if is_blocked => Verdict::Requeue,
            Outcome::NotSent => match context.next_probe.filter(|_| context.was_probe) {
                Some(next) => Verdict::Snooze { after: after_probe(next), error: SINK_IS_DOWN.to_owned() },
                None => Verdict::Requeue,
            },
            // Add up to 20% jitter to this unsent event's delay. Rejected events get 25% extra (see
            // `after_probe`), so unsent events become due first and the next probe uses them.
            Outcome::DestinationUnavailable { after, error } => {
                Verdict::Snooze { after: after.mul_f64(1.0 + random() / 5.0), error: sanitize(error) }
            }
            Outcome::InLine => join_line(),
            Outcome::Invalid(error) => Verdict::Failed { error: sanitize(error) },
            Outcome::Refused(failure) => failure_verdict(event, failure, context, random()),
        };
        if ordered && blocks_key(event, outcome, context.policy) && !is_blocked {
            blocked.insert(key);
        }
        verdicts.push(verdict);
    }
    verdicts
}

/// Returns whether later events with the same key must wait. An invalid event blocks them only with
/// `on_failed = "block"`.
fn blocks_key(event: &Event, outcome: &Outcome, policy: &QueuePolicy) -> bool {
    match outcome {
        Outcome::Accepted { .. } => false,
        Outcome::Invalid(_) => policy.failed_blocks(&event.aggregate_type),
        Outcome::NotSent | Outcome::DestinationUnavailable { .. } | Outcome::InLine | Outcome::Refused(_) => {
            true
        }
    }
}

fn failure_verdict(event: &Event, failure: &Failure, context: &RetryContext<'_>, random: f64) -> Verdict {
    let error = sanitize(&failure.error);
    let backoff = context.retry;
    // Cap the `Retry-After` delay, because some receivers send unreasonably large values.
    let requested_delay = failure.retry_after.unwrap_or_default().min(backoff.max);
    match failure.fault {
        FailureClass::Message => Verdict::Failed { error },
        FailureClass::Attempt => {
            let allowed = event.max_retries.unwrap_or(context.policy.max_retries);
            if event.retry_count >= allowed {
                return Verdict::Failed { error };
            }
            Verdict::Retry { after: delay(backoff, event.retry_count, random, requested_delay), error }
        }
        FailureClass::Place => {
            Verdict::Snooze { after: after_probe(delay(backoff, 0, random, requested_delay)), error }
        }
        FailureClass::Sink => {
            match context.next_probe.map(after_probe).unwrap_or_default().max(requested_delay) {
                Duration::ZERO => Verdict::Requeue,
                after => Verdict::Snooze { after, error: sanitize(&format!("{SINK_IS_DOWN}: {error}")) },
            }
        }
        _ => {
            let snooze =
                ExponentialBackoff { longest: SNOOZE_BACKOFF.longest.min(backoff.max), ..SNOOZE_BACKOFF };
            let after = snooze.pause(failure.doubts, random);
            Verdict::Snooze { after: after.max(requested_delay), error }
        }
    }
}

/// Returns a delay that ends shortly after the next probe starts.
fn after_probe(next_probe: Duration) -> Duration {
    next_probe.mul_f64(1.25).min(MAX_DELAY) + SNOOZE_BACKOFF.first / 5
}

/// Returns `initial * factor^retry_count`, capped at `max` and then jittered. The result is at least `floor`.
fn delay(backoff: &Backoff, retry_count: u32, random: f64, floor: Duration) -> Duration {
    backoff.policy().delay(retry_count, random).max(floor).min(MAX_DELAY)
}

/// Derives the sink's availability from a batch. The sink is down if any failure was classified as a sink
/// outage. If there is no such failure, any conclusive response shows that the sink is up.
pub(crate) fn sink_health(outcomes: &[Outcome]) -> SinkHealth {
    let mut health = SinkHealth::Unknown;
    for outcome in outcomes {
        match (outcome, &mut health) {
            (
                Outcome::Refused(Failure { fault: FailureClass::Sink, error, kind, retry_after, .. }),
                health,
            ) => match health {
                SinkHealth::Down { retry_after: longest, .. } => *longest = (*longest).max(*retry_after),
                _ => {
                    *health =
                        SinkHealth::Down { error: sanitize(error), kind: *kind, retry_after: *retry_after }
                }
            },
            // Neither a timeout nor a failure with an unknown cause shows that the sink is up.
            (
                Outcome::Refused(Failure { fault: FailureClass::Nobody, .. } | Failure { silent: true, .. }),
                _,
            ) => {}
            (Outcome::Accepted { .. } | Outcome::Refused(_) | Outcome::InLine, SinkHealth::Unknown) => {
                health = SinkHealth::Up;
            }
            _ => {}
        }
    }
    health
}

/// Truncates `text` and replaces characters that the database cannot store.
fn sanitize(text: &str) -> String {
    storable(text, MAX_TEXT_BYTES).into_owned()
}

#[cfg(test)]
#[path = "decide_tests.rs"]
mod tests;
