//! A batch on its connections, and what became of each of its messages.

use std::collections::HashMap;
use std::time::Duration;

use ::redis::{RedisError, Value, cmd, pipe};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use super::connection::{Pooled, describe};
use super::message::{self, Trim};
use super::{Streams, errors};
use crate::error::Unreachable;
use crate::{Answer, Cause, Message};

/// Most entries of one transaction: the server does nothing else meanwhile.
const MAX_SEGMENT_ENTRIES: usize = 128;

/// The same in bytes, about; a single entry may be larger.
const MAX_SEGMENT_BYTES: usize = 1 << 20;

/// Redis reads about 20 kB of a connection, runs the commands in them and, with `appendfsync always`, flushes before it
/// reads on. What comes over several connections shares a flush; a smaller part than this is not worth one of its own.
const MIN_BYTES_PER_CONNECTION: usize = 32 << 10;

/// What is handed to the client at once, about: it has a channel, a wake-up and a list of answers for each. All of it is sent
/// again when the connection is lost before its last answer, so it is no more than the server reads at once.
const MAX_PIPELINE_BYTES: usize = 16 << 10;

/// Most connections of one batch.
const MAX_CONNECTIONS: usize = 8;

impl Streams {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Answer> {
        let connections = match self.connections(connections(batch), deadline).await {
            Ok(connections) => connections,
            Err(error) => return vec![error.into(); batch.len()],
        };
        let shares = distribute_keys(batch, connections[0].max_value_bytes, connections.len());
        let parts = connections
            .iter()
            .zip(shares)
            .map(|(connection, keys)| self.add(connection, batch, keys, deadline));
        let sent = BatchResult::merge(batch.len(), join_all(parts).await);
        // An answer that is still to come would be taken for the next batch's.
        for connection in connections {
            connection.end(&sent.answers, sent.all_answered);
        }
        sent.answers
    }

    /// Up to so many connections, but one at least.
    async fn connections(&self, wanted: usize, deadline: Instant) -> Result<Vec<Pooled<'_>>, Unreachable> {
        let mut connections = vec![self.pool.get(deadline).await?];
        while connections.len() < wanted
            && let Some(connection) = self.pool.another(deadline).await
        {
            connections.push(connection);
        }
        Ok(connections)
    }

    /// Adds what goes over one connection.
    async fn add(
        &self,
        connection: &Pooled<'_>,
        batch: &[Message<'_>],
        keys: SegmentsByKey,
        deadline: Instant,
    ) -> BatchResult {
        let appender = Appender { connection, trim: self.trim, create: self.create, deadline };
        let sent = appender.send(batch, keys).await;
        match &self.confirmation {
            Some(confirmation) => confirmation.confirm(connection, sent, deadline).await,
            None => sent,
        }
    }
}

/// How a part of a batch is to be added.
pub(super) struct Appender<'a> {
    pub(super) connection: &'a Pooled<'a>,
    pub(super) trim: Option<Trim>,
    pub(super) create: bool,
    pub(super) deadline: Instant,
}

/// What became of a batch, or of a part of it: the rest is unsent.
pub(super) struct BatchResult {
    pub(super) answers: Vec<Answer>,
    /// The connections owe no answer.
    pub(super) all_answered: bool,
}

/// The segments of each key that goes over a connection.
pub(super) type SegmentsByKey = Vec<Vec<Segment>>;

/// Messages of one key and one stream that go together, or one that cannot go at all, with why.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Segment {
    messages: Vec<usize>,
    unsendable: Option<String>,
}

/// The answers to a part of a batch, with their places in it, and whether the connection owes no other.
type Answers = (Vec<(usize, Answer)>, bool);

