//! The result types of [`Sink::publish`](crate::Sink::publish), and their conversions to and from [`Report`].
//!
//! They are the simple way to write a sink. The relay and the classifier use only [`Report`].

use std::time::Duration;

use tokio::time::Instant;

use crate::interface::classify::{Classifier, Failure, FailureClass, Finding};
use crate::interface::report::TIMEOUT_ERROR;
use crate::interface::{ErrorKind, Message, Report, SendError, SendResult};

/// The cause of a failed send, which determines how the event is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::exhaustive_enums, reason = "applications write or match it in full")]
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
#[expect(clippy::exhaustive_structs, reason = "applications write or match it in full")]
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

/// The result of [`Sink::publish`](crate::Sink::publish) for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "applications write or match it in full")]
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

    /// Creates the result for a send that timed out. Pass [`Cause::Sink`]; the relay then determines the cause.
    #[must_use]
    pub fn silence(cause: Cause) -> Self {
        Self::Refused(Refusal { cause, error: TIMEOUT_ERROR.to_owned(), retry_after: None, silent: true })
    }

    /// Returns whether the sink durably accepted the message.
    #[must_use]
    pub fn is_acked(&self) -> bool {
        matches!(self, Self::Acked { .. })
    }
}

impl Report {
    /// Converts a result of [`Sink::publish`](crate::Sink::publish) to a report.
    #[must_use]
    pub fn translated(answer: Answer, sent: Instant) -> Self {
        let seen = match answer {
            Answer::Acked { receipt } => SendResult::Accepted { receipt },
            Answer::Unsent => SendResult::Unsent,
            // Ignore the cause that the sink chose for a timeout, because the sink saw only one batch. If
            // that cause were kept, a slow response could count toward `max_retries`.
            Answer::Refused(Refusal { cause: Cause::Sink | Cause::Unclear, error, silent: true, .. }) => {
                SendResult::Silent { error }
            }
            Answer::Refused(Refusal { cause, error, retry_after, .. }) => {
                let about = match cause {
                    Cause::Message => ErrorKind::Message,
                    Cause::Unclear => ErrorKind::Unclear,
                    Cause::Destination => ErrorKind::Place,
                    Cause::Sink => ErrorKind::Sink,
                };
                SendResult::Refused(SendError { about, error, retry_after })
            }
        };
        Self::new(seen, sent)
    }

    /// Converts the results of a batch to reports, using `sent` as the send time of every message.
    #[must_use]
    pub fn translated_all(answers: Vec<Answer>, sent: Instant) -> Vec<Self> {
        answers.into_iter().map(|answer| Self::translated(answer, sent)).collect()
    }
}

impl FailureClass {
    /// Returns the corresponding [`Cause`] for an [`Answer`].
    #[must_use]
    pub fn cause(self) -> Cause {
        match self {
            Self::Message => Cause::Message,
            Self::Attempt => Cause::Unclear,
            Self::Place | Self::Nobody => Cause::Destination,
            Self::Sink => Cause::Sink,
        }
    }
}

/// Classifies a batch without any history and converts the findings to [`Answer`]s.
pub(crate) fn answers(batch: &[Message<'_>], reports: Vec<Report>) -> Vec<Answer> {
    let answer = |finding| match finding {
        Finding::Accepted { receipt } => Answer::Acked { receipt },
        Finding::Unsent => Answer::Unsent,
        Finding::Refused(Failure { fault, error, retry_after, silent, .. }) => {
            Answer::Refused(Refusal { cause: fault.cause(), error, retry_after, silent })
        }
    };
    Classifier::default().judge(batch, reports).into_iter().map(answer).collect()
}
