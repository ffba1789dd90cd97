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

/// The size up to which a producer batch is assumed to fit any topic's `max.message.bytes`.
const SAFE_BATCH_BYTES: usize = 64 << 10;

/// Returns how many bytes a topic may have in flight when a message follows an unacknowledged one of its key.
pub(super) fn max_followed_bytes(batch_size: usize) -> usize {
    SAFE_BATCH_BYTES.min(batch_size)
}

/// The send state of one batch.
///
/// A broker can reject one producer batch and accept the next. A message therefore follows an unacknowledged one
/// of its key only if that one cannot be rejected alone:
///
/// - The topic has just acknowledged a message of this key. A partition accepts any sequence number from a
///   producer that it does not know yet, and rejects gaps only from then on.
/// - The topic has at most [`max_followed_bytes`] in flight. The earlier message's producer batch then either
///   takes this message too, or is too small to be rejected for its size.
/// - The topic has never rejected a producer batch.
///
/// The messages of a rejected producer batch are *suspects*. They are resent individually, to find the one that
/// caused the error.
pub(super) struct SendOrder<'m> {
    batch: &'m [Message<'m>],
    pub(super) records: RecordSettings,
    positions: Vec<Position>,
    keys: Vec<KeyState>,
    topics: Vec<TopicState<'m>>,
    /// The next unsent message of each key that is not waiting for an acknowledgement.
    ready: VecDeque<usize>,
    /// Messages from rejected producer batches, waiting to be resent individually.
    suspects: VecDeque<usize>,
    /// The message from `suspects` that is currently being resent on its own. Nothing else is sent until its
    /// delivery report arrives.
    isolated: Option<usize>,
    states: Vec<MessageState>,
    outstanding: usize,
}

/// A message's indices in `keys` and `topics`, and the next message with its key.
#[derive(Clone, Copy)]
struct Position {
    key: usize,
    topic: usize,
    successor: Option<usize>,
}

#[derive(Default)]
struct KeyState {
    /// The number of messages that were sent and not accepted, including suspects.
    unacknowledged: usize,
    /// The topic of the last message that was sent, once that topic has acknowledged a message of this key.
    confirmed_topic: Option<usize>,
    /// The next message, if it could not follow the unacknowledged ones. Each acknowledgement makes it ready again.
    waiting: Option<usize>,
    /// The lowest index of a message that has failed. Earlier messages are still sent, and later ones are not.
    stopped_after: Option<usize>,
    /// Whether a message with this key was in a rejected producer batch. If so, later messages with this key
    /// may have been written first, and may need to be resent.
    may_be_reordered: bool,
}

struct TopicState<'m> {
    name: Option<&'m str>,
    bytes_in_flight: usize,
    has_rejected_batch: bool,
}

/// The delivery state of one message.
#[derive(Clone, Debug)]
struct MessageState {
    status: Status,
    /// When the message was last passed to the producer.
    sent: Instant,
    /// The partition from the message's delivery report. Negative until the partition is known.
    partition: i32,
    /// The encoded size at most, once the message has been sent.
    bytes: usize,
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

impl<'m> SendOrder<'m> {
    pub(super) fn new(
        batch: &'m [Message<'m>],
        records: RecordSettings,
        is_ordered: bool,
        began: Instant,
    ) -> Self {
        let mut last_of_key: HashMap<(&str, &str), usize> = HashMap::new();
        let mut positions: Vec<Position> = Vec::with_capacity(batch.len());
        let (mut topics, mut ready) = (Vec::<TopicState<'m>>::new(), VecDeque::new());
        for (index, message) in batch.iter().enumerate() {
            let name = message.destination.as_deref();
            let topic = topics.iter().position(|topic| topic.name == name).unwrap_or_else(|| {
                topics.push(TopicState { name, bytes_in_flight: 0, has_rejected_batch: false });
                topics.len() - 1
            });
            // Without ordering, each message is a key of its own.
            let previous = if is_ordered { last_of_key.insert(message.event.key(), index) } else { None };
            let key = if let Some(previous) = previous {
                positions[previous].successor = Some(index);
                positions[previous].key
            } else {
                ready.push_back(index);
                ready.len() - 1
            };
            positions.push(Position { key, topic, successor: None });
        }
        let unsent = MessageState { status: Status::Unsent, sent: began, partition: -1, bytes: 0 };
        Self {
            batch,
            records,
            positions,
            keys: ready.iter().map(|_| KeyState::default()).collect(),
            topics,
            ready,
            suspects: VecDeque::new(),
            isolated: None,
            states: vec![unsent; batch.len()],
            outstanding: 0,
        }
    }

    /// Returns the distinct topics of the batch in order of first use.
    pub(super) fn topics(&self) -> Vec<&'m str> {
        self.topics.iter().filter_map(|topic| topic.name).collect()
    }

