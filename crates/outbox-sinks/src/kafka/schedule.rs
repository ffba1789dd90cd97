//! One batch on its way: what may be sent next, and what the reports make of it. Pure; no client, no clock.

use std::collections::{HashMap, HashSet, VecDeque};

use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::Instant;

use super::RecordSettings;
use super::connection::Delivery;
use super::errors::{error_kind, is_batch_error, is_unacknowledged};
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
pub(super) struct Schedule<'m> {
    batch: &'m [Message<'m>],
    records: RecordSettings,
    key_of: Vec<usize>,
    /// Whether the next message of the key has another topic: one that takes it would get it again each time the first one refuses.
    next_changes_topic: Vec<bool>,
    keys: Vec<KeyState>,
    ready: VecDeque<usize>,
    /// Refused in company.
    suspects: VecDeque<usize>,
    /// The suspect that is on its way.
    isolated: Option<usize>,
    states: Vec<MessageState>,
    /// Those that their key waits for.
    holds: Vec<bool>,
    outstanding: usize,
}

#[derive(Default)]
struct KeyState {
    holds: usize,
    stopped: bool,
    /// One was refused in company: what else the key gets may have to be sent again.
    may_be_reordered: bool,
    waiting: VecDeque<usize>,
}

/// How a message fared so far.
#[derive(Clone, Debug)]
struct MessageState {
    status: Status,
    /// When it was handed to the producer last.
    sent: Instant,
    /// Negative until the producer names one.
    partition: i32,
}

#[derive(Clone, Debug, PartialEq)]
enum Status {
    Unsent,
    Sent,
    Accepted { offset: i64 },
    TimedOut,
    Refused(SendError),
}

/// How a publish ended, as far as silent messages are concerned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ProducerErrors {
    /// Why the producer takes nothing more.
    pub(super) fatal: Option<String>,
    /// What went wrong last.
    pub(super) last_error: Option<String>,
}

