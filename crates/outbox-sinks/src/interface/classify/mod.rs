//! Determines the cause of failed sends, in the same way for all sinks.
//!
//! One error can have several causes: a wrong signing secret and a malformed event both produce HTTP 400.
//! The classifier therefore compares each failure with other sends from around the same time. It groups
//! sends by *target*: a destination, one of its partitions, or the whole sink (see [`Scope`]).
//!
//! The table gives the [`FailureClass`] for each [`ErrorKind`] in five situations:
//!
//! * **Isolated:** the same target accepts other messages.
//! * **Repeated:** this message has failed before, and the target has accepted others since. A message that has
//!   already used an attempt is also in this situation for as long as no other key fails. Earlier `Place`, `Sink`
//!   and `Authentication` errors do not count, because they say nothing about the message.
//! * **Quiet:** the sink has worked before, and only one or two keys have failed since.
//! * **Target fails:** only other targets accept messages. Or no message is accepted, but the sink has several
//!   destinations and at most two of them have failed.
//! * **All fail:** none of the above.
//!
//! | Error kind | Isolated | Repeated | Quiet | Target fails | All fail |
//! |---|---|---|---|---|---|
//! | `Message` | `Message` | `Message` | `Message` | `Message` | `Message` |
//! | `Unclear` | `Attempt` | `Attempt` | `Attempt` | `Attempt` | `Attempt` |
//! | `Content` | `Message` (1) | `Message` | `Attempt` | `Place` (2) | `Sink` |
//! | `Access` | `Attempt` (1) | `Attempt` | `Nobody` | `Place` (2) | `Sink` |
//! | `Load` | `Nobody` | `Attempt` (5) | `Nobody` (3) | `Place` | `Sink` |
//! | `Throttled` | `Nobody` | `Nobody` | `Nobody` (3) | `Place` | `Sink` |
//! | `Server`, no response | `Nobody` | `Attempt` (5) | `Nobody` | `Place` | `Sink` |
//! | `Place` | `Nobody` | `Nobody` | `Place` | `Place` | `Place` |
//! | `Sink`, `Authentication` | `Nobody` (4) | `Sink` | `Sink` | `Place` (4) | `Sink` |
//!
//! 1. Only for fewer than ten consecutive failures. Ten or more suggest an outage, such as a secret rotation
//!    or a deployment. The class is then `Nobody` until the same message fails again.
//! 2. One or two such failures count as isolated if another target accepts a later message.
//! 3. For up to nine failures, and also if the sink has not worked before but requests a delay.
//! 4. Only successes after the failed send count, because the sink may have just become unavailable.
//! 5. Only for fewer than ten consecutive failures. With ten or more, the message may simply have been caught
//!    in two separate outages. This limit does not apply to `Load` if other messages are being accepted. However,
//!    `Load` with a requested delay is a rate limit if ten of the destination's events are waiting for a retry.
//!
//! Kafka's client reconnects on its own, so it turns an outage into timeouts. A timeout during which it could not
//! connect to a broker is never an `Attempt`.
//!
//! Some brokers apply one check to many messages: a Kafka topic validates records, and a RabbitMQ exchange routes
//! them. A message that fails such a check is classified like a `Place` error, unless another message has passed
//! the check in the same batch or since this one last failed.
//!
//! A backlog of invalid events must not look like an outage. Once ten `Content` or `Access` errors have been
//! attributed to individual messages, further errors of those kinds are `Attempt` instead of `Sink`. The
//! table applies again once a later batch succeeds, or one minute after an error was last attributed to a message.

mod rules;
mod shared_checks;
mod timelines;

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use self::rules::{Evidence, FEW, failure_class};
use self::shared_checks::{LastPassed, PassedInBatch};
use self::timelines::{Timelines, destination};
use crate::interface::{ErrorKind, Message, Report, Scope, SendError, SendResult};

/// The number of consecutive failures that suggests an outage rather than problems with individual messages.
pub(crate) const OUTAGE_THRESHOLD: usize = 10;

