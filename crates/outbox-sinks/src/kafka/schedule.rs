//! One batch on its way: what may be sent next, and what the reports make of it. Pure; no client, no clock.

use std::collections::{HashMap, HashSet, VecDeque};

use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::Instant;

use super::Records;
use super::connection::Delivery;
use super::errors::{about, is_about_a_batch, is_silence};
use crate::{ErrorKind, Message, Report, Scope, SendError, SendResult};

/// What a message weighs on the wire beyond its bytes, at most: its own fields, and those of a header.
const MESSAGE_OVERHEAD: usize = 128;
const HEADER_OVERHEAD: usize = 10;

/// A batch while it is published.
///
/// Whole runs of a key are sent at once, in order. Two things stop a key for a while: a message larger than a batch,
/// which a broker may refuse for its size, is answered before the next of its key is sent; and a message that was
/// refused for its size or its content in the company of others is tried again alone, because a broker refuses batches,
/// not messages.
pub(super) struct Run<'m> {
    batch: &'m [Message<'m>],
    records: Records,
    key_of: Vec<usize>,
    /// Whether the next message of the key has another topic: one that takes it would get it again each time the first one refuses.
    goes_elsewhere_next: Vec<bool>,
    keys: Vec<Key>,
    ready: VecDeque<usize>,
    /// Refused in company.
    suspects: VecDeque<usize>,
    /// The suspect that is on its way.
    alone: Option<usize>,
    courses: Vec<Course>,
    /// Those that their key waits for.
    holds: Vec<bool>,
    outstanding: usize,
}

#[derive(Default)]
struct Key {
    holds: usize,
    stopped: bool,
    /// One was refused in company: what else the key gets may have to be sent again.
    is_mixed_up: bool,
    waiting: VecDeque<usize>,
}

/// How a message fared so far.
#[derive(Clone, Debug)]
struct Course {
    fate: Fate,
    /// When it was handed to the producer last.
    sent: Instant,
    /// Negative until the producer names one.
    partition: i32,
}

#[derive(Clone, Debug, PartialEq)]
enum Fate {
    Unsent,
    Sent,
    Accepted { offset: i64 },
    Silent,
    Refused(SendError),
}

/// How a publish ended, as far as silent messages are concerned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ending {
    /// Why the producer takes nothing more.
    pub(super) fatal: Option<String>,
    /// What went wrong last.
    pub(super) trouble: Option<String>,
}