fn next_changes_topic(batch: &[Message<'_>], key_of: &[usize]) -> Vec<bool> {
    let mut next: HashMap<usize, usize> = HashMap::new();
    let mut changes = vec![false; batch.len()];
    for index in (0..batch.len()).rev() {
        let next = next.insert(key_of[index], index);
        changes[index] = next.is_some_and(|next| batch[next].destination != batch[index].destination);
    }
    changes
}

impl<'m> Schedule<'m> {
    pub(super) fn new(batch: &'m [Message<'m>], records: RecordSettings, began: Instant) -> Self {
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
            next_changes_topic: next_changes_topic(batch, &key_of),
            key_of,
            keys: numbers.iter().map(|_| KeyState::default()).collect(),
            ready: (0..batch.len()).collect(),
            suspects: VecDeque::new(),
            isolated: None,
            states: vec![MessageState { status: Status::Unsent, sent: began, partition: -1 }; batch.len()],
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
    pub(super) fn refuse_topic(&mut self, topic: &str, send_error: &SendError) {
        for index in 0..self.batch.len() {
            if self.batch[index].destination.as_deref() == Some(topic) {
                self.refuse(index, send_error.clone());
            }
        }
    }

    /// The same complaint about every message of the batch.
    pub(super) fn refuse_all(&mut self, send_error: &SendError) {
        for index in 0..self.batch.len() {
            self.refuse(index, send_error.clone());
        }
    }

    /// The next message to send, with its topic.
    pub(super) fn next(&mut self) -> Option<(usize, &'m str, &'m Message<'m>)> {
        let index = self.next_index()?;
        let message = &self.batch[index];
        match message.destination.as_deref() {
            Some(topic) => Some((index, topic, message)),
            None => {
                self.refuse(
                    index,
                    SendError::new(ErrorKind::Message, "no destination: set it to a topic name"),
                );
                self.next()
            }
        }
    }

    fn next_index(&mut self) -> Option<usize> {
        if self.isolated.is_some() {
            return None;
        }
        while let Some(index) = self.ready.pop_front() {
            let key = &mut self.keys[self.key_of[index]];
            if key.stopped || self.states[index].status != Status::Unsent {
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
                self.isolated = Some(index);
                return Some(index);
            }
        }
        None
    }

    /// The message is in the producer's queue.
    pub(super) fn sent(&mut self, index: usize, at: Instant) {
        self.states[index] = MessageState { status: Status::Sent, sent: at, partition: -1 };
        self.outstanding += 1;
        let is_large = self.size(index) + self.overhead(index) > self.records.batch_size;
        if is_large || self.next_changes_topic[index] {
            self.hold(index);
        }
    }

    /// The producer's queue is full: the message is next again.
    pub(super) fn requeue(&mut self, index: usize) {
        if self.isolated.take().is_some() {
            self.suspects.push_front(index);
        } else {
            self.ready.push_front(index);
        }
    }

    /// The producer did not take the message.
    pub(super) fn enqueue_failed(&mut self, index: usize, code: Code) {
        let refused = match code {
            Code::MessageSizeTooLarge => {
                let error = format!(
                    "the message is {} bytes including headers, which exceeds `max_message_bytes` = {}; \
                     make it smaller, or raise that option and the topic's `max.message.bytes`",
                    self.size(index),
                    self.records.max_message_bytes
                );
                SendError::new(ErrorKind::Message, error)
            }
            code => self.describe_error(index, code),
        };
        self.reject(index, refused);
    }

    /// The message was not sent, for this reason.
    pub(super) fn reject(&mut self, index: usize, send_error: SendError) {
        if self.isolated == Some(index) {
            self.isolated = None;
        }
        self.refuse(index, send_error);
    }

    /// What the producer says about a message that was sent. Tells of one that was accepted and need not be sent again whatever
    /// becomes of those behind it.
    pub(super) fn report(&mut self, delivery: Delivery) -> Option<(usize, Report)> {
        let Delivery { index, partition, outcome } = delivery;
        let state = self.states.get_mut(index).filter(|state| state.status == Status::Sent)?;
        state.partition = partition;
        self.outstanding -= 1;
        let isolated = self.isolated == Some(index);
        if isolated {
            self.isolated = None;
        }
        match outcome {
            Ok(offset) => {
                state.status = Status::Accepted { offset };
                let sent = state.sent;
                self.release(index);
                if offset >= 0 && !self.keys[self.key_of[index]].may_be_reordered {
                    let topic = self.batch[index].destination.as_deref().unwrap_or_default();
                    let result = SendResult::Accepted { receipt: Some(receipt(topic, partition, offset)) };
                    return Some((index, Report::new(result, sent).at(Scope::Partition(partition))));
                }
            }
            Err(code) if is_unacknowledged(code) => {
                state.status = Status::TimedOut;
                self.stop(index);
            }
            Err(code) if is_batch_error(code) && !isolated && self.size(index) <= self.records.batch_size => {
                self.states[index].status = Status::Unsent;
                self.keys[self.key_of[index]].may_be_reordered = true;
                self.hold(index);
                self.suspects.push_back(index);
            }
            Err(code) => {
                let send_error = self.describe_error(index, code);
                // Suspects that would meet with the same are not sent.
                match send_error.about {
                    ErrorKind::Sink => self.suspects.clear(),
                    ErrorKind::Place => self.refuse_suspects(index, &send_error),
                    _ => {}
                }
                self.refuse(index, send_error);
            }
        }
        None
    }

    /// The same complaint about the suspects of this message's topic.
    fn refuse_suspects(&mut self, index: usize, send_error: &SendError) {
        let batch = self.batch;
        for suspect in std::mem::take(&mut self.suspects) {
            if batch[suspect].destination == batch[index].destination {
                self.refuse(suspect, send_error.clone());
            } else {
                self.suspects.push_back(suspect);
            }
        }
    }

    /// Those of which nothing was heard at all are silent.
    pub(super) fn time_out_pending(&mut self) {
        for index in 0..self.batch.len() {
            if self.states[index].status == Status::Sent {
                self.states[index].status = Status::TimedOut;
                self.stop(index);
            }
        }
    }

    /// Topics that did not do as they should: they are looked up again next time.
    pub(super) fn stale_topics(&self) -> impl Iterator<Item = &'m str> {
        let doubtful = |state: &MessageState| match &state.status {
            Status::TimedOut => true,
            Status::Refused(send_error) => send_error.about == ErrorKind::Place,
            _ => false,
        };
        let batch = self.batch;
        let indices = self.states.iter().enumerate().filter(move |(_, state)| doubtful(state));
        indices.filter_map(|(index, _)| batch[index].destination.as_deref())
    }

    /// One report a message.
    pub(super) fn reports(self, producer_errors: &ProducerErrors) -> Vec<Report> {
        let accepted = AcceptedRecords::new(self.batch, &self.states);
        let mut gaps = vec![false; self.keys.len()];
        let mut latest = vec![None; self.keys.len()];
        let mut reports = Vec::with_capacity(self.batch.len());
        for (index, state) in self.states.into_iter().enumerate() {
            let topic = self.batch[index].destination.as_deref().unwrap_or_default();
            let gap = &mut gaps[self.key_of[index]];
            let MessageState { status, sent, partition } = state;
            let result = match status {
                // It overtook one of its key that may be sent again: so will it, in its place.
                Status::Accepted { .. } if *gap => SendResult::Unsent,
                Status::Accepted { offset } if offset < 0 && accepted.may_be_lost(topic, partition, sent) => {
                    SendResult::Unsent
                }
                Status::Accepted { offset } => {
                    SendResult::Accepted { receipt: Some(receipt(topic, partition, offset)) }
                }
                Status::Unsent | Status::Sent => SendResult::Unsent,
                Status::Refused(send_error) => SendResult::Refused(accepted.reclassify(topic, send_error)),
                Status::TimedOut => timeout_result(producer_errors),
            };
            // One before it was refused in company and sent again alone: it is behind this one now.
            let is_overtaken = result.is_accepted() && latest[self.key_of[index]] > Some(sent);
            let result = if is_overtaken { SendResult::Unsent } else { result };
            latest[self.key_of[index]] = latest[self.key_of[index]].max(Some(sent));
            *gap |= !result.is_accepted();
            let scope = match &result {
                SendResult::Refused(send_error) if send_error.about == ErrorKind::Place => Scope::Destination,
                _ if partition < 0 => Scope::Destination,
                _ => Scope::Partition(partition),
            };
            reports.push(Report::new(result, sent).at(scope));
        }
        reports
    }

    /// Its key goes no further in this batch.
    fn stop(&mut self, index: usize) {
        self.keys[self.key_of[index]].stopped = true;
    }

    fn refuse(&mut self, index: usize, send_error: SendError) {
        self.states[index].status = Status::Refused(send_error);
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

    fn describe_error(&self, index: usize, code: Code) -> SendError {
        let topic = self.batch[index].destination.as_deref().unwrap_or_default();
        let error = match code {
            Code::MessageSizeTooLarge | Code::MessageBatchTooLarge => format!(
                "the message is {} bytes including headers, which exceeds the limit of topic {topic}; make \
                 it smaller, or raise the topic's `max.message.bytes` ({code})",
                self.size(index)
            ),
            Code::InvalidTimestamp => format!(
                "topic {topic} rejected the record timestamp; check the database clock and the topic's \
                 `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms` ({code})"
            ),
            Code::TopicAuthorizationFailed => {
                format!("no permission to write to topic {topic}; grant WRITE and DESCRIBE ({code})")
            }
            code => format!("topic {topic}: {code}"),
        };
        SendError::new(error_kind(code), error)
    }

    /// Bytes of key, headers and body.
    fn size(&self, index: usize) -> usize {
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
struct AcceptedRecords<'m> {
    /// When the last message whose offset is known was sent, by topic and partition.
    written: HashMap<(&'m str, i32), Instant>,
    /// Topics that took more than tombstones.
    topics_with_payloads: HashSet<&'m str>,
}

impl<'m> AcceptedRecords<'m> {
    fn new(batch: &'m [Message<'m>], states: &[MessageState]) -> Self {
        let mut accepted = Self::default();
        for (message, state) in batch.iter().zip(states) {
            let Status::Accepted { offset } = state.status else { continue };
            let topic = message.destination.as_deref().unwrap_or_default();
            if message.body.is_some() {
                accepted.topics_with_payloads.insert(topic);
            }
            if offset >= 0 {
                let last = accepted.written.entry((topic, state.partition)).or_insert(state.sent);
                *last = state.sent.max(*last);
            }
        }
        accepted
    }

    /// Whether a message without an offset may never have been written.
    ///
    /// When a request succeeds, librdkafka reports all before it as delivered that still waits to be sent again. Mostly the
    /// broker had it. But from a producer that is new to it a partition takes any request as the first, also one that
    /// overtook another.
    fn may_be_lost(&self, topic: &str, partition: i32, sent: Instant) -> bool {
        self.written.get(&(topic, partition)).is_some_and(|written| *written >= sent)
    }

    /// A topic that takes no contents at all is not the fault of any.
    fn reclassify(&self, topic: &str, refused: SendError) -> SendError {
        if refused.about != ErrorKind::Content || self.topics_with_payloads.contains(topic) {
            return refused;
        }
        let error = format!(
            "{}; the topic accepted no record with a payload in this batch. Check whether it enforces \
             schema validation",
            refused.error
        );
        SendError::new(ErrorKind::Place, error)
    }
}

fn receipt(topic: &str, partition: i32, offset: i64) -> String {
    // A message that the broker had from an earlier try can be acknowledged without an offset.
    if offset < 0 { format!("{topic}/{partition}") } else { format!("{topic}/{partition}@{offset}") }
}

/// The producer failed: whatever it had is the sink's to answer for.
pub(super) fn fatal_send_error(error: &str) -> SendError {
    SendError::new(ErrorKind::Sink, format!("{error}; the next batch will use a new producer"))
}

fn timeout_result(producer_errors: &ProducerErrors) -> SendResult {
    if let Some(fatal) = &producer_errors.fatal {
        return SendResult::Refused(fatal_send_error(fatal));
    }
    let error = match &producer_errors.last_error {
        Some(last_error) => format!("no response before the deadline; last error: {last_error}"),
        None => "no response before the deadline".to_owned(),
    };
    SendResult::Silent { error }
}

#[cfg(test)]
#[path = "schedule_tests.rs"]
mod tests;