/// How long a successful send counts as evidence that its target is working.
const SIMULTANEOUS_WINDOW: Duration = Duration::from_secs(1);

/// After a series of invalid messages, the classifier assumes for this long that further rejections are also
/// caused by invalid messages and not by an outage.
const INVALID_SERIES_WINDOW: Duration = Duration::from_secs(60);

/// A failed event is assumed to be waiting for a retry for this long, unless it is seen to succeed.
const RETRY_WINDOW: Duration = Duration::from_secs(60);

/// The maximum number of events whose failure history is kept.
const MAX_TRACKED_EVENTS: usize = 50_000;

/// The maximum number of targets whose last successful send is kept.
const MAX_TRACKED_TARGETS: usize = 1_000;

/// The classified cause of a failed send, which determines how the event is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureClass {
    /// The message can never be delivered.
    Message,
    /// The message probably caused the failure, so the failure counts toward `max_retries`.
    Attempt,
    /// The destination or partition is unavailable. All of its events wait, and no attempt is counted.
    Place,
    /// The sink is unavailable. All events wait, and no attempt is counted.
    Sink,
    /// The cause is not known yet. Only this event is postponed, and no attempt is counted.
    Nobody,
}

/// The classified result for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    /// The sink accepted the message.
    Accepted {
        /// Where the message was stored, in a sink-specific format.
        receipt: Option<String>,
    },
    /// The sink rejected the message or did not confirm it.
    Refused(Failure),
    /// The message was not sent.
    Unsent,
}

/// A failed send and its classified cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The cause of the failure.
    pub fault: FailureClass,
    /// A one-line description for `last_error` and the log.
    pub error: String,
    /// The retry delay that the sink requested, if any.
    pub retry_after: Option<Duration>,
    /// Whether the send got no definite response. If so, the message may have been delivered.
    pub silent: bool,
    /// How many failures the classifier has seen for this event, including this one. Zero for
    /// [`FailureClass::Message`].
    pub doubts: u32,
    /// The kind of error that the sink reported, or `None` if it gave no definite response.
    pub kind: Option<ErrorKind>,
}

impl Failure {
    /// Creates a failure without a requested retry delay.
    #[must_use]
    pub fn new(fault: FailureClass, error: impl Into<String>) -> Self {
        Self { fault, error: error.into(), retry_after: None, silent: false, doubts: 0, kind: None }
    }
}

/// Classifies the failed sends of one sink, using history from earlier batches.
#[derive(Debug, Default)]
pub struct Classifier {
    /// The send time of the last accepted message, per target.
    accepted_by_target: HashMap<(Scope, String), Instant>,
    /// The send time of the last accepted message, across all targets.
    accepted: Option<Instant>,
    shared_checks: LastPassed,
    /// The failure history of events that may be retried.
    failures: HashMap<Uuid, FailureHistory>,
    /// Whether the sink was classified as unavailable and has accepted nothing since.
    in_outage: bool,
    /// How many messages were found to be invalid since the last successful batch. Counts only `Content` and
    /// `Access` errors.
    invalid_count: usize,
    /// The send time of the last message counted in `invalid_count`.
    last_invalid_at: Option<Instant>,
    /// Whether a destination was classified as unavailable in place of the sink, and nothing was accepted since.
    may_be_outage: bool,
    /// Hashes keys and destinations, so that the failure history stays small.
    hasher: RandomState,
}

/// What the relay knows about a batch, in addition to its reports.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BatchFacts {
    /// The `last_error` of the events that were snoozed before this claim.
    pub snooze_errors: HashMap<Uuid, String>,
    /// Whether the sink's events can go to more than one destination.
    pub has_many_destinations: bool,
}

/// The failures of a batch, together with the earlier ones that happened since the last successful send.
#[derive(Default)]
struct RecentFailures {
    /// The number of events outside the batch.
    earlier: usize,
    keys: HashSet<u64>,
    destinations: HashSet<u64>,
    /// The destinations that have a failure in the batch.
    by_destination: HashMap<u64, DestinationFailures>,
}