    /// Records that `name` has rejected a producer batch before this batch began.
    pub(super) fn expect_rejections(&mut self, name: &str) {
        for topic in self.topics.iter_mut().filter(|topic| topic.name == Some(name)) {
            topic.has_rejected_batch = true;
        }
    }

    /// Returns the topics that have rejected a producer batch.
    pub(super) fn rejecting_topics(&self) -> impl Iterator<Item = &'m str> {
        self.topics.iter().filter(|topic| topic.has_rejected_batch).filter_map(|topic| topic.name)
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
            if self.is_behind_failure(index) || self.states[index].status != Status::Unsent {
                continue;
            }
            if self.keeps_order(index) {
                return Some(index);
            }
            self.key_mut(index).waiting = Some(index);
        }
        if self.outstanding > 0 {
            return None;
        }
        while let Some(index) = self.suspects.pop_front() {
            if !self.is_behind_failure(index) {
                self.isolated = Some(index);
                return Some(index);
            }
        }
        None
    }

    fn is_behind_failure(&self, index: usize) -> bool {
        self.keys[self.positions[index].key].stopped_after.is_some_and(|failed| failed < index)
    }

    /// Returns whether the message, if it is sent now, cannot overtake an earlier one of its key.
    fn keeps_order(&self, index: usize) -> bool {
        let position = self.positions[index];
        let (key, topic) = (&self.keys[position.key], &self.topics[position.topic]);
        key.unacknowledged == 0
            || (key.confirmed_topic == Some(position.topic)
                && topic.bytes_in_flight <= max_followed_bytes(self.records.batch_size)
                && !topic.has_rejected_batch)
    }

    /// Records that the message was added to the producer's queue.
    pub(super) fn sent(&mut self, index: usize, at: Instant) {
        let Position { key, topic, successor } = self.positions[index];
        let bytes = self.size(index) + self.overhead(index);
        self.states[index] = MessageState { status: Status::Sent, sent: at, partition: -1, bytes };
        self.outstanding += 1;
        self.topics[topic].bytes_in_flight += bytes;
        if self.isolated != Some(index) {
            let key = &mut self.keys[key];
            key.unacknowledged += 1;
            key.confirmed_topic.take_if(|confirmed| *confirmed != topic);
            self.ready.extend(successor);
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
        let position = self.positions[index];
        self.topics[position.topic].bytes_in_flight -= state.bytes;
        let isolated = self.isolated == Some(index);
        if isolated {
            self.isolated = None;
        }
        match outcome {
            Ok(offset) => {
                state.status = Status::Accepted { offset };
                let sent = state.sent;
                if offset < 0 && self.records.has_acks {
                    // The message may be lost, which is known only when the batch ends.
                    self.stop(index);
                    return None;
                }
                let key = &mut self.keys[position.key];
                key.unacknowledged -= 1;
                key.confirmed_topic = Some(position.topic);
                self.ready.extend(key.waiting.take());
                if !key.may_be_reordered {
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
                self.keys[position.key].may_be_reordered = true;
                self.topics[position.topic].has_rejected_batch = true;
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
            let key = self.positions[index].key;
            let gap = &mut gaps[key];
            let MessageState { status, sent, partition, .. } = state;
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
            let is_overtaken = result.is_accepted() && latest[key] > Some(sent);
            let result = if is_overtaken { SendResult::Unsent } else { result };
            latest[key] = latest[key].max(Some(sent));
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

    fn key_mut(&mut self, index: usize) -> &mut KeyState {
        &mut self.keys[self.positions[index].key]
    }

    /// Skips the later unsent messages that have the same key as the message at `index`.
    fn stop(&mut self, index: usize) {
        let stopped_after = &mut self.key_mut(index).stopped_after;
        *stopped_after = Some(stopped_after.map_or(index, |failed| failed.min(index)));
    }

    fn refuse(&mut self, index: usize, send_error: SendError) {
        self.states[index].status = Status::Refused(send_error);
        self.stop(index);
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
