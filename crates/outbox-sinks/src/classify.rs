//! Determines the cause of failed sends, in the same way for all sinks.
//!
//! An error alone is often ambiguous: a wrong signing secret and a malformed event both produce HTTP 400. The
//! classifier therefore compares each failure with other sends from around the same time. It groups sends by
//! *target*: a destination, one of its partitions, or the whole sink (see [`Scope`]).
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
//! 4. Only messages sent after this one count, because the sink may have only just become unavailable.
//! 5. Only for fewer than ten consecutive failures, or for `Load` while other messages are being accepted.
//!    Otherwise the message may simply have been caught in two separate outages.
//!
//! A backlog of invalid events must not look like an outage. Once ten `Content` or `Access` errors have been
//! attributed to individual messages, further ones are `Attempt` instead of `Sink`. This ends one minute
//! after the last such attribution, or when a batch succeeds.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use crate::{Answer, Cause, ErrorKind, Message, Refusal, Report, Scope, SendError, SendResult};

/// The number of consecutive failures that suggests an outage rather than problems with individual messages.
pub(crate) const MANY: usize = 10;

/// A successful send at most this long before a failed one counts as simultaneous.
const JUST_NOW: Duration = Duration::from_secs(1);

/// How long after a series of invalid messages further rejections are also attributed to the message.
const A_WHILE: Duration = Duration::from_secs(60);

/// The maximum number of events whose failure history is kept.
const MOST_DOUBTS: usize = 50_000;

/// The maximum number of targets whose last successful send is kept.
const MOST_PLACES: usize = 1_000;

/// The classified cause of a failed send, which determines how the event is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureClass {
    /// The message can never be delivered.
    Message,
    /// The message probably caused the failure, which counts as an attempt.
    Attempt,
    /// The destination or partition is unavailable. All of its events wait, and no attempt is counted.
    Place,
    /// The sink is unavailable. All events wait, and no attempt is counted.
    Sink,
    /// The cause is not known yet. Only this event is snoozed, and no attempt is counted.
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
    /// Whether the send got no definite response, so that the message may have been delivered.
    pub silent: bool,
    /// How many failures the classifier has seen for this event, including this one. Zero for
    /// [`FailureClass::Message`].
    pub doubts: u32,
}

impl Failure {
    /// Creates a failure without a requested retry delay.
    #[must_use]
    pub fn new(fault: FailureClass, error: impl Into<String>) -> Self {
        Self { fault, error: error.into(), retry_after: None, silent: false, doubts: 0 }
    }
}

/// Classifies the failed sends of one sink, using history from earlier batches.
#[derive(Debug, Default)]
pub struct Classifier {
    /// The send time of the last accepted message, per target.
    places: HashMap<(Scope, String), Instant>,
    /// The send time of the last accepted message, across all targets.
    accepted: Option<Instant>,
    /// The failure history of events that may be retried.
    doubts: HashMap<Uuid, Doubt>,
    /// Whether the sink was classified as unavailable and has accepted nothing since.
    trouble: bool,
    /// The number of content and access errors attributed to individual messages since the last successful
    /// batch.
    guilty: usize,
    /// The send time of the last message counted in `guilty`.
    guilty_at: Option<Instant>,
}

/// The number of consecutive content errors at which a previously working sink is considered misconfigured.
const LONE: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// When the last failed send started.
    last: Instant,
    times: u32,
}

/// What the other sends from around the same time reveal about one failed send.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Others {
    /// The same target accepted other messages around the same time.
    pass: bool,
    /// The number of consecutive failures, including this one.
    in_a_row: usize,
    /// There were few consecutive failures, and they are not the start or end of an outage.
    few: bool,
    /// The sink has accepted a message before, or has requested a retry delay for this one.
    known: bool,
    /// This message has failed before, and the target has accepted others since.
    passed_since: bool,
    /// Another target accepted messages around the same time.
    elsewhere: bool,
    /// The same target accepted a message that was sent later.
    later: bool,
    /// Another target accepted a message that was sent later.
    later_elsewhere: bool,
}

/// The sends to one target in chronological order, each with its time and whether it was accepted.
type Line = Vec<(Instant, bool)>;

