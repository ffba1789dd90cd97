//! Publishes a batch to Redis.
//!
//! Each ordering key's messages are split into *segments*, and each segment is appended to its stream
//! atomically. Keys are distributed over connections, and segments of different keys are sent together in
//! pipelines.

use std::collections::HashMap;
use std::time::Duration;

use ::redis::{RedisError, Value, cmd, pipe};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::confirmation::Confirmation;
use super::connection::{Pooled, describe};
use super::message::{self, Trim};
use super::{Streams, errors};
use crate::interface::{ErrorKind, Message, Report, SendResult};
use crate::shared::error::Unreachable;

/// Maximum entries per transaction. Redis serves no other client while it runs a transaction.
const MAX_SEGMENT_ENTRIES: usize = 128;

/// Approximate maximum size of a transaction. A single entry may exceed it.
const MAX_SEGMENT_BYTES: usize = 1 << 20;

/// A batch uses one connection for each multiple of this many bytes, up to [`MAX_CONNECTIONS`].
///
/// With `appendfsync always`, Redis flushes to disk after reading about 20 kB from a connection. Data from
/// several connections shares one flush, so using more connections increases throughput.
const MIN_BYTES_PER_CONNECTION: usize = 32 << 10;

/// Approximate maximum size of a pipeline.
///
/// Pipelining spreads the client's per-call overhead (a channel, a wake-up and a reply list) over many
/// commands. However, the whole pipeline is resent if the connection is lost before the last reply. To limit
/// duplicates, a pipeline is no larger than a single read by the server.
const MAX_PIPELINE_BYTES: usize = 16 << 10;

/// Maximum connections per batch.
const MAX_CONNECTIONS: usize = 8;

/// How long a batch waits before it is requeued, while a failover may be in progress.
const FAILOVER_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Streams {
    pub(super) async fn send_all(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Report> {
        let began = Instant::now();
        let connections = match self.connections(connections(batch), deadline).await {
            Ok(connections) => connections,
            Err(error) => return vec![Report::new(error.into(), began); batch.len()],
        };
        let confirmations = match self.durability.confirmations(&connections[0], deadline).await {
            Ok(Some(confirmations)) => confirmations,
            refused => {
                // After a failover, new connections lead to the new master.
                drop((connections, self.pool.take_idle()));
                // A lost replica is no outage, because its pause ends by itself, and `--once` must outlast it.
                let result = refused.map_or_else(SendResult::from, |_| SendResult::Unsent);
                if result == SendResult::Unsent {
                    sleep_until(deadline.min(began + FAILOVER_POLL_INTERVAL)).await;
                }
                return vec![Report::new(result, began); batch.len()];
            }
        };
        let shares = distribute_keys(batch, connections[0].max_value_bytes, connections.len());
        let parts = connections
            .iter()
            .zip(shares)
            .map(|(connection, keys)| self.add(connection, batch, keys, &confirmations, deadline));
        let sent = BatchResult::merge(batch.len(), join_all(parts).await);
        let reports = Report::all(sent.results, began);
        // Reuse the connections only if every reply has arrived. A late reply could be mistaken for a reply
        // to the next batch.
        for connection in connections {
            connection.end(&reports, sent.all_answered);
        }
        reports
    }

    /// Checks out at least one and at most `wanted` connections.
    async fn connections(&self, wanted: usize, deadline: Instant) -> Result<Vec<Pooled<'_>>, Unreachable> {
        let mut connections = vec![self.pool.get(deadline).await?];
        while connections.len() < wanted
            && let Some(connection) = self.pool.get_extra(deadline).await
        {
            connections.push(connection);
        }
        Ok(connections)
    }

    /// Sends the part of the batch that is assigned to `connection`. Then waits for the confirmations.
    ///
    /// A message without them is reported as undelivered, even though Redis may have stored it.
    async fn add(
        &self,
        connection: &Pooled<'_>,
        batch: &[Message<'_>],
        keys: SegmentsByKey,
        confirmations: &[Confirmation],
        deadline: Instant,
    ) -> BatchResult {
        let appender = Appender { connection, trim: self.trim, create: self.create, deadline };
        let mut sent = appender.send(batch, keys).await;
        for confirmation in confirmations {
            if !sent.results.iter().any(SendResult::is_accepted) {
                break;
            }
            let error;
            (error, sent.all_answered) = match sent.all_answered {
                true => confirmation.execute(connection, deadline).await,
                false => (Some("the connection was lost before replicas confirmed".to_owned()), false),
            };
            let Some(error) = error else { continue };
            for result in sent.results.iter_mut().filter(|result| result.is_accepted()) {
                *result = SendResult::refused(ErrorKind::Sink, error.as_str());
            }
        }
        sent
    }
}

/// Appends part of a batch to its streams over one connection.
pub(super) struct Appender<'a> {
    pub(super) connection: &'a Pooled<'a>,
    pub(super) trim: Option<Trim>,
    pub(super) create: bool,
    pub(super) deadline: Instant,
}

