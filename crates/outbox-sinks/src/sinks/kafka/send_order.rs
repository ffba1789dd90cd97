//! Decides which message of a batch to send next, and turns Kafka delivery reports into results.
//!
//! This module performs no I/O and does not read the clock.

use std::collections::{HashMap, VecDeque};

use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::Instant;

use super::RecordSettings;
use super::connection::Delivery;
use super::errors::{error_kind, is_batch_error, is_unacknowledged};
use crate::interface::report::SharedCheck;
use crate::interface::{ErrorKind, Message, Report, Scope, SendError, SendResult};

/// Upper bounds on the encoding overhead of a record and of each header, in bytes.
const MESSAGE_OVERHEAD: usize = 128;
const HEADER_OVERHEAD: usize = 10;

/// The send state of one batch.
///
/// Messages with the same ordering key are normally sent in order without waiting for acknowledgements. In
/// three cases a message *holds* its key, which means that later messages with the same key are not sent
/// until this message is acknowledged:
///
/// - The message is larger than a producer batch, so the broker may reject it for its size.
/// - The next message with the same key goes to a different topic.
/// - The message is a *suspect*: its producer batch was rejected for size or content. Brokers reject whole
///   batches, so suspects are resent individually to find the one that caused the error.
pub(super) struct SendOrder<'m> {
    batch: &'m [Message<'m>],
    pub(super) records: RecordSettings,
    key_of: Vec<usize>,
    /// For each message, whether the next one with the same key goes to a different topic. If so, the second
    /// message waits until the first is acknowledged. Without this wait, the second would be duplicated every
    /// time the first is rejected and both are resent.
    next_changes_topic: Vec<bool>,
    keys: Vec<KeyState>,
    ready: VecDeque<usize>,
    /// Messages from rejected producer batches, waiting to be resent individually.
    suspects: VecDeque<usize>,
    /// The message from `suspects` that is currently being resent on its own. Nothing else is sent until its
    /// delivery report arrives.
    isolated: Option<usize>,
    states: Vec<MessageState>,
    /// For each message, whether it must be acknowledged before later messages with the same key are sent.
    holds: Vec<bool>,
    outstanding: usize,
}

#[derive(Default)]
struct KeyState {
    holds: usize,
    stopped: bool,
    /// Whether a message with this key was in a rejected producer batch. If so, later messages with this key
    /// may have been written first, and may need to be resent.
    may_be_reordered: bool,
    waiting: VecDeque<usize>,
}

/// The delivery state of one message.
#[derive(Clone, Debug)]
struct MessageState {
    status: Status,
    /// When the message was last passed to the producer.
    sent: Instant,
    /// The partition from the message's delivery report. Negative until the partition is known.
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

/// The producer's errors at the end of a batch, used in the error text for messages that were not
/// acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ProducerErrors {
    /// The fatal error that stopped the producer, if any.
    pub(super) fatal: Option<String>,
    /// The most recent client error, if any.
    pub(super) last_error: Option<String>,
    /// Whether the client could not connect to a broker.
    pub(super) connect_failed: bool,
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

impl<'m> SendOrder<'m> {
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

    /// Returns the distinct topics of the batch in order of first use.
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

    /// Marks all messages for `topic` as failed, so that they are not sent.
    pub(super) fn refuse_topic(&mut self, topic: &str, send_error: &SendError) {
        for index in 0..self.batch.len() {
            if self.batch[index].destination.as_deref() == Some(topic) {
                self.refuse(index, send_error.clone());
            }
        }
    }

    /// Fails every message in the batch with the same error.
    pub(super) fn refuse_all(&mut self, send_error: &SendError) {
        for index in 0..self.batch.len() {
            self.refuse(index, send_error.clone());
        }
    }

