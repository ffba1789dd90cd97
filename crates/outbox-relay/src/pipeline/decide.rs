//! What an answer costs an event: the one place where that is decided, for all sinks and all queues. Whose fault it is has been
//! judged before, in `outbox_sinks::classify`.
//!
//! A plain retry counter would not do: an hour's outage would make a dead letter of every event in the table. So only what is the
//! event's own counts as an attempt.

use std::collections::HashSet;
use std::time::Duration;

use outbox_sinks::classify::{Failure, FailureClass};
use outbox_store::{Event, ExponentialBackoff, Ordering, QueuePolicy, SINK_IS_DOWN, Verdict, storable};

use super::breaker::SinkHealth;
use crate::settings::Backoff;

/// No delay is longer, whatever a configuration or a sink asks for: a database can still add it to a date.
const LONGEST_DELAY: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// How long an event waits that was refused for no fault of anybody.
const MOMENT: ExponentialBackoff =
    ExponentialBackoff { first: Duration::from_millis(250), longest: Duration::from_secs(60) };

/// Longest text kept in `last_error` and `receipt`, in bytes.
const TEXT_BYTES: usize = 1000;

/// What became of one claimed event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It cannot be made into a message; it was not sent.
    Invalid(String),
    /// It stands behind a row of its key that failed, or there was no time: it was not sent.
    NotSent,
    /// It was not sent because its place takes nothing, and will be asked again after this time.
    Waits { after: Duration, error: String },
    /// The sink took it.
    Accepted { receipt: Option<String> },
    /// The sink did not take it, or not that anybody knows.
    Refused(Failure),
}

impl Outcome {
    /// Whose fault it is that the sink did not take it.
    pub(crate) fn fault(&self) -> Option<FailureClass> {
        match self {
            Self::Refused(blame) => Some(blame.fault),
            _ => None,
        }
    }
}

/// What the decision depends on besides events and outcomes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Circumstances<'a> {
    pub(crate) policy: &'a QueuePolicy,
    pub(crate) retry: &'a Backoff,
    /// The sink is down, and is tried again after this time. Who was refused steps aside for so long, or each try would begin with
    /// the same events, and it would never show that only they are refused.
    pub(crate) next_try: Option<Duration>,
    /// The batch was such a try: what it did not send steps aside as well.
    pub(crate) was_try: bool,
}

/// Decides for a whole batch, in its order. `random` draws from 0 to 1.
pub(crate) fn decide(
    events: &[Event],
    outcomes: &[Outcome],
    circumstances: &Circumstances<'_>,
    mut random: impl FnMut() -> f64,
) -> Vec<Verdict> {
    debug_assert_eq!(events.len(), outcomes.len());
    let ordered = circumstances.policy.ordering == Ordering::Key;
    let mut stopped: HashSet<(&str, &str)> = HashSet::new();
    let mut verdicts = Vec::with_capacity(events.len());
    for (event, outcome) in events.iter().zip(outcomes) {
        let key = event.key();
        let behind = ordered && stopped.contains(&key);
        let verdict = match outcome {
            Outcome::Accepted { receipt } => Verdict::Published { receipt: receipt.as_deref().map(clean) },
            _ if behind => Verdict::Release,
            Outcome::NotSent => match circumstances.next_try.filter(|_| circumstances.was_try) {
                Some(next) => Verdict::Hold { after: aside(next), error: SINK_IS_DOWN.to_owned() },
                None => Verdict::Release,
            },
            // Not all at once, but before those that were refused: these would only ask for themselves.
            Outcome::Waits { after, error } => {
                Verdict::Hold { after: after.mul_f64(1.0 + random() / 5.0), error: clean(error) }
            }
            Outcome::Invalid(error) => Verdict::Failed { error: clean(error) },
            Outcome::Refused(blame) => refused(event, blame, circumstances, random()),
        };
        if ordered && stops_its_key(outcome, circumstances.policy) && !behind {
            stopped.insert(key);
        }
        verdicts.push(verdict);
    }
    verdicts
}