impl Appender<'_> {
    /// Keys side by side, the segments of one key one after the other.
    pub(super) async fn send(&self, batch: &[Message<'_>], keys: SegmentsByKey) -> BatchResult {
        let mut sent = BatchResult::unsent(batch.len());
        let mut running: FuturesUnordered<_> =
            pipelines(batch, keys).into_iter().map(|keys| self.send_pipeline(batch, keys)).collect();
        while let Some((answers, answered)) = running.next().await {
            sent.all_answered &= answered;
            for (index, answer) in answers {
                sent.answers[index] = answer;
            }
        }
        sent
    }

    /// The first segment of each key at once, then the next one of each key that was accepted so far.
    async fn send_pipeline(&self, batch: &[Message<'_>], keys: SegmentsByKey) -> Answers {
        let mut answers = Vec::new();
        let mut keys: Vec<_> = keys.into_iter().map(Vec::into_iter).collect();
        while Instant::now() < self.deadline {
            let mut sent = Vec::with_capacity(keys.len());
            for mut key in keys.drain(..) {
                match key.next() {
                    Some(Segment { messages, unsendable: Some(error) }) => {
                        answers.push((messages[0], Answer::refused(Cause::Message, error)));
                    }
                    Some(segment) => sent.push((segment, key)),
                    None => {}
                }
            }
            if sent.is_empty() {
                break;
            }
            let values = match self.execute(batch, sent.iter().map(|(segment, _)| segment)).await {
                Ok(values) => values,
                Err(answer) => {
                    let messages = sent.into_iter().flat_map(|(segment, _)| segment.messages);
                    answers.extend(messages.map(|index| (index, answer.clone())));
                    return (answers, false);
                }
            };
            let mut values = values.as_slice();
            for (segment, key) in sent {
                let (own, others) = values.split_at(segment.commands().min(values.len()));
                values = others;
                let results = segment.answers(batch, own);
                if results.iter().all(Answer::is_acked) {
                    keys.push(key);
                }
                answers.extend(segment.messages.into_iter().zip(results));
            }
        }
        (answers, true)
    }

    /// What the server answers to each command.
    ///
    /// # Errors
    /// What all of the messages get when it does not answer.
    async fn execute(
        &self,
        batch: &[Message<'_>],
        segments: impl Iterator<Item = &Segment>,
    ) -> Result<Vec<Value>, Answer> {
        let mut commands = pipe();
        for segment in segments {
            if segment.is_transaction() {
                commands.add_command(cmd("MULTI"));
            }
            for index in &segment.messages {
                commands.add_command(message::xadd(&batch[*index], self.create, self.trim));
            }
            if segment.is_transaction() {
                commands.add_command(cmd("EXEC"));
            }
        }
        match timeout_at(self.deadline, self.connection.execute(&commands)).await {
            Ok(answered) => answered.map_err(|error| lost(&error)),
            Err(_) => Err(Answer::silence(Cause::Sink)),
        }
    }
}

impl Segment {
    fn is_transaction(&self) -> bool {
        self.messages.len() > 1
    }

    /// How many it takes.
    fn commands(&self) -> usize {
        self.messages.len() + if self.is_transaction() { 2 } else { 0 }
    }

    /// What the answers to its commands say of its messages.
    fn answers(&self, batch: &[Message<'_>], values: &[Value]) -> Vec<Answer> {
        let stream = batch[self.messages[0]].destination.as_deref().unwrap_or_default();
        if self.is_transaction() {
            transaction_answers(stream, values, self.messages.len())
        } else {
            plain_answers(stream, values)
        }
    }
}

/// Keys whose first segments are sent as one.
fn pipelines(batch: &[Message<'_>], keys: SegmentsByKey) -> Vec<SegmentsByKey> {
    let mut pipelines: Vec<SegmentsByKey> = Vec::new();
    let mut room = 0;
    for key in keys {
        let first = key.first().map_or(&[][..], |segment| &segment.messages);
        let bytes: usize = first.iter().map(|index| message::size(&batch[*index])).sum();
        match pipelines.last_mut().filter(|_| bytes <= room) {
            Some(pipeline) => pipeline.push(key),
            None => {
                pipelines.push(vec![key]);
                room = MAX_PIPELINE_BYTES;
            }
        }
        room = room.saturating_sub(bytes);
    }
    pipelines
}

impl BatchResult {
    fn unsent(messages: usize) -> Self {
        Self { answers: vec![Answer::Unsent; messages], all_answered: true }
    }

    /// What became of a batch whose parts ended so.
    pub(super) fn merge(messages: usize, parts: Vec<Self>) -> Self {
        let mut sent = Self::unsent(messages);
        for part in parts {
            sent.all_answered &= part.all_answered;
            for (answer, of_part) in sent.answers.iter_mut().zip(part.answers) {
                if of_part != Answer::Unsent {
                    *answer = of_part;
                }
            }
        }
        sent
    }
}

/// How many connections a batch is worth.
pub(super) fn connections(batch: &[Message<'_>]) -> usize {
    let bytes: usize = batch.iter().map(message::size).sum();
    (bytes / MIN_BYTES_PER_CONNECTION).min(MAX_CONNECTIONS).min(batch.len()).max(1)
}

/// What goes over each of so many connections: a key keeps to one.
pub(super) fn distribute_keys(
    batch: &[Message<'_>],
    max_value_bytes: u64,
    connections: usize,
) -> Vec<SegmentsByKey> {
    let mut shares: Vec<SegmentsByKey> = (0..connections).map(|_| Vec::new()).collect();
    for (position, key) in segments_by_key(batch, max_value_bytes).into_iter().enumerate() {
        shares[position % connections].push(key);
    }
    shares
}

fn lost(error: &RedisError) -> Answer {
    Answer::refused(Cause::Sink, format!("the connection was lost: {}", describe(error)))
}

/// Lists of segments, one list a key, in the batch's order. A new segment begins where the stream changes, so that
/// what goes to the next stream waits for what goes to the one before.
fn segments_by_key(batch: &[Message<'_>], max_value_bytes: u64) -> SegmentsByKey {
    let mut positions: HashMap<(&str, &str), usize> = HashMap::new();
    let mut keys: Vec<(Vec<Segment>, usize)> = Vec::new();
    for (index, message) in batch.iter().enumerate() {
        let key = message.event.key();
        let position = *positions.entry(key).or_insert_with(|| {
            keys.push((Vec::new(), 0));
            keys.len() - 1
        });
        let (segments, bytes) = &mut keys[position];
        let unsendable = message::unsendable(message, max_value_bytes);
        let size = message::size(message);
        let fits = |last: &&mut Segment| {
            unsendable.is_none()
                && last.unsendable.is_none()
                && last.messages.len() < MAX_SEGMENT_ENTRIES
                && *bytes + size <= MAX_SEGMENT_BYTES
                && batch[last.messages[0]].destination == message.destination
        };
        if let Some(last) = segments.last_mut().filter(fits) {
            last.messages.push(index);
            *bytes += size;
        } else {
            segments.push(Segment { messages: vec![index], unsendable });
            *bytes = size;
        }
    }
    keys.into_iter().map(|(segments, _)| segments).collect()
}

/// What to say of a stream that is not there.
pub(super) fn missing(stream: &str) -> String {
    format!(
        "stream `{stream}` does not exist; create it (XGROUP CREATE {stream} GROUP $ MKSTREAM), or set `create = true`"
    )
}

fn plain_answers(stream: &str, values: &[Value]) -> Vec<Answer> {
    values.iter().map(|value| entry_answer(stream, value)).collect()
}

fn entry_answer(stream: &str, value: &Value) -> Answer {
    match value {
        Value::BulkString(id) => {
            Answer::Acked { receipt: Some(format!("{stream}@{}", String::from_utf8_lossy(id))) }
        }
        Value::Nil => Answer::refused(Cause::Destination, missing(stream)),
        Value::ServerError(error) => errors::refused(stream, error),
        _ => Answer::refused(Cause::Unclear, format!("stream `{stream}`: unexpected reply to XADD")),
    }
}

/// `MULTI`, its `XADD`s and `EXEC`: none is added unless all are.
fn transaction_answers(stream: &str, values: &[Value], count: usize) -> Vec<Answer> {
    let (queued, executed) = match values {
        [multi, queued @ .., executed] if queued.len() == count => {
            if matches!(multi, Value::ServerError(_)) {
                // It was no transaction then, and each command has its own answer.
                return plain_answers(stream, queued);
            }
            (queued, executed)
        }
        _ => return first_refused(Answer::refused(Cause::Unclear, "unexpected reply to MULTI/EXEC"), count),
    };
    if let Value::Array(entries) = executed
        && entries.len() == count
    {
        return plain_answers(stream, entries);
    }
    let reason = queued.iter().chain([executed]).find_map(|value| match value {
        Value::ServerError(error) => Some(errors::refused(stream, error)),
        _ => None,
    });
    let unclear =
        || Answer::refused(Cause::Unclear, format!("stream `{stream}`: the transaction was not run"));
    first_refused(reason.unwrap_or_else(unclear), count)
}

/// None was added, so the first is the one that the others wait for.
fn first_refused(answer: Answer, count: usize) -> Vec<Answer> {
    let mut answers = vec![Answer::Unsent; count];
    answers[0] = answer;
    answers
}

/// What must have a batch besides the server's memory.
#[derive(Clone, Debug)]
pub(super) struct Confirmation {
    /// The append-only files.
    pub(super) aof: bool,
    pub(super) replicas: u32,
    pub(super) timeout: Duration,
}

impl Confirmation {
    /// Waits for it. What is not confirmed counts as not delivered, though it may be.
    pub(super) async fn confirm(
        &self,
        connection: &Pooled<'_>,
        sent: BatchResult,
        deadline: Instant,
    ) -> BatchResult {
        if !sent.answers.iter().any(Answer::is_acked) {
            return sent;
        }
        let (refused, answered) = match sent.all_answered {
            true => self.execute(connection, deadline).await,
            false => (Some("the connection was lost before replicas confirmed".to_owned()), false),
        };
        let Some(error) = refused else { return BatchResult { all_answered: answered, ..sent } };
        let unconfirmed = |answer: Answer| {
            if answer.is_acked() { Answer::refused(Cause::Sink, error.as_str()) } else { answer }
        };
        BatchResult { answers: sent.answers.into_iter().map(unconfirmed).collect(), all_answered: answered }
    }

    /// Why it is not confirmed, if so; and whether the server has answered.
    async fn execute(&self, connection: &Pooled<'_>, deadline: Instant) -> (Option<String>, bool) {
        let left = deadline.saturating_duration_since(Instant::now());
        // 0 would be for ever.
        let timeout_ms = u64::try_from(self.timeout.min(left).as_millis()).unwrap_or(u64::MAX).max(1);
        let mut wait = cmd(if self.aof { "WAITAOF" } else { "WAIT" });
        if self.aof {
            wait.arg(1);
        }
        wait.arg(self.replicas).arg(timeout_ms);
        let mut commands = pipe();
        commands.add_command(wait);
        match timeout_at(deadline, connection.execute(&commands)).await {
            Err(_) => (Some("Redis did not confirm the batch before the deadline".to_owned()), false),
            Ok(Err(error)) => (Some(format!("the connection was lost: {}", describe(&error))), false),
            Ok(Ok(values)) => (self.shortfall(values.first()), true),
        }
    }

    fn shortfall(&self, value: Option<&Value>) -> Option<String> {
        let wanted = i64::from(self.replicas);
        let (flushed, replicas) = match value {
            Some(Value::Int(replicas)) if !self.aof => (true, *replicas),
            Some(Value::Array(counts)) if self.aof => match counts.as_slice() {
                [Value::Int(local), Value::Int(replicas)] => (*local >= 1, *replicas),
                _ => (false, 0),
            },
            Some(Value::ServerError(error)) => return Some(errors::text(error)),
            _ => (false, 0),
        };
        let within = humantime_serde::re::humantime::format_duration(self.timeout);
        if !flushed {
            return Some(format!("the server did not flush its append-only file within {within}"));
        }
        (replicas < wanted).then(|| format!("{replicas} of {wanted} replicas confirmed within {within}"))
    }
}

#[cfg(test)]
#[path = "publish_tests.rs"]
mod tests;