/// One result per message of a batch. In the results of a single connection, messages that were assigned to
/// other connections are marked as unsent.
pub(super) struct BatchResult {
    pub(super) results: Vec<SendResult>,
    /// Whether every command that was sent received a reply.
    pub(super) all_answered: bool,
}

/// One ordered list of segments per ordering key.
pub(super) type SegmentsByKey = Vec<Vec<Segment>>;

/// Consecutive messages that have the same key and stream. They are appended to the stream atomically. An
/// invalid message gets its own segment, with the reason in `unsendable`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Segment {
    messages: Vec<usize>,
    unsendable: Option<String>,
}

/// A list of `(message index, result)` pairs, and a flag that is true if every command received a reply.
type PipelineResults = (Vec<(usize, SendResult)>, bool);

impl Appender<'_> {
    /// Sends the messages in `keys`. Different keys are sent concurrently, and each key's messages are sent
    /// in order.
    pub(super) async fn send(&self, batch: &[Message<'_>], keys: SegmentsByKey) -> BatchResult {
        let mut sent = BatchResult::unsent(batch.len());
        let mut running: FuturesUnordered<_> =
            pipelines(batch, keys).into_iter().map(|keys| self.send_pipeline(batch, keys)).collect();
        while let Some((results, answered)) = running.next().await {
            sent.all_answered &= answered;
            for (index, result) in results {
                sent.results[index] = result;
            }
        }
        sent
    }

    /// Sends the next [`Segment`] of every key in each round trip. If a segment fails, the remaining segments
    /// of that key are not sent.
    async fn send_pipeline(&self, batch: &[Message<'_>], keys: SegmentsByKey) -> PipelineResults {
        let mut results = Vec::new();
        let mut keys: Vec<_> = keys.into_iter().map(Vec::into_iter).collect();
        while Instant::now() < self.deadline {
            let mut sent = Vec::with_capacity(keys.len());
            for mut key in keys.drain(..) {
                match key.next() {
                    Some(Segment { messages, unsendable: Some(error) }) => {
                        results.push((messages[0], SendResult::refused(ErrorKind::Message, error)));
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
                Err(result) => {
                    let messages = sent.into_iter().flat_map(|(segment, _)| segment.messages);
                    results.extend(messages.map(|index| (index, result.clone())));
                    return (results, false);
                }
            };
            let mut values = values.as_slice();
            for (segment, key) in sent {
                let (own, others) = values.split_at(segment.commands().min(values.len()));
                values = others;
                let of_segment = segment.results(batch, own);
                if of_segment.iter().all(SendResult::is_accepted) {
                    keys.push(key);
                }
                results.extend(segment.messages.into_iter().zip(of_segment));
            }
        }
        (results, true)
    }

    /// Sends the segments as one pipeline and returns the reply to each command.
    ///
    /// # Errors
    /// On a timeout or a lost connection, returns the [`SendResult`] that applies to all of the messages.
    async fn execute(
        &self,
        batch: &[Message<'_>],
        segments: impl Iterator<Item = &Segment>,
    ) -> Result<Vec<Value>, SendResult> {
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
            Err(_) => Err(SendResult::timed_out()),
        }
    }
}

impl Segment {
    fn is_transaction(&self) -> bool {
        self.messages.len() > 1
    }

    /// Returns the number of commands, including `MULTI` and `EXEC`.
    fn commands(&self) -> usize {
        self.messages.len() + if self.is_transaction() { 2 } else { 0 }
    }

    /// Converts the replies to this segment's commands into one result per message.
    fn results(&self, batch: &[Message<'_>], values: &[Value]) -> Vec<SendResult> {
        let stream = batch[self.messages[0]].destination.as_deref().unwrap_or_default();
        if self.is_transaction() {
            transaction_results(stream, values, self.messages.len())
        } else {
            plain_results(stream, values)
        }
    }
}

/// Splits the keys into groups that each fit in one pipeline. Only the first [`Segment`] of each key counts
/// toward the size limit.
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
        Self { results: vec![SendResult::Unsent; messages], all_answered: true }
    }

    /// Merges the per-connection results into the result for the whole batch.
    pub(super) fn merge(messages: usize, parts: Vec<Self>) -> Self {
        let mut sent = Self::unsent(messages);
        for part in parts {
            sent.all_answered &= part.all_answered;
            for (result, of_part) in sent.results.iter_mut().zip(part.results) {
                if of_part != SendResult::Unsent {
                    *result = of_part;
                }
            }
        }
        sent
    }
}

/// Returns how many connections to use for the batch, based on its size.
pub(super) fn connections(batch: &[Message<'_>]) -> usize {
    let bytes: usize = batch.iter().map(message::size).sum();
    (bytes / MIN_BYTES_PER_CONNECTION).min(MAX_CONNECTIONS).min(batch.len()).max(1)
}

/// Assigns the batch's keys to connections in round-robin order.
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

fn lost(error: &RedisError) -> SendResult {
    SendResult::refused(ErrorKind::Sink, format!("the connection was lost: {}", describe(error)))
}

/// Splits each key's messages into segments, preserving batch order. A change of stream starts a new segment,
/// so that messages for the second stream wait until those for the first are accepted.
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

/// Builds the error message for a missing stream.
pub(super) fn missing(stream: &str) -> String {
    format!(
        "stream `{stream}` does not exist; create it (XGROUP CREATE {stream} GROUP $ MKSTREAM), or set `create = true`"
    )
}

fn plain_results(stream: &str, values: &[Value]) -> Vec<SendResult> {
    values.iter().map(|value| entry_result(stream, value)).collect()
}

fn entry_result(stream: &str, value: &Value) -> SendResult {
    match value {
        Value::BulkString(id) => {
            SendResult::Accepted { receipt: Some(format!("{stream}@{}", String::from_utf8_lossy(id))) }
        }
        Value::Nil => SendResult::refused(ErrorKind::Place, missing(stream)),
        Value::ServerError(error) => errors::refused(stream, error),
        _ => SendResult::refused(ErrorKind::Unclear, format!("stream `{stream}`: unexpected reply to XADD")),
    }
}

/// Converts the replies to `MULTI`, the `XADD` commands and `EXEC` into one result per message.
fn transaction_results(stream: &str, values: &[Value], count: usize) -> Vec<SendResult> {
    let (queued, executed) = match values {
        [multi, queued @ .., executed] if queued.len() == count => {
            if matches!(multi, Value::ServerError(_)) {
                // `MULTI` failed, so each `XADD` ran on its own and has its own result.
                return plain_results(stream, queued);
            }
            (queued, executed)
        }
        _ => {
            return first_refused(
                SendResult::refused(ErrorKind::Unclear, "unexpected reply to MULTI/EXEC"),
                count,
            );
        }
    };
    if let Value::Array(entries) = executed
        && entries.len() == count
    {
        return plain_results(stream, entries);
    }
    let reason = queued.iter().chain([executed]).find_map(|value| match value {
        Value::ServerError(error) => Some(errors::refused(stream, error)),
        _ => None,
    });
    let unclear =
        || SendResult::refused(ErrorKind::Unclear, format!("stream `{stream}`: the transaction was not run"));
    first_refused(reason.unwrap_or_else(unclear), count)
}

/// Builds the results for an aborted transaction: the first message gets the error, and the rest are unsent.
fn first_refused(result: SendResult, count: usize) -> Vec<SendResult> {
    let mut results = vec![SendResult::Unsent; count];
    results[0] = result;
    results
}

#[cfg(test)]
#[path = "publish_tests.rs"]
mod tests;
