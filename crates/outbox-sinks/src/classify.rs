//! Determines the cause of failed sends, in the same way for all sinks.
//!
//! One error can have several causes: a wrong signing secret and a malformed event both produce HTTP 400.
//! The classifier therefore compares each failure with other sends from around the same time. It groups
//! sends by *target*: a destination, one of its partitions, or the whole sink (see [`Scope`]).
//!
//! The table gives the [`FailureClass`] for each [`ErrorKind`] in four situations:
//!
//! * **Isolated:** the same target accepts other messages.
//! * **Repeated:** this message has failed before, and the target has accepted others since.
//! * **Target fails:** only other targets accept messages.
//! * **All fail:** no message is accepted.
//!
//! | Error kind | Isolated | Repeated | Target fails | All fail |
//! |---|---|---|---|---|
//! | `Message` | `Message` | `Message` | `Message` | `Message` |
//! | `Unclear` | `Attempt` | `Attempt` | `Attempt` | `Attempt` |
//! | `Content` | `Message` (1) | `Message` | `Place` | `Sink` (2) |
//! | `Access` | `Attempt` (1) | `Attempt` | `Place` | `Sink` |
//! | `Load` | `Nobody` | `Attempt` (5) | `Place` | `Sink` (3) |
//! | No response | `Nobody` | `Attempt` (5) | `Place` | `Sink` |
//! | `Place` | `Nobody` | `Nobody` | `Place` | `Place` |
//! | `Sink` | `Nobody` (4) | `Sink` | `Place` (4) | `Sink` |
//!
//! 1. Only for fewer than ten consecutive failures. Ten or more suggest an outage, such as a secret rotation
//!    or a deployment. The class is then `Nobody` until the same message fails again.
//! 2. One or two such failures are `Attempt` if the sink has accepted messages before.
//! 3. Fewer than ten such failures are `Nobody` if the sink has accepted messages before or requests a delay.
//! 4. Only successes after the failed send count, because the sink may have just become unavailable.
//! 5. Only for fewer than ten consecutive failures. With ten or more, the message may simply have been caught
//!    in two separate outages. This limit does not apply to `Load` if other messages are being accepted.
//!
//! A backlog of invalid events must not look like an outage. Once ten `Content` or `Access` errors have been
//! attributed to individual messages, further errors of those kinds are `Attempt` instead of `Sink`. The
//! table applies again once a batch succeeds, or one minute after an error was last attributed to a message.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use crate::{Answer, Cause, ErrorKind, Message, Refusal, Report, Scope, SendError, SendResult};

/// The number of consecutive failures that suggests an outage rather than problems with individual messages.
pub(crate) const OUTAGE_THRESHOLD: usize = 10;

/// How long a successful send counts as evidence that its target is working.
const SIMULTANEOUS_WINDOW: Duration = Duration::from_secs(1);

/// After a series of invalid messages, the classifier assumes for this long that further rejections are also
/// caused by invalid messages and not by an outage.
const INVALID_SERIES_WINDOW: Duration = Duration::from_secs(60);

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
    /// The failure history of events that may be retried.
    failures: HashMap<Uuid, FailureHistory>,
    /// Whether the sink was classified as unavailable and has accepted nothing since.
    in_outage: bool,
    /// How many messages were found to be invalid since the last successful batch. Counts only `Content` and
    /// `Access` errors.
    invalid_count: usize,
    /// The send time of the last message counted in `invalid_count`.
    last_invalid_at: Option<Instant>,
}

/// After this many consecutive content errors, a sink that used to work is considered misconfigured.
const MISCONFIGURATION_THRESHOLD: usize = 3;

#[derive(Clone, Copy, Debug)]
struct FailureHistory {
    /// When the last failed send started.
    last: Instant,
    times: u32,
}

/// The facts used to classify one failed send, gathered from other sends at around the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Evidence {
    /// The same target accepted other messages around the same time.
    target_accepts: bool,
    /// The number of consecutive failures, including this one.
    streak: usize,
    /// Only a few sends failed in a row, and successful sends from around the same time show that the
    /// failures are not part of an outage.
    isolated: bool,
    /// The sink has accepted a message before, or has requested a retry delay for this one.
    sink_has_worked: bool,
    /// This message has failed before, and the target has accepted others since.
    accepted_since: bool,
    /// Another target accepted messages around the same time.
    elsewhere: bool,
    /// The same target accepted a message that was sent later.
    accepted_later: bool,
    /// Another target accepted a message that was sent later.
    accepted_later_elsewhere: bool,
}