fn goes_elsewhere_next(batch: &[Message<'_>], key_of: &[usize]) -> Vec<bool> {
    let mut next: HashMap<usize, usize> = HashMap::new();
    let mut goes = vec![false; batch.len()];
    for index in (0..batch.len()).rev() {
        let next = next.insert(key_of[index], index);
        goes[index] = next.is_some_and(|next| batch[next].destination != batch[index].destination);
    }
    goes
}

impl<'m> Run<'m> {
    pub(super) fn new(batch: &'m [Message<'m>], records: Records, began: Instant) -> Self {
        let mut numbers: HashMap<(&str, &str), usize> = HashMap::new();
        let mut key_of = Vec::with_capacity(batch.len());
        for message in batch {
            let next = numbers.len();
            let key = message.event.key();
            key_of.push(*numbers.entry(key).or_insert(next));
        }
        Self {
            batch,
            records,
            goes_elsewhere_next: goes_elsewhere_next(batch, &key_of),
            key_of,
            keys: numbers.iter().map(|_| Key::default()).collect(),
            ready: (0..batch.len()).collect(),
            suspects: VecDeque::new(),
            alone: None,
            courses: vec![Course { fate: Fate::Unsent, sent: began, partition: -1 }; batch.len()],
            holds: vec![false; batch.len()],
            outstanding: 0,
        }
    }

    /// Each topic once, in the order of the batch.
    pub(super) fn topics(&self) -> Vec<&'m str> {
        let mut topics: Vec<&str> = Vec::new();
        let mut last = None;
        for message in self.batch {
            let topic = message.destination.as_deref();
            if topic != last && topic.is_some_and(|topic| !topics.contains(&topic)) {
                topics.extend(topic);
            }
            last = topic;
        }
        topics
    }

    /// The same complaint about every message of a topic, none of which is sent.
    pub(super) fn refuse_topic(&mut self, topic: &str, complaint: &SendError) {
        for index in 0..self.batch.len() {
            if self.batch[index].destination.as_deref() == Some(topic) {
                self.refuse(index, complaint.clone());
            }
        }
    }

    /// The same complaint about every message of the batch.
    pub(super) fn refuse_all(&mut self, complaint: &SendError) {
        for index in 0..self.batch.len() {
            self.refuse(index, complaint.clone());
        }
    }

    /// The next message to send, with its topic.
    pub(super) fn next(&mut self) -> Option<(usize, &'m str, &'m Message<'m>)> {
        let index = self.next_index()?;
        let message = &self.batch[index];
        match message.destination.as_deref() {
            Some(topic) => Some((index, topic, message)),
            None => {
                self.refuse(index, SendError::new(ErrorKind::Message, "no destination: it names the topic"));
                self.next()
            }
        }
    }

    fn next_index(&mut self) -> Option<usize> {
        if self.alone.is_some() {
            return None;
        }
        while let Some(index) = self.ready.pop_front() {
            let key = &mut self.keys[self.key_of[index]];
            if key.stopped || self.courses[index].fate != Fate::Unsent {
                continue;
            }
            if key.holds == 0 {
                return Some(index);
            }
            key.waiting.push_back(index);
        }
        if self.outstanding > 0 {
            return None;
        }
        while let Some(index) = self.suspects.pop_front() {
            if !self.keys[self.key_of[index]].stopped {
                self.alone = Some(index);
                return Some(index);
            }
        }
        None
    }

    /// The message is in the producer's queue.
    pub(super) fn sent(&mut self, index: usize, at: Instant) {
        self.courses[index] = Course { fate: Fate::Sent, sent: at, partition: -1 };
        self.outstanding += 1;
        let is_large = self.weight(index) + self.overhead(index) > self.records.batch_size;
        if is_large || self.goes_elsewhere_next[index] {
            self.hold(index);
        }
    }

    /// The producer's queue is full: the message is next again.
    pub(super) fn put_back(&mut self, index: usize) {
        if self.alone.take().is_some() {
            self.suspects.push_front(index);
        } else {
            self.ready.push_front(index);
        }
    }

    /// The producer did not take the message.
    pub(super) fn not_taken(&mut self, index: usize, code: Code) {
        let refused = match code {
            Code::MessageSizeTooLarge => {
                let error = format!(
                    "the message has {} bytes with its headers, more than `max_message_bytes` = {}; make it smaller, \
                     or raise that option and the topic's `max.message.bytes`",
                    self.weight(index),
                    self.records.max_message_bytes
                );
                SendError::new(ErrorKind::Message, error)
            }
            code => self.refused(index, code),
        };
        self.reject(index, refused);
    }

    /// The message was not sent, for this reason.
    pub(super) fn reject(&mut self, index: usize, complaint: SendError) {
        if self.alone == Some(index) {
            self.alone = None;
        }
        self.refuse(index, complaint);
    }

    /// What the producer says about a message that was sent. Tells of one that was accepted and need not be sent again whatever
    /// becomes of those behind it.
    pub(super) fn report(&mut self, delivery: Delivery) -> Option<(usize, Report)> {
        let Delivery { index, partition, outcome } = delivery;
        let course = self.courses.get_mut(index).filter(|course| course.fate == Fate::Sent)?;
        course.partition = partition;
        self.outstanding -= 1;
        let alone = self.alone == Some(index);
        if alone {
            self.alone = None;
        }
        match outcome {
            Ok(offset) => {
                course.fate = Fate::Accepted { offset };
                let sent = course.sent;
                self.release(index);
                if offset >= 0 && !self.keys[self.key_of[index]].is_mixed_up {
                    let topic = self.batch[index].destination.as_deref().unwrap_or_default();
                    let seen = SendResult::Accepted { receipt: Some(receipt(topic, partition, offset)) };
                    return Some((index, Report::new(seen, sent).at(Scope::Partition(partition))));
                }
            }
            Err(code) if is_silence(code) => {
                course.fate = Fate::Silent;
                self.stop(index);
            }
            Err(code)
                if is_about_a_batch(code) && !alone && self.weight(index) <= self.records.batch_size =>
            {
                self.courses[index].fate = Fate::Unsent;
                self.keys[self.key_of[index]].is_mixed_up = true;
                self.hold(index);
                self.suspects.push_back(index);
            }
            Err(code) => {
                let complaint = self.refused(index, code);
                // Suspects that would meet with the same are not sent.
                match complaint.about {
                    ErrorKind::Sink => self.suspects.clear(),
                    ErrorKind::Place => self.refuse_suspects(index, &complaint),
                    _ => {}
                }
                self.refuse(index, complaint);
            }
        }
        None
    }

    /// The same complaint about the suspects of this message's topic.
    fn refuse_suspects(&mut self, index: usize, complaint: &SendError) {
        let batch = self.batch;
        for suspect in std::mem::take(&mut self.suspects) {
            if batch[suspect].destination == batch[index].destination {
                self.refuse(suspect, complaint.clone());
            } else {
                self.suspects.push_back(suspect);
            }
        }
    }

    /// Those of which nothing was heard at all are silent.
    pub(super) fn give_up(&mut self) {
        for index in 0..self.batch.len() {
            if self.courses[index].fate == Fate::Sent {
                self.courses[index].fate = Fate::Silent;
                self.stop(index);
            }
        }
    }

    /// Topics that did not do as they should: they are looked up again next time.
    pub(super) fn doubtful_topics(&self) -> impl Iterator<Item = &'m str> {
        let doubtful = |course: &Course| match &course.fate {
            Fate::Silent => true,
            Fate::Refused(complaint) => complaint.about == ErrorKind::Place,
            _ => false,
        };
        let batch = self.batch;
        let indices = self.courses.iter().enumerate().filter(move |(_, course)| doubtful(course));
        indices.filter_map(|(index, _)| batch[index].destination.as_deref())
    }

    /// One report a message.
    pub(super) fn reports(self, ending: &Ending) -> Vec<Report> {
        let taken = Taken::new(self.batch, &self.courses);
        let mut gaps = vec![false; self.keys.len()];
        let mut latest = vec![None; self.keys.len()];
        let mut reports = Vec::with_capacity(self.batch.len());
        for (index, course) in self.courses.into_iter().enumerate() {
            let topic = self.batch[index].destination.as_deref().unwrap_or_default();
            let gap = &mut gaps[self.key_of[index]];
            let Course { fate, sent, partition } = course;
            let seen = match fate {
                // It overtook one of its key that may be sent again: so will it, in its place.
                Fate::Accepted { .. } if *gap => SendResult::Unsent,
                Fate::Accepted { offset } if offset < 0 && taken.is_doubtful(topic, partition, sent) => {
                    SendResult::Unsent
                }
                Fate::Accepted { offset } => {
                    SendResult::Accepted { receipt: Some(receipt(topic, partition, offset)) }
                }
                Fate::Unsent | Fate::Sent => SendResult::Unsent,
                Fate::Refused(complaint) => SendResult::Refused(taken.judge(topic, complaint)),
                Fate::Silent => silence(ending),
            };
            // One before it was refused in company and sent again alone: it is behind this one now.
            let is_overtaken = seen.is_accepted() && latest[self.key_of[index]] > Some(sent);
            let seen = if is_overtaken { SendResult::Unsent } else { seen };
            latest[self.key_of[index]] = latest[self.key_of[index]].max(Some(sent));
            *gap |= !seen.is_accepted();
            let place = match &seen {
                SendResult::Refused(complaint) if complaint.about == ErrorKind::Place => Scope::Destination,
                _ if partition < 0 => Scope::Destination,
                _ => Scope::Partition(partition),
            };
            reports.push(Report::new(seen, sent).at(place));
        }
        reports
    }

    /// Its key goes no further in this batch.
    fn stop(&mut self, index: usize) {
        self.keys[self.key_of[index]].stopped = true;
    }

    fn refuse(&mut self, index: usize, complaint: SendError) {
        self.courses[index].fate = Fate::Refused(complaint);
        self.stop(index);
    }

    fn hold(&mut self, index: usize) {
        if !std::mem::replace(&mut self.holds[index], true) {
            self.keys[self.key_of[index]].holds += 1;
        }
    }

    fn release(&mut self, index: usize) {
        if !std::mem::take(&mut self.holds[index]) {
            return;
        }
        let key = &mut self.keys[self.key_of[index]];
        key.holds -= 1;
        if key.holds == 0 {
            while let Some(index) = key.waiting.pop_back() {
                self.ready.push_front(index);
            }
        }
    }

    fn refused(&self, index: usize, code: Code) -> SendError {
        let topic = self.batch[index].destination.as_deref().unwrap_or_default();
        let error = match code {
            Code::MessageSizeTooLarge | Code::MessageBatchTooLarge => format!(
                "the message has {} bytes with its headers, more than the topic {topic} takes; make it smaller, or raise \
                 the topic's `max.message.bytes` ({code})",
                self.weight(index)
            ),
            Code::InvalidTimestamp => format!(
                "the topic {topic} does not take the time of the records, which is the database's; is that clock right, and \
                 are the topic's `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms` wide enough? ({code})"
            ),
            Code::TopicAuthorizationFailed => {
                format!("no permission to write to the topic {topic}; allow WRITE and DESCRIBE ({code})")
            }
            code => format!("topic {topic}: {code}"),
        };
        SendError::new(about(code), error)
    }

    /// Bytes of key, headers and body.
    fn weight(&self, index: usize) -> usize {
        let message = &self.batch[index];
        let headers: usize = message.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        message.body.as_ref().map_or(0, bytes::Bytes::len) + message.event.aggregate_id.len() + headers
    }

    fn overhead(&self, index: usize) -> usize {
        MESSAGE_OVERHEAD + HEADER_OVERHEAD * self.batch[index].headers.len()
    }
}