#[derive(Default)]
struct DestinationFailures {
    /// The destination's last success, and the keys that have failed there since.
    accepted: Option<Instant>,
    keys: HashSet<u64>,
    /// The send time of a failure in the batch.
    failed: Option<Instant>,
    /// The number of events that failed within [`RETRY_WINDOW`] and have not succeeded since.
    waiting: usize,
}

impl RecentFailures {
    /// Adds a failure that happened `at` the given time, or in the current batch. `is_recent` means that no
    /// destination has accepted a message since.
    fn add(&mut self, (key, destination): (u64, u64), at: Option<Instant>, is_recent: bool) {
        // Larger counts make no difference.
        let add_key = |keys: &mut HashSet<u64>| keys.extend((keys.len() < OUTAGE_THRESHOLD).then_some(key));
        if is_recent {
            add_key(&mut self.keys);
            self.destinations.extend((self.destinations.len() <= FEW).then_some(destination));
        }
        let Some(failures) = self.by_destination.get_mut(&destination) else { return };
        failures.waiting += usize::from(at.is_some_and(|at| Some(at + RETRY_WINDOW) > failures.failed));
        if at.is_none_or(|at| Some(at) > failures.accepted) {
            add_key(&mut failures.keys);
        }
    }

    fn failing_keys(&self, destination: u64) -> usize {
        self.keys.len().max(self.by_destination.get(&destination).map_or(0, |failures| failures.keys.len()))
    }

    fn has_many_waiting(&self, destination: u64) -> bool {
        self.by_destination.get(&destination).is_some_and(|failures| failures.waiting >= OUTAGE_THRESHOLD)
    }
}

#[derive(Clone, Copy, Debug)]
struct FailureHistory {
    /// The hashes of the event's key and destination.
    key: u64,
    destination: u64,
    /// Whether the target has accepted a message that was sent after a failure of this one.
    was_overtaken: bool,
    /// Whether the message itself may have caused any of its failures.
    is_suspect: bool,
    /// When the last failed send started.
    last: Instant,
    /// When the first failed send since the target's last known success started. Batches overlap, so a success
    /// may be reported only after further failures.
    since: Instant,
    times: u32,
}