    /// Returns the next message to send, with its index and topic.
    pub(super) fn next(&mut self) -> Option<(usize, &'m str, &'m Message<'m>)> {
        let index = self.next_index()?;
        let message = &self.batch[index];
        match message.destination.as_deref() {
            Some(topic) => Some((index, topic, message)),
            None => {
                self.refuse(
                    index,
                    SendError::new(
                        ErrorKind::Message,
                        "the event has no destination; set `destination` to a topic name",
                    ),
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

    /// Records that the message was added to the producer's queue.
    pub(super) fn sent(&mut self, index: usize, at: Instant) {
        self.states[index] = MessageState { status: Status::Sent, sent: at, partition: -1 };
        self.outstanding += 1;
        let is_large = self.size(index) + self.overhead(index) > self.records.batch_size;
        if is_large || self.next_changes_topic[index] {
            self.hold(index);
        }
    }

    /// Puts the message back at the front of the send order. Used when the producer's queue is full.
    pub(super) fn requeue(&mut self, index: usize) {
        if self.isolated.take().is_some() {
            self.suspects.push_front(index);
        } else {
            self.ready.push_front(index);
        }
    }

    /// Records that the producer rejected the message locally with `code`.
    pub(super) fn enqueue_failed(&mut self, index: usize, code: Code) {
        let refused = match code {
            Code::MessageSizeTooLarge => {
                let error = format!(
                    "the message is {} bytes including headers, which exceeds `max_message_bytes` = {}; \
                     make the message smaller, or raise both `max_message_bytes` and the topic's \
                     `max.message.bytes`",
                    self.size(index),
                    self.records.max_message_bytes
                );
                SendError::new(ErrorKind::Message, error)
            }
            code => self.describe_error(index, code),
        };
        self.reject(index, refused);
    }

    /// Fails a message that was scheduled but could not be sent.
    pub(super) fn reject(&mut self, index: usize, send_error: SendError) {
        if self.isolated == Some(index) {
            self.isolated = None;
        }
        self.refuse(index, send_error);
    }

    /// Records a delivery report.
    ///
    /// Returns the message's index and result if the broker accepted the message and that result is final.
    /// Returns `None` if the message failed or may still need to be resent.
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
                // If the error affects the whole sink or topic, do not resend other messages that would fail
                // in the same way.
                match send_error.about {
                    ErrorKind::Sink | ErrorKind::Authentication => self.suspects.clear(),
                    ErrorKind::Place => self.refuse_suspects(index, &send_error),
                    _ => {}
                }
                self.refuse(index, send_error);
            }
        }
        None
    }

    /// Marks the messages awaiting a resend as failed if they have the same topic as the message at `index`.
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

    /// Marks every message that still has no delivery report as timed out.
    pub(super) fn time_out_pending(&mut self) {
        for index in 0..self.batch.len() {
            if self.states[index].status == Status::Sent {
                self.states[index].status = Status::TimedOut;
                self.stop(index);
            }
        }
    }

    /// Returns the topics that had a timeout or a topic error, and so need a new lookup.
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

    /// Returns the final report for each message, in batch order.
    pub(super) fn reports(self, producer_errors: &ProducerErrors) -> Vec<Report> {
        let accepted = AcceptedRecords::new(self.batch, &self.states);
        let mut gaps = vec![false; self.keys.len()];
        let mut latest = vec![None; self.keys.len()];
        let mut reports = Vec::with_capacity(self.batch.len());
        for (index, state) in self.states.into_iter().enumerate() {
            let topic = self.batch[index].destination.as_deref().unwrap_or_default();
            let gap = &mut gaps[self.key_of[index]];
            let MessageState { status, sent, partition } = state;
            let check = match &status {
                // Schema validation does not apply to tombstones.
                Status::Accepted { .. } if self.batch[index].body.is_some() => {
                    Some(SharedCheck::new(topic, true))
                }
                Status::Refused(error) if error.about == ErrorKind::Content => {
                    Some(SharedCheck::new(topic, false))
                }
                _ => None,
            };
            let connect_failed = producer_errors.connect_failed && status == Status::TimedOut;
            let result = match status {
                // An earlier message with this key was not accepted. Report this one as unsent, so that both
                // are resent in order.
                Status::Accepted { .. } if *gap => SendResult::Unsent,
                Status::Accepted { offset } if offset < 0 && accepted.may_be_lost(topic, partition, sent) => {
                    SendResult::Unsent
                }
                Status::Accepted { offset } => {
                    SendResult::Accepted { receipt: Some(receipt(topic, partition, offset)) }
                }
                Status::Unsent | Status::Sent => SendResult::Unsent,
                Status::Refused(send_error) => SendResult::Refused(send_error),
                Status::TimedOut => timeout_result(producer_errors),
            };
            // An earlier message with this key was resent after this one, so the two were written out of
            // order.
            let is_overtaken = result.is_accepted() && latest[self.key_of[index]] > Some(sent);
            let result = if is_overtaken { SendResult::Unsent } else { result };
            latest[self.key_of[index]] = latest[self.key_of[index]].max(Some(sent));
            *gap |= !result.is_accepted();
            let scope = match &result {
                SendResult::Refused(send_error) if send_error.about == ErrorKind::Place => Scope::Destination,
                _ if partition < 0 => Scope::Destination,
                _ => Scope::Partition(partition),
            };
            reports.push(Report { check, connect_failed, ..Report::new(result, sent).at(scope) });
        }
        reports
    }

    /// Skips all unsent messages that have the same key as the message at `index`.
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
                 the message smaller, or raise the topic's `max.message.bytes` ({code})",
                self.size(index)
            ),
            Code::InvalidTimestamp => format!(
                "topic {topic} rejected the record timestamp; check the database clock and the topic's \
                 `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms` ({code})"
            ),
            Code::TopicAuthorizationFailed => {
                format!("no permission to write to topic {topic}; grant WRITE and DESCRIBE ({code})")
            }
            Code::InvalidRecord => format!(
                "topic {topic}: {code}; if it rejects every record, check whether the topic enforces schema validation"
            ),
            code => format!("topic {topic}: {code}"),
        };
        SendError::new(error_kind(code), error)
    }

    /// Returns the combined size of the key, headers and body in bytes.
    fn size(&self, index: usize) -> usize {
        let message = &self.batch[index];
        let headers: usize = message.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        message.body.as_ref().map_or(0, bytes::Bytes::len) + self.records.key(message).len() + headers
    }

    fn overhead(&self, index: usize) -> usize {
        MESSAGE_OVERHEAD + HEADER_OVERHEAD * self.batch[index].headers.len()
    }
}

