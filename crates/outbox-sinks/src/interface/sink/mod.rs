//! The [`Sink`] trait.

mod adapters;
pub(super) mod internal;

use std::sync::Arc;

use async_trait::async_trait;
use tokio::time::Instant;

use self::adapters::ExternalSink;
use self::internal::InternalSink;
use super::{Answer, Message, Progress, Report, Scope};

/// A system that the relay delivers events to, such as a broker, an HTTP endpoint or a file.
///
/// A sink reports the result of each send. The [`classify`](crate::classify) module then determines the cause
/// of each failure in the same way for all sinks, and the relay decides how to retry.
///
/// To write a sink, implement the simpler [`CustomSink`](crate::custom::CustomSink).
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
    /// * Report a timeout with [`Answer::silence`] and [`Cause::Sink`]. The relay determines the cause itself.
    ///
    /// [`Cause::Sink`]: crate::Cause::Sink
    async fn publish(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Answer>;

    /// Sends a batch and returns exactly one unclassified [`Report`] per message, in batch order.
    ///
    /// This is the method that the relay calls. The deadline and ordering rules of [`Sink::publish`] apply.
    /// Implementations should record each accepted message in `progress` while others are still in flight.
    /// The default implementation converts the result of [`Sink::publish`]. Override it to report an
    /// [`ErrorKind`](crate::ErrorKind) that an [`Answer`] cannot express, such as `Throttled`.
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
    /// During a sink outage, the relay calls this method before it claims events for a trial delivery.
    ///
    /// # Errors
    /// Returns an error only for a problem that would affect every event, such as a connection or
    /// authentication failure.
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

    /// Returns the sink in the form that the relay uses.
    #[doc(hidden)]
    fn into_internal(self: Arc<Self>) -> Arc<dyn InternalSink>
    where
        Self: 'static,
    {
        Arc::new(ExternalSink(self))
    }
}