/// What the topics of a batch took.
#[derive(Default)]
struct Taken<'m> {
    /// When the last message whose offset is known was sent, by topic and partition.
    written: HashMap<(&'m str, i32), Instant>,
    /// Topics that took more than tombstones.
    contents: HashSet<&'m str>,
}

impl<'m> Taken<'m> {
    fn new(batch: &'m [Message<'m>], courses: &[Course]) -> Self {
        let mut taken = Self::default();
        for (message, course) in batch.iter().zip(courses) {
            let Fate::Accepted { offset } = course.fate else { continue };
            let topic = message.destination.as_deref().unwrap_or_default();
            if message.body.is_some() {
                taken.contents.insert(topic);
            }
            if offset >= 0 {
                let last = taken.written.entry((topic, course.partition)).or_insert(course.sent);
                *last = course.sent.max(*last);
            }
        }
        taken
    }

    /// Whether a message without an offset may never have been written.
    ///
    /// When a request succeeds, librdkafka reports all before it as delivered that still waits to be sent again. Mostly the
    /// broker had it. But from a producer that is new to it a partition takes any request as the first, also one that
    /// overtook another.
    fn is_doubtful(&self, topic: &str, partition: i32, sent: Instant) -> bool {
        self.written.get(&(topic, partition)).is_some_and(|written| *written >= sent)
    }

    /// A topic that takes no contents at all is not the fault of any.
    fn judge(&self, topic: &str, refused: SendError) -> SendError {
        if refused.about != ErrorKind::Content || self.contents.contains(topic) {
            return refused;
        }
        let error = format!("{}, as all others here; does the topic want registered schemas?", refused.error);
        SendError::new(ErrorKind::Place, error)
    }
}

fn receipt(topic: &str, partition: i32, offset: i64) -> String {
    // A message that the broker had from an earlier try can be acknowledged without an offset.
    if offset < 0 { format!("{topic}/{partition}") } else { format!("{topic}/{partition}@{offset}") }
}

/// The producer failed: whatever it had is the sink's to answer for.
pub(super) fn fatal_complaint(error: &str) -> SendError {
    SendError::new(ErrorKind::Sink, format!("{error}; the next batch gets a new producer"))
}

fn silence(ending: &Ending) -> SendResult {
    if let Some(fatal) = &ending.fatal {
        return SendResult::Refused(fatal_complaint(fatal));
    }
    let error = match &ending.trouble {
        Some(trouble) => format!("no answer before the deadline; last error: {trouble}"),
        None => "no answer before the deadline".to_owned(),
    };
    SendResult::Silent { error }
}

#[cfg(test)]
#[path = "schedule_tests.rs"]
mod tests;