/// Whether the rest of the key must wait. What cannot be sent at all holds nobody up where FAILED rows are skipped.
fn stops_its_key(outcome: &Outcome, policy: &QueuePolicy) -> bool {
    match outcome {
        Outcome::Accepted { .. } => false,
        Outcome::Invalid(_) => policy.failed_blocks_key(),
        Outcome::NotSent | Outcome::Waits { .. } | Outcome::Refused(_) => true,
    }
}

fn refused(event: &Event, blame: &Failure, circumstances: &Circumstances<'_>, random: f64) -> Verdict {
    let error = clean(&blame.error);
    let backoff = circumstances.retry;
    // A receiver's wish is a guess, and some are absurd.
    let wish = blame.retry_after.unwrap_or_default().min(backoff.max);
    match blame.fault {
        FailureClass::Message => Verdict::Failed { error },
        FailureClass::Attempt => {
            let allowed = event.max_retries.unwrap_or(circumstances.policy.max_retries);
            if event.retry_count >= allowed {
                return Verdict::Failed { error };
            }
            Verdict::Retry { after: delay(backoff, event.retry_count, random, wish), error }
        }
        FailureClass::Place => Verdict::Hold { after: aside(delay(backoff, 0, random, wish)), error },
        FailureClass::Sink => match circumstances.next_try {
            Some(next) => {
                Verdict::Hold { after: aside(next), error: clean(&format!("{SINK_IS_DOWN}: {error}")) }
            }
            None => Verdict::Release,
        },
        _ => {
            let moment = ExponentialBackoff { longest: MOMENT.longest.min(backoff.max), ..MOMENT };
            let after = moment.pause(blame.doubts, random);
            Verdict::Hold { after: after.max(wish), error }
        }
    }
}

/// Until shortly after the next try has begun.
fn aside(next_try: Duration) -> Duration {
    next_try.mul_f64(1.25).min(LONGEST_DELAY) + MOMENT.first / 5
}

/// `initial * factor^retry_count`, at most `max`, spread by ± jitter, at least `floor`.
fn delay(backoff: &Backoff, retry_count: u32, random: f64, floor: Duration) -> Duration {
    let longest = backoff.max.min(LONGEST_DELAY).as_secs_f64();
    let grown = backoff.initial.as_secs_f64() * backoff.factor.powf(f64::from(retry_count));
    // 0 * infinity and a nonsensical factor are not numbers.
    let base = if grown.is_nan() { longest } else { grown.clamp(0.0, longest) };
    let spread = 1.0 + backoff.jitter.clamp(0.0, 1.0) * (random.clamp(0.0, 1.0) * 2.0 - 1.0);
    let spread = if spread.is_nan() { 1.0 } else { spread };
    let delay = Duration::try_from_secs_f64(base * spread).unwrap_or(LONGEST_DELAY);
    delay.max(floor).min(LONGEST_DELAY)
}

/// What a batch showed of its sink: any answer shows that it is there, unless the sink is to blame.
pub(crate) fn sink_health(outcomes: &[Outcome]) -> SinkHealth {
    let mut health = SinkHealth::Unknown;
    for outcome in outcomes {
        match (outcome, &mut health) {
            (Outcome::Refused(Failure { fault: FailureClass::Sink, error, retry_after, .. }), health) => {
                match health {
                    SinkHealth::Down { retry_after: longest, .. } => *longest = (*longest).max(*retry_after),
                    _ => *health = SinkHealth::Down { error: clean(error), retry_after: *retry_after },
                }
            }
            // Nobody's fault may still be the sink's, and silence is no answer.
            (
                Outcome::Refused(Failure { fault: FailureClass::Nobody, .. } | Failure { silent: true, .. }),
                _,
            ) => {}
            (Outcome::Accepted { .. } | Outcome::Refused(_), SinkHealth::Unknown) => health = SinkHealth::Up,
            _ => {}
        }
    }
    health
}

/// Nobody reads a page of error.
fn clean(text: &str) -> String {
    storable(text, TEXT_BYTES).into_owned()
}

#[cfg(test)]
#[path = "decide_tests.rs"]
mod tests;
