//! The rules behind the table in the documentation of the parent module.

use super::{FailureClass, OUTAGE_THRESHOLD};
use crate::interface::ErrorKind;

/// Failures of up to this many events, keys or destinations are too few to suggest an outage.
pub(super) const FEW: usize = 2;

/// The facts used to classify one failed send, gathered from other sends at around the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Evidence {
    /// The same target accepted other messages around the same time.
    pub(super) target_accepts: bool,
    /// The send timed out while the client could not connect.
    pub(super) connect_failed: bool,
    /// The message failed a check that no other has passed, in this batch or since this message last failed.
    pub(super) check_rejects_all: bool,
    /// The number of consecutive failures, including this one.
    pub(super) streak: usize,
    /// The number of keys that have failed since the last success, in the whole sink or at this destination.
    pub(super) failing_keys: usize,
    /// The receiver has requested a delay, and many other events for this destination are waiting for a retry.
    pub(super) is_rate_limited: bool,
    /// Only a few sends failed in a row, and successful sends from around the same time show that the
    /// failures are not part of an outage.
    pub(super) isolated: bool,
    /// The sink has accepted a message before, or has requested a retry delay for this one.
    pub(super) sink_has_worked: bool,
    /// The sink was classified as unavailable and has accepted nothing since.
    pub(super) in_outage: bool,
    /// This message may have caused an earlier failure, and the target has accepted others since.
    pub(super) accepted_since: bool,
    /// The event's row shows that it was snoozed for the same error, possibly by another process.
    pub(super) was_snoozed: bool,
    /// The event's row shows that an earlier failure counted as an attempt.
    pub(super) used_attempt: bool,
    /// The target has accepted a message that was sent after an earlier failure of this one.
    pub(super) was_overtaken: bool,
    /// Another target accepted messages around the same time.
    pub(super) elsewhere: bool,
    /// The same target accepted a message that was sent later.
    pub(super) accepted_later: bool,
    /// Another target accepted a message that was sent later.
    pub(super) accepted_later_elsewhere: bool,
}

impl Evidence {
    /// Returns whether the event has already used an attempt, and no other key is failing. Such an event keeps using
    /// attempts, because a poison event on a quiet system would otherwise need new traffic for each of them.
    fn keeps_failing_alone(self) -> bool {
        self.used_attempt && self.failing_keys == 1 && !self.in_outage
    }
}

/// Returns the class of a failure. `kind` is `None` if there was no response.
pub(super) fn failure_class(kind: Option<ErrorKind>, facts: Evidence) -> FailureClass {
    let kind =
        if facts.check_rejects_all && !facts.keeps_failing_alone() { Some(ErrorKind::Place) } else { kind };
    match kind {
        Some(ErrorKind::Message) => FailureClass::Message,
        Some(ErrorKind::Unclear) => FailureClass::Attempt,
        Some(ErrorKind::Place) if facts.target_accepts || facts.was_overtaken => FailureClass::Nobody,
        Some(ErrorKind::Place) => FailureClass::Place,
        Some(ErrorKind::Sink | ErrorKind::Authentication) if facts.accepted_later => FailureClass::Nobody,
        Some(ErrorKind::Sink | ErrorKind::Authentication) if facts.accepted_later_elsewhere => {
            FailureClass::Place
        }
        Some(ErrorKind::Sink | ErrorKind::Authentication) => FailureClass::Sink,
        Some(ErrorKind::Throttled) => not_caused_by_message(Some(ErrorKind::Load), facts),
        Some(ErrorKind::Load) if facts.is_rate_limited => not_caused_by_message(kind, facts),
        None if facts.connect_failed => not_caused_by_message(kind, facts),
        _ => caused_by_message(kind, facts).unwrap_or_else(|| not_caused_by_message(kind, facts)),
    }
}

/// Classifies an ambiguous failure if the evidence points to the message.
fn caused_by_message(kind: Option<ErrorKind>, facts: Evidence) -> Option<FailureClass> {
    let Evidence { target_accepts, streak, accepted_since, .. } = facts;
    let is_short_streak = streak < OUTAGE_THRESHOLD;
    let among_successes = target_accepts && facts.isolated;
    let are_few = streak <= FEW && facts.failing_keys <= FEW;
    let others_pass =
        accepted_since || among_successes || (facts.accepted_later_elsewhere && are_few && !facts.in_outage);
    let is_repeated = accepted_since || (among_successes && (facts.was_snoozed || facts.used_attempt));
    Some(match kind {
        // The message has failed again, but as one of many consecutive failures. The cause may be a new
        // outage, so do not make the event a dead letter yet.
        Some(ErrorKind::Content) if accepted_since && !target_accepts && !is_short_streak => {
            FailureClass::Attempt
        }
        Some(ErrorKind::Content) if others_pass => FailureClass::Message,
        Some(ErrorKind::Content) if facts.sink_has_worked && are_few && !target_accepts => {
            FailureClass::Attempt
        }
        Some(ErrorKind::Access) if others_pass => FailureClass::Attempt,
        // A repeated failure alone does not show that the message is the cause. The message may have been sent
        // during two separate outages, with a recovery in between.
        Some(ErrorKind::Load) if is_repeated && (target_accepts || is_short_streak) => FailureClass::Attempt,
        // Many timeouts suggest a slow connection, even if messages succeeded on another connection.
        None | Some(ErrorKind::Server) if is_repeated && is_short_streak => FailureClass::Attempt,
        _ if facts.keeps_failing_alone() => FailureClass::Attempt,
        _ => return None,
    })
}

/// Classifies an ambiguous failure that must not count as an attempt.
fn not_caused_by_message(kind: Option<ErrorKind>, facts: Evidence) -> FailureClass {
    let are_few = match kind {
        Some(ErrorKind::Content) => false,
        Some(ErrorKind::Load) => facts.streak < OUTAGE_THRESHOLD,
        // Events that are known to fail on their own say little about the sink.
        _ if facts.used_attempt => facts.failing_keys < OUTAGE_THRESHOLD && !facts.in_outage,
        _ => facts.failing_keys <= FEW && !facts.in_outage,
    };
    if facts.target_accepts {
        FailureClass::Nobody
    } else if facts.elsewhere {
        FailureClass::Place
    } else if are_few && facts.sink_has_worked {
        FailureClass::Nobody
    } else {
        FailureClass::Sink
    }
}
