//! The queue, backoff and envelope settings that a [`Relay`](crate::Relay) is built from.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::limits::QueueLimits;
use outbox_store::{QueuePolicy, RetryPolicy};
use serde::{Deserialize, Serialize};

use crate::debezium::RecordFormat;
use crate::route::DestinationTemplate;

/// The default for `relay.shutdown_grace`.
pub(crate) const DEFAULT_SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

/// The default for a queue's `claim_interval`.
pub(crate) const DEFAULT_CLAIM_INTERVAL: Duration = Duration::from_millis(25);

/// Keeps the wait for a claim below every default time after which work counts as stalled.
const MAX_CLAIM_INTERVAL: Duration = Duration::from_secs(10);

/// Exponential backoff for retries. The delay is `initial * factor^retry_count`, capped at `max`, with
/// jitter.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
#[expect(clippy::exhaustive_structs, reason = "applications write or match it in full")]
pub struct Backoff {
    /// The delay before the first retry, and before the first probe of an unavailable destination.
    #[serde(with = "outbox_store::duration")]
    pub initial: Duration,
    /// The multiplier from one delay to the next. It must be at least 1.
    pub factor: f64,
    /// The maximum delay, before jitter is applied.
    #[serde(with = "outbox_store::duration")]
    pub max: Duration,
    /// The random variation of each delay, from 0 to 1. For example, 0.2 means ±20%.
    pub jitter: f64,
}

impl Default for Backoff {
    fn default() -> Self {
        let RetryPolicy { initial, factor, max, jitter, .. } = RetryPolicy::default();
        Self { initial, factor, max, jitter }
    }
}

impl Backoff {
    pub(crate) fn policy(&self) -> RetryPolicy {
        let mut policy = RetryPolicy::default();
        Self { initial: policy.initial, factor: policy.factor, max: policy.max, jitter: policy.jitter } =
            *self;
        policy
    }
}

/// The format in which an event's payload and metadata are placed in a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
#[expect(clippy::exhaustive_enums, reason = "applications write or match it in full")]
pub enum Envelope {
    /// The payload is the message body, and the metadata is in headers.
    #[default]
    Raw,
    /// CloudEvents 1.0 in binary mode, with the attributes in headers.
    CloudeventsBinary,
    /// CloudEvents 1.0 in structured mode, with the attributes and payload in one JSON document.
    CloudeventsStructured,
}

/// The settings of one queue.
#[derive(Clone, Debug)]
#[expect(clippy::exhaustive_structs, reason = "applications write or match it in full")]
pub struct QueueSettings {
    /// The queue's name and the settings that the store applies, such as batch size and retention.
    pub policy: Arc<QueuePolicy>,
    /// Name of the sink under `[sinks]`.
    pub sink: String,
    /// The destination template. An event's own destination overrides it.
    pub destination: Option<String>,
    /// The time limit for publishing a batch, measured from when the relay starts to claim the batch. The HTTP,
    /// NATS and RabbitMQ sinks get this much time for each send.
    pub publish_timeout: Duration,
    /// The backoff between retries.
    pub retry: Backoff,
}

impl QueueSettings {
    /// Returns the part of the lease that is reserved for settling: one tenth, up to five seconds.
    #[must_use]
    pub fn settle_margin(&self) -> Duration {
        settle_margin(self.policy.lease)
    }
}

/// Returns the part of a lease that is reserved for settling the claim.
pub(crate) fn settle_margin(lease: Duration) -> Duration {
    (lease / 10).min(Duration::from_secs(5))
}

/// Checks that a queue's `claim_interval` is in range.
pub(crate) fn check_claim_interval(queue: &str, interval: Duration) -> Result<(), String> {
    if interval <= MAX_CLAIM_INTERVAL {
        return Ok(());
    }
    let [interval, max] = [interval, MAX_CLAIM_INTERVAL].map(humantime::format_duration);
    Err(format!("queues.{queue}.claim_interval = \"{interval}\": it must be 0s to {max}"))
}

/// The queue settings that the pipeline reads. This is a private copy of [`QueueSettings`], so adding a field
/// does not break the public API.
#[derive(Clone, Debug)]
pub(crate) struct ResolvedQueue {
    pub(crate) policy: Arc<QueuePolicy>,
    /// The value of `store.name`.
    pub(crate) store_name: Option<String>,
    pub(crate) sink: String,
    pub(crate) destination: Option<String>,
    pub(crate) claim_interval: Duration,
    pub(crate) publish_timeout: Duration,
    pub(crate) retry: Backoff,
    /// The limits to store at startup. With `None`, the relay obeys any stored limits and leaves them unchanged.
    pub(crate) limits: Option<QueueLimits>,
    pub(crate) alert_after_waiting: Option<Duration>,
}

impl ResolvedQueue {
    /// Compiles the destination template, if there is one.
    pub(crate) fn template(&self) -> Result<Option<DestinationTemplate>, String> {
        let compile = |source| DestinationTemplate::parse(source, self.store_name.as_deref());
        self.destination.as_deref().map(compile).transpose()
    }
}

impl From<QueueSettings> for ResolvedQueue {
    fn from(QueueSettings { policy, sink, destination, publish_timeout, retry }: QueueSettings) -> Self {
        Self {
            policy,
            store_name: None,
            sink,
            destination,
            claim_interval: DEFAULT_CLAIM_INTERVAL,
            publish_timeout,
            retry,
            limits: None,
            alert_after_waiting: None,
        }
    }
}

/// The message formats that the pipeline can encode. This is a private copy of [`Envelope`], so adding a
/// variant does not break the public API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EnvelopeFormat {
    Raw,
    CloudeventsBinary,
    CloudeventsStructured,
    Debezium(Arc<RecordFormat>),
}

impl From<Envelope> for EnvelopeFormat {
    fn from(envelope: Envelope) -> Self {
        match envelope {
            Envelope::Raw => Self::Raw,
            Envelope::CloudeventsBinary => Self::CloudeventsBinary,
            Envelope::CloudeventsStructured => Self::CloudeventsStructured,
        }
    }
}
