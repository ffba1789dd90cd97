//! Whose fault it is that a message was not accepted, for all sinks.
//!
//! A refusal alone does not tell: a wrong secret and a malformed event get the same 400. What tells is what others got, for
//! messages that were sent around the same time. "Place" is where the refusal holds: a destination, a partition of it, or the
//! whole sink.
//!
//! | the refusal is about | others pass there | it came before, and others passed since | only other places take any | nobody passes |
//! |---|---|---|---|---|
//! | the message | message | message | message | message |
//! | that is not said | attempt | attempt | attempt | attempt |
//! | its content | message ¹ | message | place | sink ² |
//! | who sends it | attempt ¹ | attempt | place | sink |
//! | how many come | nobody | attempt ⁵ | place | sink ³ |
//! | nothing: silence | nobody | attempt ⁵ | place | sink |
//! | its place | nobody | nobody | place | place |
//! | the sink | nobody ⁴ | sink | place ⁴ | sink |
//!
//! ¹ Of a few in a row. Many in a row are a time of trouble for all: a secret that was exchanged, a deployment. Then it is nobody's
//! fault, until the same message is refused again. ² One or two alone, of a sink that had taken others, use up an attempt.
//! ³ Nobody's while they are few. ⁴ Of those that were sent later: what a sink says of itself, it may not have known before.
//! ⁵ Of a few in a row, or, where an answer came, while others pass again: between two outages others pass, too.
//!
//! Where many were at fault for their content within a minute, and nothing has passed since, the next ones most likely are as well.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use crate::{Answer, Cause, ErrorKind, Message, Refusal, Report, Scope, SendError, SendResult};

/// So many refusals with nothing accepted between them are no longer about single messages.
pub(crate) const MANY: usize = 10;

/// What was accepted so shortly before counts as accepted at the same time.
const JUST_NOW: Duration = Duration::from_secs(1);

/// So long it counts that many were at fault.
const A_WHILE: Duration = Duration::from_secs(60);

/// Most messages that are remembered because nobody is to blame for them yet.
const MOST_DOUBTS: usize = 50_000;

/// Most places whose last acceptance is remembered.
const MOST_PLACES: usize = 1_000;

/// Whose fault it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureClass {
    /// The message's: it can never be delivered.
    Message,
    /// The message's, most likely: it has used up an attempt.
    Attempt,
    /// Its place's: whatever else goes there waits, and no attempt is counted.
    Place,
    /// The sink's: all of it waits, and no attempt is counted.
    Sink,
    /// Nobody's that is known yet: the message alone waits a moment, and no attempt is counted.
    Nobody,
}

/// What became of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    /// It was accepted.
    Accepted {
        /// Where it went, in the sink's own terms.
        receipt: Option<String>,
    },
    /// It was not accepted, or not known to be.
    Refused(Failure),
    /// It was never sent.
    Unsent,
}

/// Whose fault a refusal is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// Whose.
    pub fault: FailureClass,
    /// One line for `last_error` and the log.
    pub error: String,
    /// When to come back, where that was said.
    pub retry_after: Option<Duration>,
    /// No answer came.
    pub silent: bool,
    /// How often nobody was to blame for this message, this time included.
    pub doubts: u32,
}

impl Failure {
    /// Of a refusal without a wish for when to come back.
    #[must_use]
    pub fn new(fault: FailureClass, error: impl Into<String>) -> Self {
        Self { fault, error: error.into(), retry_after: None, silent: false, doubts: 0 }
    }
}

/// Judges the batches of one sink, and remembers what it needs for the next.
#[derive(Debug, Default)]
pub struct Classifier {
    /// When the last accepted message was sent, to each place and to any.
    places: HashMap<(Scope, String), Instant>,
    accepted: Option<Instant>,
    /// Messages that were refused without being to blame.
    doubts: HashMap<Uuid, Doubt>,
    /// Nothing was accepted since the sink was to blame.
    trouble: bool,
    /// Messages that were at fault while others passed, since none was, and when the last one was sent.
    guilty: usize,
    guilty_at: Option<Instant>,
}

/// So few messages that the sink refuses for what they hold, when it had taken others, are more likely at fault than its settings.
const LONE: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// When it was refused last.
    last: Instant,
    times: u32,
}

/// What others got for what was sent around the same time to the same place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Others {
    /// Some passed.
    pass: bool,
    /// How many were refused in a row.
    in_a_row: usize,
    /// Few were, and no time of trouble begins or ends with them.
    few: bool,
    /// The sink had taken some before.
    known: bool,
    /// This message had been refused, and others passed since.
    passed_since: bool,
    /// Some passed at another place.
    elsewhere: bool,
    /// Some that were sent later passed there, or elsewhere.
    later: bool,
    later_elsewhere: bool,
}

/// Messages to one place, in the order in which they were sent: when, and whether each was accepted.
type Line = Vec<(Instant, bool)>;

impl Classifier {
    /// Says for each message of a batch whose fault it is, where it was not accepted.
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
        // Sent late in a batch that was going well, and cut off with it.
        let cut_off =
            matches!(report.seen, SendResult::Silent { .. }) && in_batch.is_some() && lines.is_late(sent);
        // A time of trouble may end between this message and the next, and begin between the last batch and this one.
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

