//! The [`Sink`] trait, the messages that it sends and the results of [`Sink::publish`].

use std::borrow::Cow;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use outbox_store::Event;
use time::OffsetDateTime;
use tokio::time::Instant;

use crate::{Progress, Report, Scope};

/// An event that has been routed and encoded for a sink.
#[derive(Clone, Debug)]
pub struct Message<'a> {
    /// The outbox row that this message was built from.
    pub event: &'a Event,
    /// The queue that the event was claimed from.
    pub queue: &'a str,
    /// The topic, routing key, stream or subject. `None` if neither the event nor its queue sets one.
    pub destination: Option<Cow<'a, str>>,
    /// The envelope's metadata and the application's headers, in the order to send them.
    pub headers: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    /// The body; `None` for a tombstone.
    pub body: Option<Bytes>,
    /// The time of the claim according to the database, because the relay's own clock may be wrong.
    pub claimed_at: OffsetDateTime,
}

/// The cause of a failed send, which determines how the event is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// The message can never be delivered. The event becomes a dead letter immediately.
    Message,
    /// The cause is unknown. The event is retried with backoff, and the failure counts as an attempt.
    Unclear,
    /// The destination is missing or denies access. The event is snoozed without counting an attempt.
    Destination,
    /// The sink is unavailable. The circuit breaker opens, and the event is snoozed until after the next
    /// probe.
    Sink,
}

impl Cause {
    /// Returns the value of the `cause` label in metrics and logs.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Message => "message",
            Self::Unclear => "unclear",
            Self::Destination => "destination",
            Self::Sink => "sink",
        }
    }
}

/// The details of a failed send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The cause of the failure.
    pub cause: Cause,
    /// A one-line description for `last_error` and the log. It must not contain payloads or secrets.
    pub error: String,
    /// The retry delay that the sink requested, if any.
    pub retry_after: Option<Duration>,
    /// Whether the send got no response before the deadline. The message may still have been delivered.
    pub silent: bool,
}

impl Refusal {
    /// Creates the failure for a send that timed out.
    pub(crate) fn silence(cause: Cause) -> Self {
        let error = "no response before the deadline".to_owned();
        Self { cause, error, retry_after: None, silent: true }
    }
}

/// The result of [`Sink::publish`] for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The sink durably accepted the message.
    Acked {
        /// Where the message was stored, in a sink-specific format such as `topic/partition@offset`.
        receipt: Option<String>,
    },
    /// The sink rejected the message or did not confirm it.
    Refused(Refusal),
    /// The message was not sent, because an earlier message with the same key failed or the deadline passed.
    Unsent,
}

impl Answer {
    /// Creates a rejection without a requested retry delay.
    #[must_use]
    pub fn refused(cause: Cause, error: impl Into<String>) -> Self {
        Self::Refused(Refusal { cause, error: error.into(), retry_after: None, silent: false })
    }

    /// Creates the result for a send that timed out. Use [`crate::batch::silence_cause`] to choose the cause.
    #[must_use]
    pub fn silence(cause: Cause) -> Self {
        Self::Refused(Refusal::silence(cause))
    }

    /// Returns whether the sink durably accepted the message.
    #[must_use]
    pub fn is_acked(&self) -> bool {
        matches!(self, Self::Acked { .. })
    }
}

/// A system that the relay delivers events to, such as a broker, an HTTP endpoint or a file.
///
/// A sink reports the result of each send. The [`classify`](crate::classify) module then determines the cause
/// of each failure in the same way for all sinks, and the relay decides how to retry.
#[async_trait]
pub trait Sink: Send + Sync {
    /// Returns the sink's `type` as written in the configuration.
    fn kind(&self) -> &'static str;

    /// Returns whether every message needs a destination. If not, the queue's `destination` is optional.
    fn needs_destination(&self) -> bool;

    /// Sends a batch and returns exactly one result per message, in batch order.
    ///
    /// Implementations must follow these rules:
    ///
    /// * Start no send at or after `deadline`. Leave no send queued when the call returns or its future is
    ///   dropped.
    /// * Send messages with the same key (`aggregate_type`, `aggregate_id`) in batch order. If pipelining
    ///   could reorder them, keep at most one message per key in flight.
    /// * If a message is not acknowledged, leave later messages with the same key [`Answer::Unsent`] where
    ///   possible.
    /// * Report a timeout as [`Cause::Unclear`] if a later send to the same destination or partition was
    ///   acknowledged. Otherwise report it as [`Cause::Sink`].
    async fn publish(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Answer>;

    /// Sends a batch and returns exactly one unclassified [`Report`] per message, in batch order.
    ///
    /// This is the method that the relay calls. The deadline and ordering rules of [`Sink::publish`] apply.
    /// Implementations should record each accepted message in `progress` while others are still in flight.
    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let sent = Instant::now();
        let answers = self.publish(batch, progress.deadline()).await;
        Report::translated_all(answers, sent)
    }

    /// Returns the part of the sink that a message will go to, as far as that is known before sending.
    fn place(&self, _message: &Message<'_>) -> Scope {
        Scope::Destination
    }

    /// Checks the sink's health for `/readyz` and `outbox check`, and returns a one-line summary.
    ///
    /// # Errors
    /// Returns a one-line description of the problem if the sink cannot be used.
    async fn check(&self, deadline: Instant) -> Result<String, String>;

    /// Checks connectivity without sending an event.
    ///
    /// While the sink is unavailable, the relay calls this before it claims events for a probe.
    ///
    /// # Errors
    /// Returns an error only if no event could be delivered, for example because connecting or authenticating
    /// fails.
    async fn reach(&self, _deadline: Instant) -> Result<(), String> {
        Ok(())
    }

    /// Checks that a destination exists. Returns a one-line summary, or `None` if the sink cannot check this.
    ///
    /// `outbox check` calls this for queues that have a fixed destination.
    ///
    /// # Errors
    /// Returns a one-line description of the problem if events cannot be delivered to the destination.
    async fn look_up(&self, _destination: &str, _deadline: Instant) -> Result<Option<String>, String> {
        Ok(None)
    }

    /// Closes connections and files. The relay calls this once no sends are in flight.
    async fn close(&self);
}
