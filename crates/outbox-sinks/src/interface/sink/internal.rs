//! The trait that the built-in sinks implement, and that the relay calls.

use std::time::Duration;

use async_trait::async_trait;
use outbox_store::QueuePolicy;
use tokio::time::Instant;

use crate::interface::{LineWaker, Message, Progress, Report, Scope, SendError};

/// A destination is slow if it has accepted nothing within this time for at least as long.
pub const SLOW_RESPONSE_TIME: Duration = Duration::from_secs(1);

/// How a sink sends the messages of a batch. The relay sizes its claims accordingly.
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

/// Everything that the relay needs from a sink. Each implementation is also a [`Sink`](super::Sink), which documents
/// the methods that both traits have.
#[async_trait]
#[allow(missing_docs, reason = "`Sink` documents the shared methods")]
pub trait InternalSink: Send + Sync {
    fn kind(&self) -> &'static str;

    fn needs_destination(&self) -> bool {
        false
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report>;

    fn place(&self, _message: &Message<'_>) -> Scope {
        Scope::Destination
    }

    /// Returns how the sink sends a batch. Any mode except [`SendMode::Pipelined`] requires that
    /// [`Self::deliver`] records accepted messages in `progress` and obeys [`Progress::stop`].
    fn send_mode(&self) -> SendMode {
        SendMode::Pipelined
    }

    /// Returns whether a queue's requests to `destination` currently take long. The relay asks only in
    /// [`SendMode::Requests`], where it cannot tell a slow request from one that is waiting for a connection.
    fn is_slow(&self, _queue: &str, _destination: &str) -> bool {
        false
    }

    /// Returns whether the sink's reports already name the cause of each failure, so that they must not be compared.
    ///
    /// `ErrorKind::Message` then makes a dead letter, `ErrorKind::Sink` is an outage, and `ErrorKind::Place` puts the
    /// event into its destination's [line](Self::line_waker). Any other failure uses an attempt.
    fn reports_causes(&self) -> bool {
        false
    }

    /// Returns the waker for a queue, if the sink sets aside in lines what its destinations cannot take. `max_pause` is the queue's
    /// `retry.max`, and `is_drain` means that the relay exits once nothing is due.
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
    fn validate_destination(&self, _destination: &str) -> Result<(), String> {
        Ok(())
    }

    /// Checks, without connecting, that the sink can send the headers of `message`. The relay passes a sample
    /// with only its own headers, so an error is a mistake in the configuration.
    ///
    /// # Errors
    /// Returns a one-line description of the problem.
    fn validate_headers(&self, _message: &Message<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Returns a warning if `destination`, which may be a template, does not keep the order of its messages.
    fn order_warning(&self, _destination: &str) -> Option<String> {
        None
    }

    /// Returns the duration and the error of a fault that keeps only this relay from reaching its receivers,
    /// but does not open the circuit breaker.
    fn network_fault(&self) -> Option<(Duration, String)> {
        None
    }

    /// Checks the sink's health for `/readyz`, every few seconds, and returns a one-line summary.
    async fn check_health(&self, deadline: Instant) -> Result<String, SendError>;

    /// Checks the sink's health once, for `outbox check`.
    async fn check(&self, deadline: Instant) -> Result<String, String> {
        self.check_health(deadline).await.map_err(|error| error.error)
    }

    async fn reach(&self, _deadline: Instant) -> Result<(), SendError> {
        Ok(())
    }

    async fn look_up(&self, _destination: &str, _deadline: Instant) -> Result<Option<String>, String> {
        Ok(None)
    }

    async fn close(&self) {}
}