    /// How many messages beside these were refused since one was last accepted.
    fn refused_since(&self, batch: &[Message<'_>]) -> usize {
        let is_recent = |doubt: &Doubt| self.accepted.is_none_or(|at| doubt.last > at);
        let of_batch = |message: &Message<'_>| self.doubts.get(&message.event.id).is_some_and(is_recent);
        let all = self.doubts.values().filter(|doubt| is_recent(doubt)).count();
        all - batch.iter().filter(|message| of_batch(message)).count()
    }

    fn last_accepted(&self, (place, destination): (Scope, &str)) -> Option<Instant> {
        match place {
            Scope::Sink => self.accepted,
            // Only looked up after a refusal.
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
            // Most batches go to one place.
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
        // Who is told when to come back is not all of them.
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

    /// Remembers a message for which nobody is to blame; forgets one that has failed.
    fn doubt(&mut self, id: Uuid, sent: Instant, fault: FailureClass) -> u32 {
        if fault == FailureClass::Message {
            self.doubts.remove(&id);
            return 0;
        }
        if self.doubts.len() >= MOST_DOUBTS {
            // Each is then given the benefit of the doubt once more.
            self.doubts.clear();
        }
        let doubt = self.doubts.entry(id).or_insert(Doubt { last: sent, times: 0 });
        doubt.last = doubt.last.max(sent);
        doubt.times = doubt.times.saturating_add(1);
        doubt.times
    }
}

/// Whether it may be what the message holds that is refused.
fn is_about_the_message(about: Option<ErrorKind>) -> bool {
    matches!(about, Some(ErrorKind::Content | ErrorKind::Access))
}

/// Whether some were accepted and nobody was at fault.
fn are_all_good(findings: &[Finding]) -> bool {
    let accepted = findings.iter().any(|finding| matches!(finding, Finding::Accepted { .. }));
    accepted
        && !findings
            .iter()
            .any(|finding| matches!(finding.fault(), Some(FailureClass::Message | FailureClass::Attempt)))
}

impl SendError {
    /// What it means when everybody gets it, told to whoever is to mend that.
    fn of_all(mut self, fault: FailureClass) -> Self {
        if fault == FailureClass::Sink && self.about == ErrorKind::Content {
            self.error.push_str(
                ", and no event is accepted: are the signing secret, the clock and the format right?",
            );
        }
        self
    }
}

/// The table above; `None` is silence.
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
        // Many in a row may also be a second time of trouble.
        Some(ErrorKind::Content) if passed_since && !pass && in_a_row >= MANY => FailureClass::Attempt,
        Some(ErrorKind::Content) if passed_since || (pass && few) => FailureClass::Message,
        Some(ErrorKind::Access) if passed_since || (pass && few) => FailureClass::Attempt,
        // Between two outages others pass, too.
        Some(ErrorKind::Load) if passed_since && (pass || in_a_row < MANY) => FailureClass::Attempt,
        // Many at once are those that a slow connection had not come to at the end of its batch, whoever passed by another.
        None if passed_since && in_a_row < MANY => FailureClass::Attempt,
        _ if pass => FailureClass::Nobody,
        _ if elsewhere => FailureClass::Place,
        Some(ErrorKind::Load) if in_a_row < MANY && known => FailureClass::Nobody,
        Some(ErrorKind::Content) if known && in_a_row < LONE => FailureClass::Attempt,
        _ => FailureClass::Sink,
    }
}

/// What went to each place of a batch.
#[derive(Default)]
struct Lines<'a> {
    lines: HashMap<(Scope, &'a str), Line>,
    all: Line,
    /// The two places that accepted something last, and when that was sent.
    last: [Option<(Instant, (Scope, &'a str))>; 2],
    /// Half of the batch's time lies before it.
    half: Option<Instant>,
    /// Refused before, with nothing accepted since.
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

    /// When something was last accepted at another place. Whoever is refused by the whole sink has no other.
    fn elsewhere(&self, place: (Scope, &str)) -> Option<Instant> {
        let others = self.last.iter().flatten().filter(|(_, other)| *other != place);
        others.map(|(at, _)| *at).next().filter(|_| place.0 != Scope::Sink)
    }

    fn is_late(&self, sent: Instant) -> bool {
        self.half.is_some_and(|half| sent > half)
    }
}

/// The part of a place's name that is the message's.
fn destination<'m>(message: &'m Message<'_>, place: Scope) -> &'m str {
    match place {
        Scope::Sink => "",
        _ => message.destination.as_deref().unwrap_or_default(),
    }
}

impl Finding {
    /// Whose fault it is, if anybody's.
    #[must_use]
    pub fn fault(&self) -> Option<FailureClass> {
        match self {
            Self::Refused(blame) => Some(blame.fault),
            _ => None,
        }
    }
}

impl FailureClass {
    /// The value of the `cause` label in metrics and logs.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Nobody => "nobody",
            fault => fault.cause().as_str(),
        }
    }

    /// The cause that an [`Answer`] has for it.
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

/// Answers for a batch that is judged by itself.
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
