//! The unclassified result of sending a message.
//!
//! A report contains only what the sink observed. The [`classify`](crate::classify) module finds the cause of
//! a failure by comparing the reports of many messages.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use tokio::time::Instant;

/// The error text for a send that was still pending at the deadline.
pub(crate) const TIMEOUT_ERROR: &str = "no response before the deadline";

/// The result of sending one message, with where and when it was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The result of the send.
    pub seen: SendResult,
    /// The part of the sink that the result applies to.
    pub place: Scope,
    /// When the message was sent. The classifier uses this to compare a failure with earlier and later sends.
    pub sent: Instant,
    pub(crate) check: Option<SharedCheck>,
    /// Whether the send timed out while the client could not connect. The message is then not the cause.
    pub(crate) connect_failed: bool,
}

/// The result of a check that the broker applies to many messages, such as a topic's record validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SharedCheck {
    /// The hash of the name of the topic or exchange.
    pub(crate) id: u64,
    pub(crate) passed: bool,
}

impl SharedCheck {
    pub(crate) fn new(name: &str, passed: bool) -> Self {
        Self { id: BuildHasherDefault::<DefaultHasher>::new().hash_one(name), passed }
    }
}

/// The part of a sink that a message goes to. An outage of that part affects all of its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Scope {
    /// The whole sink.
    Sink,
    /// The message's destination: a topic, a queue, a subject.
    #[default]
    Destination,
    /// One partition of the destination.
    Partition(i32),
}

/// The sink's response to a message, or the reason that there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendResult {
    /// The sink durably accepted the message.
    Accepted {
        /// Where the message was stored, in a sink-specific format.
        receipt: Option<String>,
    },
    /// The send failed, and the message was not delivered.
    Refused(SendError),
    /// The sink neither accepted nor rejected the message, so it may have been delivered.
    Silent {
        /// A one-line description, such as the timeout that expired or how the connection was lost.
        error: String,
    },
    /// The message was never sent, or the deadline interrupted it while the sink was busy with other
    /// messages. This does not count as a failure.
    Unsent,
}

/// An error as the sink reported it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SendError {
    /// The kind of error.
    pub about: ErrorKind,
    /// A one-line description for `last_error` and the log. It must not contain payloads or secrets.
    pub error: String,
    /// The retry delay that the sink requested, if any.
    pub retry_after: Option<Duration>,
}

/// The kind of a [`SendError`], based only on the error itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// This message can never be delivered, for example because it is too large or cannot be encoded.
    Message,
    /// The content was rejected. If all messages get this error, the signature, format or schema is probably
    /// misconfigured.
    Content,
    /// Authentication or authorization failed. If other messages succeed, the error is specific to this one.
    Access,
    /// The destination is missing, full or closed.
    Place,
    /// The sink is overloaded or is applying a rate limit.
    Load,
    /// The whole sink is unavailable.
    Sink,
    /// The error does not indicate a cause.
    Unclear,
    /// The sink rejected the connection's credentials, so the whole sink is unavailable.
    Authentication,
    /// The receiver failed to handle the message. As after a timeout, it may have processed the message anyway.
    Server,
    /// The sink is applying a rate limit. Unlike [`ErrorKind::Load`], the cause is never the message.
    Throttled,
}

/// Returns the name of a sink's error in a heartbeat. `kind` is `None` if the sink gave no definite response.
///
/// The names are stored in the database and printed by `outbox relays`, so they must not change.
#[must_use]
pub fn error_kind_name(kind: Option<ErrorKind>) -> &'static str {
    match kind {
        None | Some(ErrorKind::Server) => "timeout",
        Some(ErrorKind::Message) => "event",
        Some(ErrorKind::Content) => "content",
        Some(ErrorKind::Access) => "access",
        Some(ErrorKind::Authentication) => "authentication",
        Some(ErrorKind::Place) => "destination",
        Some(ErrorKind::Load | ErrorKind::Throttled) => "load",
        Some(ErrorKind::Sink) => "sink",
        Some(ErrorKind::Unclear) => "unknown",
    }
}

impl Report {
    /// Creates a report with the default scope, [`Scope::Destination`].
    #[must_use]
    pub fn new(seen: SendResult, sent: Instant) -> Self {
        Self { seen, place: Scope::default(), sent, check: None, connect_failed: false }
    }

    /// Sets the part of the sink that the result applies to.
    #[must_use]
    pub fn at(self, place: Scope) -> Self {
        Self { place, ..self }
    }

    /// Creates one report per result, for messages that were sent together.
    pub(crate) fn all(results: Vec<SendResult>, sent: Instant) -> Vec<Self> {
        results.into_iter().map(|result| Self::new(result, sent)).collect()
    }
}

impl SendResult {
    /// Creates the result for a rejected message, with no `retry_after` delay.
    #[must_use]
    pub fn refused(about: ErrorKind, error: impl Into<String>) -> Self {
        Self::Refused(SendError::new(about, error))
    }

    /// Returns the error's description if the send failed.
    #[doc(hidden)]
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Refused(SendError { error, .. }) | Self::Silent { error } => Some(error),
            Self::Accepted { .. } | Self::Unsent => None,
        }
    }

    /// Creates the result for a send that was still pending at the deadline.
    pub(crate) fn timed_out() -> Self {
        Self::Silent { error: TIMEOUT_ERROR.to_owned() }
    }

    /// Returns whether the sink responded, either by accepting or by rejecting the message.
    #[must_use]
    pub fn is_answer(&self) -> bool {
        matches!(self, Self::Accepted { .. } | Self::Refused(_))
    }

    /// Returns whether the sink durably accepted the message.
    #[must_use]
    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted { .. })
    }
}

impl SendError {
    /// Creates an error with no `retry_after` delay.
    #[must_use]
    pub fn new(about: ErrorKind, error: impl Into<String>) -> Self {
        Self { about, error: error.into(), retry_after: None }
    }

    /// Creates the error for a sink that is unavailable.
    #[doc(hidden)]
    #[must_use]
    pub fn outage(error: impl ToString) -> Self {
        Self::new(ErrorKind::Sink, error.to_string())
    }

    /// Sets the retry delay that the sink requested.
    #[must_use]
    pub fn until(self, retry_after: Option<Duration>) -> Self {
        Self { retry_after, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_error_has_the_class_of_a_timeout() {
        assert_eq!([None, Some(ErrorKind::Server)].map(error_kind_name), ["timeout"; 2]);
    }
}
