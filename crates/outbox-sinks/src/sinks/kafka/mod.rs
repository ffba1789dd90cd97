//! The Kafka sink (`type = "kafka"`). It uses an idempotent producer and waits for every delivery report.
//!
//! librdkafka sends queued messages in order. However, when one message expires, the later messages are still
//! delivered, which breaks the order. The sink therefore never lets librdkafka expire a message. At the
//! deadline, or after a fatal error, the sink purges (discards) all outstanding messages, waits for their
//! delivery reports and replaces the producer.

mod check;
mod config;
mod connection;
mod errors;
mod kerberos;
mod message;
mod partition;
mod properties;
mod publish;
mod send_order;
mod token;
mod token_options;

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

pub(crate) use self::config::Config;
use self::config::Partitioner;
use self::connection::Pool;
use crate::interface::{InternalSink, Message, Progress, Report, Scope, SendError};
use crate::shared::check_summary::with_warnings;

/// Settings for topics that the sink creates. A value of -1 selects the broker default.
#[derive(Clone, Copy, Debug)]
struct NewTopicSettings {
    partitions: i32,
    replication_factor: i32,
}

/// Cached metadata for a topic that existed at its last lookup.
#[derive(Clone, Copy, Debug)]
struct Topic {
    partitions: usize,
    /// Whether the metadata must be fetched again before the next send, for example after a timeout or a
    /// topic error.
    is_stale: bool,
    /// Whether the topic has rejected a producer batch. It then gets one event of each key at a time.
    has_rejected_batch: bool,
}

/// A function that converts an aggregate id to a record key. Without one, the key is the id itself.
///
/// The bounds preserve the auto traits of the public `SinkSpec`.
#[derive(Clone)]
pub(crate) struct KeyConverter(pub(crate) Arc<dyn Fn(&str) -> String + Send + Sync + RefUnwindSafe>);

impl fmt::Debug for KeyConverter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("KeyConverter")
    }
}

/// The key format, partitioner and size limits for records.
#[derive(Clone, Debug)]
struct RecordSettings {
    convert_key: Option<KeyConverter>,
    partitioner: Partitioner,
    batch_size: usize,
    max_message_bytes: u32,
    /// Whether brokers acknowledge records, which they do unless an unsafe property sets `acks = 0`.
    has_acks: bool,
}

impl RecordSettings {
    fn key<'m>(&self, message: &Message<'m>) -> Cow<'m, str> {
        let id = &message.event.aggregate_id;
        self.convert_key.as_ref().map_or(id.into(), |KeyConverter(convert)| convert(id).into())
    }
}

/// Delivers to Kafka.
struct Kafka {
    pool: Pool,
    records: RecordSettings,
    creation: Option<NewTopicSettings>,
    topics: Mutex<HashMap<String, Topic>>,
    /// Warnings about broker and topic settings. Cached after the first call to `check`.
    warnings: Mutex<Option<String>>,
    property_warnings: Vec<String>,
}

impl Kafka {
    fn new(
        pool: Pool,
        records: RecordSettings,
        creation: Option<NewTopicSettings>,
        property_warnings: Vec<String>,
    ) -> Self {
        Self {
            pool,
            records,
            creation,
            topics: Mutex::new(HashMap::new()),
            warnings: Mutex::new(None),
            property_warnings,
        }
    }

    fn topics(&self) -> MutexGuard<'_, HashMap<String, Topic>> {
        self.topics.lock()
    }
}

#[async_trait]
impl InternalSink for Kafka {
    fn kind(&self) -> &'static str {
        "kafka"
    }

    fn needs_destination(&self) -> bool {
        true
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send_all(batch, progress).await
    }

    fn place(&self, message: &Message<'_>) -> Scope {
        let topic = message.destination.as_deref().unwrap_or_default();
        let Some(Topic { partitions, .. }) = self.topics().get(topic).copied() else {
            return Scope::Destination;
        };
        partition::of(self.records.partitioner, &self.records.key(message), partitions)
            .map_or(Scope::Destination, Scope::Partition)
    }

    fn validate_destination(&self, destination: &str) -> Result<(), String> {
        errors::topic_name_error(destination).map_or(Ok(()), Err)
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        let found = check::check(&self.pool, self.creation, &self.warnings, deadline).await?;
        Ok(with_warnings(found, &self.property_warnings))
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        Ok(check::reach(&self.pool, deadline).await?)
    }

    async fn look_up(&self, destination: &str, deadline: Instant) -> Result<Option<String>, String> {
        let mut producer = self.pool.checkout_for_check(deadline).await?;
        let found =
            check::look_up_topic(&mut producer, &self.pool, None, destination, Instant::now(), deadline)
                .await;
        if found.is_err() && self.creation.is_some() {
            return Ok(None);
        }
        found.map_err(|send_error| send_error.error)?;
        let warnings = check::topic_warnings(&self.pool, destination, deadline).await;
        Ok(Some(with_warnings(format!("topic {destination} exists"), warnings)))
    }

    async fn close(&self) {
        self.pool.close().await;
    }
}