/// The sends to one target in chronological order, each with its time and whether it was accepted.
type Timeline = Vec<(Instant, bool)>;

impl Classifier {
    /// Classifies the reports of a batch and returns one finding per message, in batch order.
    pub fn judge(&mut self, batch: &[Message<'_>], reports: Vec<Report>) -> Vec<Finding> {
        let refused =
            |report: &Report| matches!(report.seen, SendResult::Refused(_) | SendResult::Silent { .. });
        let timelines = match reports.iter().any(refused) {
            true => Timelines::new(batch, &reports, &self.accepted_by_target)
                .with_earlier_failures(self.failures_outside(batch)),
            false => Timelines::default(),
        };
        let evidence: Vec<Evidence> = batch
            .iter()
            .zip(&reports)
            .map(|(message, report)| match refused(report) {
                true => self.evidence(&timelines, message, report),
                false => Evidence::default(),
            })
            .collect();
        self.remember_accepted(batch, &reports);
        let findings: Vec<Finding> = batch
            .iter()
            .zip(reports)
            .zip(evidence)
            .map(|((message, report), evidence)| self.classify_one(message, report, evidence))
            .collect();
        if is_successful_batch(&findings) {
            self.invalid_count = 0;
        }
        self.in_outage = match findings.iter().any(|finding| matches!(finding, Finding::Accepted { .. })) {
            true => false,
            false => {
                self.in_outage || findings.iter().any(|finding| finding.fault() == Some(FailureClass::Sink))
            }
        };
        findings
    }

    fn evidence(&self, timelines: &Timelines<'_>, message: &Message<'_>, report: &Report) -> Evidence {
        let target = (report.place, destination(message, report.place));
        let timeline = timelines.of(target);
        let sent = report.sent;
        let here = timeline.partition_point(|(at, _)| *at < sent);
        let before = timeline[..here].iter().rev().position(|(_, accepted)| *accepted);
        let after = timeline[here..].iter().position(|(_, accepted)| *accepted);
        let streak =
            before.unwrap_or(here + timelines.earlier_failures) + after.unwrap_or(timeline.len() - here);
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
        Evidence {
            target_accepts: after || (is_short_streak && is_simultaneous(last_before)) || cut_off,
            streak,
            isolated: is_short_streak && is_stable,
            sink_has_worked: self.accepted.is_some(),
            accepted_since: self
                .failures
                .get(&message.event.id)
                .is_some_and(|history| last_before.is_some_and(|at| at > history.last)),
            elsewhere: is_simultaneous(timelines.elsewhere(target)),
            accepted_later: timeline[here..].iter().any(|(at, accepted)| *accepted && *at > sent),
            accepted_later_elsewhere: timelines.elsewhere(target).is_some_and(|at| at > sent),
        }
    }

    /// Returns the number of events outside this batch that have failed since the last successful send.
    fn failures_outside(&self, batch: &[Message<'_>]) -> usize {
        let is_recent = |history: &FailureHistory| self.accepted.is_none_or(|at| history.last > at);
        let of_batch = |message: &Message<'_>| self.failures.get(&message.event.id).is_some_and(is_recent);
        let all = self.failures.values().filter(|history| is_recent(history)).count();
        all - batch.iter().filter(|message| of_batch(message)).count()
    }

    fn last_accepted(&self, (scope, destination): (Scope, &str)) -> Option<Instant> {
        match scope {
            Scope::Sink => self.accepted,
            // This allocates, but runs only after a failure.
            _ => self.accepted_by_target.get(&(scope, destination.to_owned())).copied(),
        }
    }

    fn remember_accepted(&mut self, batch: &[Message<'_>], reports: &[Report]) {
        let mut last: Option<((Scope, &str), Instant)> = None;
        for (message, report) in batch.iter().zip(reports).filter(|(_, report)| report.seen.is_accepted()) {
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
        if scope == Scope::Sink {
            return;
        }
        if self.accepted_by_target.len() >= MAX_TRACKED_TARGETS {
            self.accepted_by_target.clear();
        }
        let last = self.accepted_by_target.entry((scope, destination.to_owned())).or_insert(sent);
        *last = sent.max(*last);
    }

    fn classify_one(&mut self, message: &Message<'_>, report: Report, evidence: Evidence) -> Finding {
        let (about, silent, send_error) = match report.seen {
            SendResult::Accepted { receipt } => return Finding::Accepted { receipt },
            SendResult::Unsent => return Finding::Unsent,
            SendResult::Silent { error } => (None, true, SendError::new(ErrorKind::Unclear, error)),
            SendResult::Refused(send_error) => (Some(send_error.about), false, send_error),
        };
        // A requested retry delay shows that the sink is up. The sink may be throttling only this message.
        let sink_has_worked = evidence.sink_has_worked || send_error.retry_after.is_some();
        let evidence = Evidence { sink_has_worked, ..evidence };
        let others_accepted = evidence.target_accepts || evidence.accepted_since;
        let fault = match failure_class(about, evidence) {
            FailureClass::Sink if may_be_message_specific(about) && self.in_invalid_series(report.sent) => {
                FailureClass::Attempt
            }
            fault => fault,
        };
        if others_accepted && may_be_message_specific(about) && fault != FailureClass::Nobody {
            self.invalid_count += 1;
            self.last_invalid_at = Some(report.sent);
        }
        let send_error = send_error.with_hint(fault);
        let doubts = self.record_failure(message.event.id, report.sent, fault);
        let SendError { error, retry_after, .. } = send_error;
        Finding::Refused(Failure { fault, error, retry_after, silent, doubts, kind: about })
    }

    fn in_invalid_series(&self, now: Instant) -> bool {
        self.invalid_count >= OUTAGE_THRESHOLD
            && self.last_invalid_at.is_some_and(|at| at + INVALID_SERIES_WINDOW >= now)
    }

    /// Records a failure and returns the event's failure count. A permanent failure clears the event's
    /// history.
    fn record_failure(&mut self, id: Uuid, sent: Instant, fault: FailureClass) -> u32 {
        if fault == FailureClass::Message {
            self.failures.remove(&id);
            return 0;
        }
        if self.failures.len() >= MAX_TRACKED_EVENTS {
            // Clearing the history is safe. It only makes each event's next failure count as a first failure.
            self.failures.clear();
        }
        let history = self.failures.entry(id).or_insert(FailureHistory { last: sent, times: 0 });
        history.last = history.last.max(sent);
        history.times = history.times.saturating_add(1);
        history.times
    }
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

/// Applies the table in the module documentation. `about` is `None` if there was no response.
fn failure_class(about: Option<ErrorKind>, evidence: Evidence) -> FailureClass {
    let Evidence {
        target_accepts,
        streak,
        isolated,
        sink_has_worked,
        accepted_since,
        elsewhere,
        accepted_later,
        accepted_later_elsewhere,
    } = evidence;
    match about {
        Some(ErrorKind::Message) => FailureClass::Message,
        Some(ErrorKind::Unclear) => FailureClass::Attempt,
        Some(ErrorKind::Place) if target_accepts || accepted_since => FailureClass::Nobody,
        Some(ErrorKind::Place) => FailureClass::Place,
        Some(ErrorKind::Sink) if accepted_later => FailureClass::Nobody,
        Some(ErrorKind::Sink) if accepted_later_elsewhere => FailureClass::Place,
        Some(ErrorKind::Sink | ErrorKind::Authentication) => FailureClass::Sink,
        // The message has failed again, but as one of many consecutive failures. The cause may be a new
        // outage, so do not make the event a dead letter yet.
        Some(ErrorKind::Content) if accepted_since && !target_accepts && streak >= OUTAGE_THRESHOLD => {
            FailureClass::Attempt
        }
        Some(ErrorKind::Content) if accepted_since || (target_accepts && isolated) => FailureClass::Message,
        Some(ErrorKind::Access) if accepted_since || (target_accepts && isolated) => FailureClass::Attempt,
        // `accepted_since` alone does not show that the message is the cause. The message may have been sent
        // during two separate outages, with a recovery in between.
        Some(ErrorKind::Load) if accepted_since && (target_accepts || streak < OUTAGE_THRESHOLD) => {
            FailureClass::Attempt
        }
        // Count a repeated timeout as an attempt only if the number of consecutive failures is low. Many
        // timeouts suggest a slow connection, even if messages succeeded on another connection.
        None if accepted_since && streak < OUTAGE_THRESHOLD => FailureClass::Attempt,
        _ if target_accepts => FailureClass::Nobody,
        _ if elsewhere => FailureClass::Place,
        Some(ErrorKind::Load) if streak < OUTAGE_THRESHOLD && sink_has_worked => FailureClass::Nobody,
        Some(ErrorKind::Content) if sink_has_worked && streak < MISCONFIGURATION_THRESHOLD => {
            FailureClass::Attempt
        }
        _ => FailureClass::Sink,
    }
}

/// The sends of a batch in chronological order, per target and for the whole sink.
#[derive(Default)]
struct Timelines<'a> {
    by_target: HashMap<(Scope, &'a str), Timeline>,
    all: Timeline,
    /// The two targets with the most recent successes, and the send times of those successes.
    last: [Option<(Instant, (Scope, &'a str))>; 2],
    /// The time halfway between the batch's first send and the start of classification.
    midpoint: Option<Instant>,
    /// The number of events outside this batch that have failed since the last successful send.
    earlier_failures: usize,
}

impl<'a> Timelines<'a> {
    fn new(
        batch: &'a [Message<'a>],
        reports: &[Report],
        remembered: &'a HashMap<(Scope, String), Instant>,
    ) -> Self {
        let mut timelines = Self::default();
        for (message, report) in
            batch.iter().zip(reports).filter(|(_, report)| report.seen != SendResult::Unsent)
        {
            let one = (report.sent, report.seen.is_accepted());
            timelines.all.push(one);
            if report.place != Scope::Sink {
                let target = (report.place, destination(message, report.place));
                timelines.by_target.entry(target).or_default().push(one);
            }
        }
        timelines.by_target.values_mut().for_each(|timeline| timeline.sort_unstable());
        timelines.all.sort_unstable();
        timelines.midpoint = timelines.all.first().map(|(first, _)| *first + first.elapsed() / 2);
        for ((scope, destination), at) in remembered {
            timelines.accepted_at((*scope, destination), *at);
        }
        let accepted = timelines.by_target.iter().filter_map(|(target, timeline)| {
            timeline.iter().rev().find(|(_, accepted)| *accepted).map(|(at, _)| (*target, *at))
        });
        for (target, at) in accepted.collect::<Vec<_>>() {
            timelines.accepted_at(target, at);
        }
        timelines
    }

    fn with_earlier_failures(self, earlier_failures: usize) -> Self {
        Self { earlier_failures, ..self }
    }

    fn accepted_at(&mut self, target: (Scope, &'a str), at: Instant) {
        let [first, second] = &mut self.last;
        let is_later = |entry: &Option<(Instant, _)>| entry.is_none_or(|(entry, _)| at > entry);
        if first.is_some_and(|(_, entry)| entry == target) {
            *first = (*first).max(Some((at, target)));
        } else if is_later(first) {
            *second = first.replace((at, target));
        } else if is_later(second) {
            *second = Some((at, target));
        }
    }

    fn of<'l>(&'l self, target: (Scope, &'l str)) -> &'l Timeline {
        self.by_target.get(&target).unwrap_or(&self.all)
    }

    /// Returns the send time of the last success at any other target. Always `None` for [`Scope::Sink`].
    fn elsewhere(&self, target: (Scope, &str)) -> Option<Instant> {
        let other_targets = self.last.iter().flatten().filter(|(_, other)| *other != target);
        other_targets.map(|(at, _)| *at).next().filter(|_| target.0 != Scope::Sink)
    }

    fn is_late(&self, sent: Instant) -> bool {
        self.midpoint.is_some_and(|midpoint| sent > midpoint)
    }
}

/// Returns the message's destination, or an empty string if `scope` is the whole sink.
fn destination<'m>(message: &'m Message<'_>, scope: Scope) -> &'m str {
    match scope {
        Scope::Sink => "",
        _ => message.destination.as_deref().unwrap_or_default(),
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
            Self::Nobody => "nobody",
            fault => fault.cause().as_str(),
        }
    }

    /// Returns the corresponding [`Cause`] for an [`Answer`].
    #[must_use]
    pub fn cause(self) -> Cause {
        match self {
            Self::Message => Cause::Message,
            Self::Attempt => Cause::Unclear,
            Self::Place | Self::Nobody => Cause::Destination,
            Self::Sink => Cause::Sink,
        }
    }
}

/// Classifies a batch without any history and converts the findings to [`Answer`]s.
pub(crate) fn answers(batch: &[Message<'_>], reports: Vec<Report>) -> Vec<Answer> {
    let answer = |finding| match finding {
        Finding::Accepted { receipt } => Answer::Acked { receipt },
        Finding::Unsent => Answer::Unsent,
        Finding::Refused(Failure { fault, error, retry_after, silent, .. }) => {
            Answer::Refused(Refusal { cause: fault.cause(), error, retry_after, silent })
        }
    };
    Classifier::default().judge(batch, reports).into_iter().map(answer).collect()
}

#[cfg(test)]
#[path = "classify_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "classify_simulation.rs"]
mod simulation;