impl Classifier {
    /// Classifies the reports of a batch and returns one finding per message, in batch order.
    pub fn judge(&mut self, batch: &[Message<'_>], reports: Vec<Report>) -> Vec<Finding> {
        let refused =
            |report: &Report| matches!(report.seen, SendResult::Refused(_) | SendResult::Silent { .. });
        let lines = match reports.iter().any(refused) {
            true => Lines::new(batch, &reports, &self.places).after(self.refused_since(batch)),
            false => Lines::default(),
        };
        let others: Vec<Others> = batch
            .iter()
            .zip(&reports)
            .map(|(message, report)| match refused(report) {
                true => self.others(&lines, message, report),
                false => Others::default(),
            })
            .collect();
        self.remember_accepted(batch, &reports);
        let findings: Vec<Finding> = batch
            .iter()
            .zip(reports)
            .zip(others)
            .map(|((message, report), others)| self.find(message, report, others))
            .collect();
        if are_all_good(&findings) {
            self.guilty = 0;
        }
        self.trouble = match findings.iter().any(|finding| matches!(finding, Finding::Accepted { .. })) {
            true => false,
            false => {
                self.trouble || findings.iter().any(|finding| finding.fault() == Some(FailureClass::Sink))
            }
        };
        findings
    }

    fn others(&self, lines: &Lines<'_>, message: &Message<'_>, report: &Report) -> Others {
        let place = (report.place, destination(message, report.place));
        let line = lines.of(place);
        let sent = report.sent;
        let here = line.partition_point(|(at, _)| *at < sent);
        let before = line[..here].iter().rev().position(|(_, accepted)| *accepted);
        let after = line[here..].iter().position(|(_, accepted)| *accepted);
        let in_a_row = before.unwrap_or(here + lines.earlier) + after.unwrap_or(line.len() - here);
        let remembered = self.last_accepted(place);
        let in_batch = before.map(|steps| line[here - 1 - steps].0);
        let last_before = in_batch.max(remembered.filter(|at| *at <= sent));
        let is_just_now = |at: Option<Instant>| at.is_some_and(|at| at + JUST_NOW >= sent);
        let after = after.is_some() || remembered.is_some_and(|at| at > sent);
        let few = in_a_row < MANY;
        // The batch was succeeding, but this message was sent late and probably just ran out of time.
        let cut_off =
            matches!(report.seen, SendResult::Silent { .. }) && in_batch.is_some() && lines.is_late(sent);
        // A later success may only mark the end of an outage, and an outage may have begun since the previous
        // batch. Require a success that neither case explains.
        let settled = (!self.trouble && after) || is_just_now(in_batch);
        Others {
            pass: after || (few && is_just_now(last_before)) || cut_off,
            in_a_row,
            few: few && settled,
            known: self.accepted.is_some(),
            passed_since: self
                .doubts
                .get(&message.event.id)
                .is_some_and(|doubt| last_before.is_some_and(|at| at > doubt.last)),
            elsewhere: is_just_now(lines.elsewhere(place)),
            later: line[here..].iter().any(|(at, accepted)| *accepted && *at > sent),
            later_elsewhere: lines.elsewhere(place).is_some_and(|at| at > sent),
        }
    }

    /// Returns the number of events outside this batch that have failed since the last successful send.
    fn refused_since(&self, batch: &[Message<'_>]) -> usize {
        let is_recent = |doubt: &Doubt| self.accepted.is_none_or(|at| doubt.last > at);
        let of_batch = |message: &Message<'_>| self.doubts.get(&message.event.id).is_some_and(is_recent);
        let all = self.doubts.values().filter(|doubt| is_recent(doubt)).count();
        all - batch.iter().filter(|message| of_batch(message)).count()
    }

    fn last_accepted(&self, (place, destination): (Scope, &str)) -> Option<Instant> {
        match place {
            Scope::Sink => self.accepted,
            // This allocates, but runs only after a failure.
            _ => self.places.get(&(place, destination.to_owned())).copied(),
        }
    }

    fn remember_accepted(&mut self, batch: &[Message<'_>], reports: &[Report]) {
        let mut last: Option<((Scope, &str), Instant)> = None;
        for (message, report) in batch.iter().zip(reports).filter(|(_, report)| report.seen.is_accepted()) {
            if !self.doubts.is_empty() {
                self.doubts.remove(&message.event.id);
            }
            let place = (report.place, destination(message, report.place));
            // Most batches have a single target, so update the map only when the target changes.
            last = match last {
                Some((same, at)) if same == place => Some((place, at.max(report.sent))),
                other => {
                    self.remember_place(other);
                    Some((place, report.sent))
                }
            };
        }
        self.remember_place(last);
    }

    fn remember_place(&mut self, accepted: Option<((Scope, &str), Instant)>) {
        let Some(((place, destination), sent)) = accepted else { return };
        self.accepted = self.accepted.max(Some(sent));
        if place == Scope::Sink {
            return;
        }
        if self.places.len() >= MOST_PLACES {
            self.places.clear();
        }
        let last = self.places.entry((place, destination.to_owned())).or_insert(sent);
        *last = sent.max(*last);
    }

    fn find(&mut self, message: &Message<'_>, report: Report, others: Others) -> Finding {
        let (about, silent, complaint) = match report.seen {
            SendResult::Accepted { receipt } => return Finding::Accepted { receipt },
            SendResult::Unsent => return Finding::Unsent,
            SendResult::Silent { error } => (None, true, SendError::new(ErrorKind::Unclear, error)),
            SendResult::Refused(complaint) => (Some(complaint.about), false, complaint),
        };
        // A requested retry delay shows that the sink is running, and may apply to this message only.
        let known = others.known || complaint.retry_after.is_some();
        let others = Others { known, ..others };
        let others_pass = others.pass || others.passed_since;
        let fault = match fault(about, others) {
            FailureClass::Sink if is_about_the_message(about) && self.were_many_guilty(report.sent) => {
                FailureClass::Attempt
            }
            fault => fault,
        };
        if others_pass && is_about_the_message(about) && fault != FailureClass::Nobody {
            self.guilty += 1;
            self.guilty_at = Some(report.sent);
        }
        let complaint = complaint.of_all(fault);
        let doubts = self.doubt(message.event.id, report.sent, fault);
        let SendError { error, retry_after, .. } = complaint;
        Finding::Refused(Failure { fault, error, retry_after, silent, doubts })
    }

    fn were_many_guilty(&self, now: Instant) -> bool {
        self.guilty >= MANY && self.guilty_at.is_some_and(|at| at + A_WHILE >= now)
    }

    /// Records a failure and returns the event's failure count. A permanent failure clears its history.
    fn doubt(&mut self, id: Uuid, sent: Instant, fault: FailureClass) -> u32 {
        if fault == FailureClass::Message {
            self.doubts.remove(&id);
            return 0;
        }
        if self.doubts.len() >= MOST_DOUBTS {
            // This is safe: the next failure of each event is merely treated as its first.
            self.doubts.clear();
        }
        let doubt = self.doubts.entry(id).or_insert(Doubt { last: sent, times: 0 });
        doubt.last = doubt.last.max(sent);
        doubt.times = doubt.times.saturating_add(1);
        doubt.times
    }
}

/// Returns whether this kind of error can be caused by either the message or the sink's configuration.
fn is_about_the_message(about: Option<ErrorKind>) -> bool {
    matches!(about, Some(ErrorKind::Content | ErrorKind::Access))
}

/// Returns whether the batch had at least one success and no failure attributed to a message.
fn are_all_good(findings: &[Finding]) -> bool {
    let accepted = findings.iter().any(|finding| matches!(finding, Finding::Accepted { .. }));
    accepted
        && !findings
            .iter()
            .any(|finding| matches!(finding.fault(), Some(FailureClass::Message | FailureClass::Attempt)))
}

impl SendError {
    /// Appends a hint for the operator if the sink rejects the content of every message.
    fn of_all(mut self, fault: FailureClass) -> Self {
        if fault == FailureClass::Sink && self.about == ErrorKind::Content {
            self.error.push_str(
                ", and no event is accepted: are the signing secret, the clock and the format right?",
            );
        }
        self
    }
}

/// Applies the table in the module documentation. `about` is `None` if there was no response.
fn fault(about: Option<ErrorKind>, others: Others) -> FailureClass {
    let Others { pass, in_a_row, few, known, passed_since, elsewhere, later, later_elsewhere } = others;
    match about {
        Some(ErrorKind::Message) => FailureClass::Message,
        Some(ErrorKind::Unclear) => FailureClass::Attempt,
        Some(ErrorKind::Place) if pass || passed_since => FailureClass::Nobody,
        Some(ErrorKind::Place) => FailureClass::Place,
        Some(ErrorKind::Sink) if later => FailureClass::Nobody,
        Some(ErrorKind::Sink) if later_elsewhere => FailureClass::Place,
        Some(ErrorKind::Sink) => FailureClass::Sink,
        // Many consecutive failures may be a second outage, so do not create dead letters yet.
        Some(ErrorKind::Content) if passed_since && !pass && in_a_row >= MANY => FailureClass::Attempt,
        Some(ErrorKind::Content) if passed_since || (pass && few) => FailureClass::Message,
        Some(ErrorKind::Access) if passed_since || (pass && few) => FailureClass::Attempt,
        // Successes since the last failure are not enough, because they also occur between two outages.
        Some(ErrorKind::Load) if passed_since && (pass || in_a_row < MANY) => FailureClass::Attempt,
        // Many timeouts at once suggest a slow connection that did not finish its batch, even if messages
        // succeeded on another connection.
        None if passed_since && in_a_row < MANY => FailureClass::Attempt,
        _ if pass => FailureClass::Nobody,
        _ if elsewhere => FailureClass::Place,
        Some(ErrorKind::Load) if in_a_row < MANY && known => FailureClass::Nobody,
        Some(ErrorKind::Content) if known && in_a_row < LONE => FailureClass::Attempt,
        _ => FailureClass::Sink,
    }
}

/// The timelines of a batch, per target and for the whole sink.
#[derive(Default)]
struct Lines<'a> {
    lines: HashMap<(Scope, &'a str), Line>,
    all: Line,
    /// The two targets with the most recent successes, and the send times of those successes.
    last: [Option<(Instant, (Scope, &'a str))>; 2],
    /// The midpoint between the batch's first send and its classification.
    half: Option<Instant>,
    /// The number of events outside this batch that have failed since the last successful send.
    earlier: usize,
}

impl<'a> Lines<'a> {
    fn new(
        batch: &'a [Message<'a>],
        reports: &[Report],
        remembered: &'a HashMap<(Scope, String), Instant>,
    ) -> Self {
        let mut lines = Self::default();
        for (message, report) in
            batch.iter().zip(reports).filter(|(_, report)| report.seen != SendResult::Unsent)
        {
            let one = (report.sent, report.seen.is_accepted());
            lines.all.push(one);
            if report.place != Scope::Sink {
                let place = (report.place, destination(message, report.place));
                lines.lines.entry(place).or_default().push(one);
            }
        }
        lines.lines.values_mut().for_each(|line| line.sort_unstable());
        lines.all.sort_unstable();
        lines.half = lines.all.first().map(|(first, _)| *first + first.elapsed() / 2);
        for ((place, destination), at) in remembered {
            lines.accepted_at((*place, destination), *at);
        }
        let accepted = lines.lines.iter().filter_map(|(place, line)| {
            line.iter().rev().find(|(_, accepted)| *accepted).map(|(at, _)| (*place, *at))
        });
        for (place, at) in accepted.collect::<Vec<_>>() {
            lines.accepted_at(place, at);
        }
        lines
    }

    fn after(self, earlier: usize) -> Self {
        Self { earlier, ..self }
    }

    fn accepted_at(&mut self, place: (Scope, &'a str), at: Instant) {
        let [first, second] = &mut self.last;
        let is_later = |known: &Option<(Instant, _)>| known.is_none_or(|(known, _)| at > known);
        if first.is_some_and(|(_, known)| known == place) {
            *first = (*first).max(Some((at, place)));
        } else if is_later(first) {
            *second = first.replace((at, place));
        } else if is_later(second) {
            *second = Some((at, place));
        }
    }

    fn of<'l>(&'l self, place: (Scope, &'l str)) -> &'l Line {
        self.lines.get(&place).unwrap_or(&self.all)
    }

    /// Returns the send time of the last success at any other target. Always `None` for [`Scope::Sink`].
    fn elsewhere(&self, place: (Scope, &str)) -> Option<Instant> {
        let others = self.last.iter().flatten().filter(|(_, other)| *other != place);
        others.map(|(at, _)| *at).next().filter(|_| place.0 != Scope::Sink)
    }

    fn is_late(&self, sent: Instant) -> bool {
        self.half.is_some_and(|half| sent > half)
    }
}

/// Returns the destination that identifies a target together with its scope. Empty for [`Scope::Sink`].
fn destination<'m>(message: &'m Message<'_>, place: Scope) -> &'m str {
    match place {
        Scope::Sink => "",
        _ => message.destination.as_deref().unwrap_or_default(),
    }
}

impl Finding {
    /// Returns the failure class, or `None` if the message was accepted or not sent.
    #[must_use]
    pub fn fault(&self) -> Option<FailureClass> {
        match self {
            Self::Refused(blame) => Some(blame.fault),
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