impl Classifier {
    /// Classifies the reports of a batch and returns one finding per message, in batch order.
    pub fn judge(&mut self, batch: &[Message<'_>], reports: Vec<Report>) -> Vec<Finding> {
        self.classify(batch, reports, &BatchFacts::default())
    }

    /// Records messages that were accepted while the rest of their batch is still in flight.
    pub fn record_accepted(&mut self, batch: &[Message<'_>], accepted: &[(usize, Report)]) {
        self.shared_checks.record(accepted.iter().map(|(_, report)| report));
        self.remember_accepted(accepted.iter().map(|(index, report)| (&batch[*index], report)));
    }

    /// Returns whether every destination that was tried has failed, but they were too few to prove an outage.
    #[must_use]
    pub fn may_be_outage(&self) -> bool {
        self.may_be_outage
    }

    /// Classifies a batch like [`Classifier::judge`], with additional evidence.
    pub fn classify(
        &mut self,
        batch: &[Message<'_>],
        reports: Vec<Report>,
        facts: &BatchFacts,
    ) -> Vec<Finding> {
        let (timelines, recent, passed) = match reports.iter().any(|report| report.seen.error().is_some()) {
            true => (
                Timelines::new(batch, &reports, &self.accepted_by_target),
                self.recent_failures(batch, &reports),
                PassedInBatch::of(&reports),
            ),
            false => Default::default(),
        };
        let evidence: Vec<Evidence> = batch
            .iter()
            .zip(&reports)
            .map(|(message, report)| match report.seen.error() {
                Some(error) => Evidence {
                    was_snoozed: facts.snooze_errors.get(&message.event.id).is_some_and(|last| last == error),
                    ..self.evidence(&timelines, &recent, &passed, message, report)
                },
                None => Evidence::default(),
            })
            .collect();
        self.shared_checks.record(reports.iter());
        let is_confined = facts.has_many_destinations && recent.destinations.len() <= FEW;
        self.remember_accepted(batch.iter().zip(&reports).filter(|(_, report)| report.seen.is_accepted()));
        let last_sent =
            reports.iter().filter(|report| report.seen.is_accepted()).map(|report| report.sent).max();
        let findings: Vec<Finding> = batch
            .iter()
            .zip(reports)
            .zip(evidence)
            .map(|((message, report), evidence)| self.classify_one(message, report, evidence, is_confined))
            .collect();
        // Batches overlap, so this one may have been sent before the last invalid message.
        if is_successful_batch(&findings) && last_sent > self.last_invalid_at {
            self.invalid_count = 0;
        }
        if !findings.iter().any(|finding| matches!(finding, Finding::Accepted { .. })) {
            self.in_outage |= findings.iter().any(|finding| finding.fault() == Some(FailureClass::Sink));
        }
        findings
    }

    fn evidence(
        &self,
        timelines: &Timelines<'_>,
        recent: &RecentFailures,
        passed: &PassedInBatch,
        message: &Message<'_>,
        report: &Report,
    ) -> Evidence {
        let target = (report.place, destination(message, report.place));
        let timeline = timelines.of(target);
        let sent = report.sent;
        let here = timeline.partition_point(|(at, _)| *at < sent);
        let before = timeline[..here].iter().rev().position(|(_, accepted)| *accepted);
        let after = timeline[here..].iter().position(|(_, accepted)| *accepted);
        let streak = before.unwrap_or(here + recent.earlier) + after.unwrap_or(timeline.len() - here);
        let remembered = self.last_accepted(target);
        let in_batch = before.map(|steps| timeline[here - 1 - steps].0);
        let last_before = in_batch.max(remembered.filter(|at| *at <= sent));
        let is_simultaneous = |at: Option<Instant>| at.is_some_and(|at| at + SIMULTANEOUS_WINDOW >= sent);
        let after = after.is_some() || remembered.is_some_and(|at| at > sent);
        let is_short_streak = streak < OUTAGE_THRESHOLD;
        // Detect a message that probably just ran out of time: it was sent late in the batch, after other
        // messages had been accepted.
        let cut_off =
            matches!(report.seen, SendResult::Silent { .. }) && in_batch.is_some() && timelines.is_late(sent);
        // Look for a successful send that shows this failure was not part of an outage. During a known
        // outage, ignore later successes, because they may only mean that the sink has recovered. Also ignore
        // successes from earlier batches, because an outage may have begun since then.
        let is_stable = (!self.in_outage && after) || is_simultaneous(in_batch);
        let history = self.failures.get(&message.event.id);
        let passed_since =
            history.is_some_and(|history| self.shared_checks.passed_since(report, history.last));
        let accepted_since = passed_since || history.is_some_and(|history| last_before > Some(history.since));
        Evidence {
            connect_failed: report.connect_failed,
            check_rejects_all: passed.rejects_all(report) && !passed_since,
            target_accepts: after || (is_short_streak && is_simultaneous(last_before)) || cut_off,
            streak,
            isolated: is_short_streak && is_stable,
            sink_has_worked: self.accepted.is_some(),
            failing_keys: recent.failing_keys(self.hashes(message).1),
            is_rate_limited: matches!(&report.seen, SendResult::Refused(error) if error.retry_after.is_some())
                && recent.has_many_waiting(self.hashes(message).1),
            in_outage: self.in_outage,
            accepted_since: accepted_since && history.is_some_and(|history| history.is_suspect),
            was_snoozed: false,
            used_attempt: message.event.retry_count > 0,
            was_overtaken: accepted_since || history.is_some_and(|history| history.was_overtaken),
            elsewhere: is_simultaneous(timelines.elsewhere(target)),
            accepted_later: timeline[here..].iter().any(|(at, accepted)| *accepted && *at > sent),
            accepted_later_elsewhere: timelines.elsewhere(target).is_some_and(|at| at > sent),
        }
    }

    fn recent_failures(&self, batch: &[Message<'_>], reports: &[Report]) -> RecentFailures {
        let is_recent = |history: &&FailureHistory| self.accepted.is_none_or(|at| history.last > at);
        let mut recent = RecentFailures::default();
        for (message, report) in batch.iter().zip(reports).filter(|(_, report)| report.seen.error().is_some())
        {
            let hashes = self.hashes(message);
            let accepted = self.last_accepted((report.place, destination(message, report.place)));
            let failures = recent.by_destination.entry(hashes.1).or_default();
            (failures.accepted, failures.failed) = (accepted, Some(report.sent));
            recent.add(hashes, None, true);
        }
        let mut all = 0;
        for history in self.failures.values() {
            recent.add((history.key, history.destination), Some(history.last), is_recent(&history));
            all += usize::from(is_recent(&history));
        }
        let in_batch =
            batch.iter().filter_map(|message| self.failures.get(&message.event.id)).filter(is_recent);
        RecentFailures { earlier: all - in_batch.count(), ..recent }
    }

    /// Returns the hashes of a message's key and destination.
    fn hashes(&self, message: &Message<'_>) -> (u64, u64) {
        (self.hasher.hash_one(message.event.key()), self.hasher.hash_one(&message.destination))
    }

    fn last_accepted(&self, (scope, destination): (Scope, &str)) -> Option<Instant> {
        match scope {
            Scope::Sink => self.accepted,
            // This allocates, but runs only after a failure.
            _ => self.accepted_by_target.get(&(scope, destination.to_owned())).copied(),
        }
    }

    fn remember_accepted<'m>(&mut self, accepted: impl Iterator<Item = (&'m Message<'m>, &'m Report)>) {
        let mut last: Option<((Scope, &str), Instant)> = None;
        for (message, report) in accepted {
            if !self.failures.is_empty() {
                self.failures.remove(&message.event.id);
            }
            let target = (report.place, destination(message, report.place));
            // Most batches have a single target, so update the map only when the target changes.
            last = match last {
                Some((same, at)) if same == target => Some((target, at.max(report.sent))),
                other => {
                    self.remember_target(other);
                    Some((target, report.sent))
                }
            };
        }
        self.remember_target(last);
    }

    fn remember_target(&mut self, accepted: Option<((Scope, &str), Instant)>) {
        let Some(((scope, destination), sent)) = accepted else { return };
        self.accepted = self.accepted.max(Some(sent));
        (self.in_outage, self.may_be_outage) = (false, false);
        if scope == Scope::Sink {
            return;
        }
        if self.accepted_by_target.len() >= MAX_TRACKED_TARGETS {
            self.accepted_by_target.clear();
        }
        let last = self.accepted_by_target.entry((scope, destination.to_owned())).or_insert(sent);
        *last = sent.max(*last);
    }

    /// `is_confined` means that the recent failures concern only a few of the sink's destinations.
    fn classify_one(
        &mut self,
        message: &Message<'_>,
        report: Report,
        evidence: Evidence,
        is_confined: bool,
    ) -> Finding {
        let (about, silent, send_error) = match report.seen {
            SendResult::Accepted { receipt } => return Finding::Accepted { receipt },
            SendResult::Unsent => return Finding::Unsent,
            SendResult::Silent { error } => (None, true, SendError::new(ErrorKind::Unclear, error)),
            SendResult::Refused(error) => (Some(error.about), error.about == ErrorKind::Server, error),
        };
        // A requested retry delay shows that the sink is up. The sink may be throttling only this message.
        let sink_has_worked = evidence.sink_has_worked || send_error.retry_after.is_some();
        let evidence = Evidence { sink_has_worked, ..evidence };
        let others_accepted = evidence.target_accepts || evidence.accepted_since;
        let fault = match failure_class(about, evidence) {
            FailureClass::Sink if may_be_message_specific(about) && self.in_invalid_series(report.sent) => {
                FailureClass::Attempt
            }
            FailureClass::Sink
                if is_confined
                    && report.place != Scope::Sink
                    && !matches!(about, Some(ErrorKind::Sink | ErrorKind::Authentication)) =>
            {
                self.may_be_outage = true;
                FailureClass::Place
            }
            fault => fault,
        };
        if others_accepted && may_be_message_specific(about) && fault != FailureClass::Nobody {
            self.invalid_count += 1;
            self.last_invalid_at = self.last_invalid_at.max(Some(report.sent));
        }
        let send_error = send_error.with_hint(fault);
        let accepted = self.last_accepted((report.place, destination(message, report.place)));
        let history = self.record_failure(message, report.sent, accepted);
        history.was_overtaken = evidence.was_overtaken;
        history.is_suspect |= may_be_caused_by_message(about);
        let times = history.times;
        // An ambiguous rejection stays in the history, so that further ones at its destination show an outage.
        if fault == FailureClass::Message && (others_accepted || about != Some(ErrorKind::Content)) {
            self.failures.remove(&message.event.id);
        }
        let doubts = if fault == FailureClass::Message { 0 } else { times };
        let SendError { error, retry_after, .. } = send_error;
        Finding::Refused(Failure { fault, error, retry_after, silent, doubts, kind: about })
    }

    fn in_invalid_series(&self, now: Instant) -> bool {
        self.invalid_count >= OUTAGE_THRESHOLD
            && self.last_invalid_at.is_some_and(|at| at + INVALID_SERIES_WINDOW >= now)
    }

    /// Records a failure and returns the event's history. `accepted` is the target's last success.
    fn record_failure(
        &mut self,
        message: &Message<'_>,
        sent: Instant,
        accepted: Option<Instant>,
    ) -> &mut FailureHistory {
        if self.failures.len() >= MAX_TRACKED_EVENTS {
            // Clearing the history is safe. It only makes each event's next failure count as a first failure.
            self.failures.clear();
        }
        let (key, destination) = self.hashes(message);
        let history = self.failures.entry(message.event.id).or_insert(FailureHistory {
            key,
            destination,
            was_overtaken: false,
            is_suspect: false,
            last: sent,
            since: sent,
            times: 0,
        });
        history.last = history.last.max(sent);
        if accepted > Some(history.since) {
            history.since = history.last;
        }
        history.times = history.times.saturating_add(1);
        history
    }
}

/// Returns `false` for errors that name another cause, such as a missing queue or a refused connection.
fn may_be_caused_by_message(about: Option<ErrorKind>) -> bool {
    !matches!(about, Some(ErrorKind::Place | ErrorKind::Sink | ErrorKind::Authentication))
}

/// Returns whether this kind of error is ambiguous: the cause could be the message or the sink's
/// configuration.
fn may_be_message_specific(about: Option<ErrorKind>) -> bool {
    matches!(about, Some(ErrorKind::Content | ErrorKind::Access))
}

/// Returns whether the batch had at least one success and no failure attributed to a message.
fn is_successful_batch(findings: &[Finding]) -> bool {
    let accepted = findings.iter().any(|finding| matches!(finding, Finding::Accepted { .. }));
    accepted
        && !findings
            .iter()
            .any(|finding| matches!(finding.fault(), Some(FailureClass::Message | FailureClass::Attempt)))
}

impl SendError {
    /// Appends a hint for the operator if the sink rejects the content of every message.
    fn with_hint(mut self, fault: FailureClass) -> Self {
        if fault == FailureClass::Sink && self.about == ErrorKind::Content {
            self.error.push_str(
                "; the sink is rejecting all events: check the signing secret, the clock and the message format",
            );
        }
        self
    }
}

impl Finding {
    /// Returns the failure class, or `None` if the message was accepted or not sent.
    #[must_use]
    pub fn fault(&self) -> Option<FailureClass> {
        match self {
            Self::Refused(failure) => Some(failure.fault),
            _ => None,
        }
    }
}

impl FailureClass {
    /// Returns the value of the `cause` label in metrics and logs.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Message => "message",
            Self::Attempt => "unclear",
            Self::Place => "destination",
            Self::Sink => "sink",
            Self::Nobody => "nobody",
        }
    }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod simulation;