/// A summary of the accepted records in a batch.
#[derive(Default)]
struct AcceptedRecords<'m> {
    /// For each topic and partition, the latest send time of a message that was acknowledged with an offset.
    written: HashMap<(&'m str, i32), Instant>,
}

impl<'m> AcceptedRecords<'m> {
    fn new(batch: &'m [Message<'m>], states: &[MessageState]) -> Self {
        let mut accepted = Self::default();
        for (message, state) in batch.iter().zip(states) {
            let Status::Accepted { offset } = state.status else { continue };
            let topic = message.destination.as_deref().unwrap_or_default();
            if offset >= 0 {
                let last = accepted.written.entry((topic, state.partition)).or_insert(state.sent);
                *last = state.sent.max(*last);
            }
        }
        accepted
    }

    /// Returns whether a message that was acknowledged without an offset may never have been written.
    ///
    /// librdkafka assumes that brokers reject out-of-order requests. When a request succeeds, it therefore
    /// reports earlier messages as delivered too, even those still awaiting a retry. However, a partition
    /// accepts any sequence number from a new producer, so the earlier messages may be missing.
    fn may_be_lost(&self, topic: &str, partition: i32, sent: Instant) -> bool {
        self.written.get(&(topic, partition)).is_some_and(|written| *written >= sent)
    }
}

fn receipt(topic: &str, partition: i32, offset: i64) -> String {
    // The offset can be missing if the broker already had the message from an earlier attempt.
    if offset < 0 { format!("{topic}/{partition}") } else { format!("{topic}/{partition}@{offset}") }
}

/// Builds the sink error reported for messages affected by a fatal producer error.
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
#[path = "send_order_tests.rs"]
mod tests;
