//! The [`Sink`] trait.

use std::time::Duration;

use async_trait::async_trait;
use outbox_store::QueuePolicy;
use outbox_store::routing::MissingTenants;
use tokio::time::Instant;

use crate::interface::{Answer, ErrorKind, LineWaker, Message, Progress, Report, Scope, SendError};

/// A destination is slow if it has accepted nothing within this time for at least as long.
#[doc(hidden)]
pub const SLOW_RESPONSE_TIME: Duration = Duration::from_secs(1);

/// The start of the error of a sink for endpoints whose proxy is unavailable. Heartbeats store it.
#[doc(hidden)]
pub const PROXY_IS_DOWN: &str = "cannot use the proxy";

/// How a sink sends the messages of a batch. The relay sizes its claims accordingly.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendMode {
    /// The whole batch is sent at once, on a connection of its own.
    Pipelined,
    /// One message per key is in flight at a time, on a connection that belongs to the batch.
    OnePerKey,
    /// One message per key is in flight at a time, and all batches share this many connections.
    Requests(usize),
}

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

    /// Returns how the sink sends a batch. Any mode except [`SendMode::Pipelined`] requires that
    /// [`Sink::deliver`] records accepted messages in `progress` and obeys [`Progress::stop`].
    #[doc(hidden)]
    fn send_mode(&self) -> SendMode {
        SendMode::Pipelined
    }

    /// Returns whether a queue's requests to `destination` currently take long. The relay asks only in
    /// [`SendMode::Requests`], where it cannot tell a slow request from one that is waiting for a connection.
    #[doc(hidden)]
    fn is_slow(&self, _queue: &str, _destination: &str) -> bool {
        false
    }

    /// Returns whether the sink's reports already name the cause of each failure, so that they must not be compared.
    ///
    /// [`ErrorKind::Message`] then makes a dead letter, [`ErrorKind::Sink`] is an outage, and [`ErrorKind::Place`] puts the
    /// event into its destination's [line](Sink::line_waker). Any other failure uses an attempt.
    #[doc(hidden)]
    fn reports_causes(&self) -> bool {
        false
    }

    /// Returns the waker for a queue, if the sink sets aside in lines what its destinations cannot take. `max_pause` is the queue's
    /// `retry.max`, and `is_drain` means that the relay exits once nothing is due.
    #[doc(hidden)]
    fn line_waker(
        &self,
        _queue: &QueuePolicy,
        _max_pause: Duration,
        _is_drain: bool,
    ) -> Option<Box<dyn LineWaker>> {
        None
    }

    /// Checks, without connecting, that the sink could ever deliver to `destination`.
    ///
    /// # Errors
    /// Returns a one-line description of the problem and its fix.
    #[doc(hidden)]
    fn validate_destination(&self, _destination: &str) -> Result<(), String> {
        Ok(())
    }

    /// Checks, without connecting, that the sink can send the headers of `message`. The relay passes a sample
    /// with only its own headers, so an error is a mistake in the configuration.
    ///
    /// # Errors
    /// Returns a one-line description of the problem.
    #[doc(hidden)]
    fn validate_headers(&self, _message: &Message<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Returns a warning if `destination`, which may be a template, does not keep the order of its messages.
    #[doc(hidden)]
    fn order_warning(&self, _destination: &str) -> Option<String> {
        None
    }

    /// Returns the events that fan-out could not copy to any endpoint because they named no tenant, for the heartbeat.
    #[doc(hidden)]
    fn missing_tenants(&self) -> Vec<MissingTenants> {
        Vec::new()
    }

    /// Returns the duration and the error of a fault that keeps only this relay from reaching its receivers,
    /// but does not open the circuit breaker.
    #[doc(hidden)]
    fn network_fault(&self) -> Option<(Duration, String)> {
        None
    }

    /// Checks the sink's health for `/readyz` and `outbox check`, and returns a one-line summary.
    ///
    /// # Errors
    /// Returns a one-line description of the problem if the sink cannot be used.
    async fn check(&self, deadline: Instant) -> Result<String, String>;

    /// Runs [`Sink::check`] and also returns the kind of the error, which is [`ErrorKind::Sink`] by default.
    #[doc(hidden)]
    async fn check_with_kind(&self, deadline: Instant) -> Result<String, SendError> {
        self.check(deadline).await.map_err(|error| SendError::new(ErrorKind::Sink, error))
    }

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

    /// Runs [`Sink::reach`] and also returns the kind of the error, which is [`ErrorKind::Sink`] by default.
    #[doc(hidden)]
    async fn reach_with_kind(&self, deadline: Instant) -> Result<(), SendError> {
        self.reach(deadline).await.map_err(|error| SendError::new(ErrorKind::Sink, error))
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
