//! The classified result of sending a message.

use std::time::Duration;

/// The cause of a failed send, which determines how the event is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::exhaustive_enums, reason = "part of the released API")]
pub enum Cause {
    /// The message can never be delivered. The event becomes a dead letter immediately.
    Message,
    /// The cause is unknown. The event is retried with backoff, and the failure counts as an attempt.
    Unclear,
    /// The destination is missing or denies access. The event is retried later, and the failure does not
    /// count toward `max_retries`.
    Destination,
    /// The sink is unavailable. The circuit breaker opens, and the event is postponed until the relay has
    /// tested the sink again.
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
#[expect(clippy::exhaustive_structs, reason = "part of the released API")]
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
    /// Creates the failure details for a send that timed out.
    pub(crate) fn silence(cause: Cause) -> Self {
        let error = "no response before the deadline".to_owned();
        Self { cause, error, retry_after: None, silent: true }
    }
}

/// The result of [`Sink::publish`](crate::Sink::publish) for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "part of the released API")]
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
    /// Creates the result for a rejected message, with no `retry_after` delay.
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
