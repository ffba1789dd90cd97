//! The trait that the author of a sink implements.

use std::time::Duration;

use crate::interface::{Message, SendError};
use crate::shared::check_summary::with_warnings;

const DEFAULT_CONCURRENCY: u32 = 64;

/// A sink that sends one message per call. You can implement its asynchronous methods with `async fn`.
///
/// The relay keeps each key in order, limits concurrency, enforces timeouts and retries failures. It cancels a
/// call by dropping its future. No method may block its thread.
pub trait CustomSink: Send + Sync + 'static {
    /// Sends a message, and returns only after your system has durably accepted it.
    ///
    /// The result is an optional receipt, such as the broker's message id, which is stored with the event.
    /// Dropping the future must cancel the send. A message that stays queued could arrive again after later ones.
    ///
    /// # Errors
    /// The error's [`ErrorKind`](crate::ErrorKind) determines how the event is retried. Use
    /// [`ErrorKind::Server`](crate::ErrorKind::Server) if the message may have arrived.
    fn send(&self, message: &Message<'_>) -> impl Future<Output = Result<Option<String>, SendError>> + Send;

    /// Checks that your system is reachable and accepts the credentials, without sending a message.
    ///
    /// `outbox check` calls this once, and a relay calls it every few seconds.
    ///
    /// # Errors
    /// Any error fails `/readyz`. An outage does not end while the check times out, or fails with
    /// [`ErrorKind::Sink`](crate::ErrorKind::Sink) or [`ErrorKind::Authentication`](crate::ErrorKind::Authentication).
    fn check(&self) -> impl Future<Output = Result<CheckSummary, SendError>> + Send;

    /// Waits until the sink has credentials, such as an access token. The relay calls this before each send
    /// and check, so cache them. Unlike in [`Self::send`], a timeout here never counts against the event.
    ///
    /// # Errors
    /// Returns the problem and its fix, which the relay reports as an authentication failure.
    fn authenticate(&self) -> impl Future<Output = Result<(), String>> + Send {
        async { Ok(()) }
    }

    /// Returns the maximum number of concurrent sends, from 1 to 1,024. The default is 64.
    fn concurrency(&self) -> u32 {
        DEFAULT_CONCURRENCY
    }

    /// Returns the time limit for one send. By default, only the queue's `publish_timeout` applies.
    fn request_timeout(&self) -> Option<Duration> {
        None
    }

    /// Returns whether every message needs a destination. If so, events without one wait and are reported.
    fn needs_destination(&self) -> bool {
        false
    }

    /// Checks, without connecting, that `destination` is a valid name. Invalid ones never reach [`Self::send`].
    ///
    /// # Errors
    /// Returns the problem and its fix.
    fn validate_destination(&self, _destination: &str) -> Result<(), String> {
        Ok(())
    }

    /// Checks for `outbox check` that a queue's fixed destination exists. Returns `None` if the sink cannot tell.
    ///
    /// # Errors
    /// Returns the reason why events cannot be delivered to the destination.
    fn look_up(
        &self,
        _destination: &str,
    ) -> impl Future<Output = Result<Option<CheckSummary>, SendError>> + Send {
        async { Ok(None) }
    }

    /// Returns a note for `outbox check` if `destination`, which may be a template, does not keep messages in order.
    fn order_warning(&self, _destination: &str) -> Option<String> {
        None
    }
}

/// The result of a successful check, as `outbox check` prints it.
#[derive(Clone, Debug)]
pub struct CheckSummary(pub(super) String);

impl CheckSummary {
    /// Creates a summary of one line, such as `broker.example:1883 responds`.
    #[must_use]
    pub fn new(summary: impl Into<String>) -> Self {
        Self(summary.into())
    }

    /// Adds a note about a setting that puts delivered events at risk. Notes do not fail the check.
    #[must_use]
    pub fn with_warning(self, warning: impl AsRef<str>) -> Self {
        Self(with_warnings(self.0, [warning]))
    }
}
