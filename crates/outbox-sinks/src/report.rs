//! What a sink saw of a message. It blames nobody: whose fault it is shows in what became of the others.

use std::time::Duration;

use tokio::time::Instant;

use crate::{Answer, Cause, Refusal};

/// What became of one message of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// What came back.
    pub seen: SendResult,
    /// With whom the message shares the way.
    pub place: Scope,
    /// When it was sent: what others got for messages that were sent later tells more than what they got before.
    pub sent: Instant,
}

/// The part of a sink that a message goes to. Messages to one place share its fate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Scope {
    /// All messages of the sink go the same way.
    Sink,
    /// The message's destination: a topic, a queue, a subject.
    #[default]
    Destination,
    /// One partition of the destination.
    Partition(i32),
}

/// What came back for a message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendResult {
    /// It was durably accepted.
    Accepted {
        /// Where it went, in the sink's own terms.
        receipt: Option<String>,
    },
    /// An answer that is no acceptance: the message was not taken.
    Refused(SendError),
    /// No answer: the message may have been taken all the same.
    Silent {
        /// One line: how long was waited, or how the connection ended.
        error: String,
    },
    /// It was never sent, or cut off by the batch's end while the sink was busy with others: that tells nothing.
    Unsent,
}

/// A refusal, as it was said.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SendError {
    /// What it is about.
    pub about: ErrorKind,
    /// One line for `last_error` and the log; no payload, no secret.
    pub error: String,
    /// When to come back, where that was said.
    pub retry_after: Option<Duration>,
}

/// What a refusal is about, in the words of whoever refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// This message, whatever becomes of others: it is too large, or cannot be written down.
    Message,
    /// What the message holds. While nobody's is taken it is about how all of them are made: signature, format, schema.
    Content,
    /// Who sends it: a login, a right. While others pass it is about the message.
    Access,
    /// Where it should go: missing, full, closed.
    Place,
    /// How many come at once.
    Load,
    /// The sink as a whole.
    Sink,
    /// That is not said.
    Unclear,
}

impl Report {
    /// Of a message that was sent at this time, to its destination.
    #[must_use]
    pub fn new(seen: SendResult, sent: Instant) -> Self {
        Self { seen, place: Scope::default(), sent }
    }

    /// The same, of a message that went to this part of the sink.
    #[must_use]
    pub fn at(self, place: Scope) -> Self {
        Self { place, ..self }
    }

    /// What an answer says that blames somebody already.
    #[must_use]
    pub fn translated(answer: Answer, sent: Instant) -> Self {
        let seen = match answer {
            Answer::Acked { receipt } => SendResult::Accepted { receipt },
            Answer::Unsent => SendResult::Unsent,
            // Judged by one batch alone, an answer that is only late would use up an attempt.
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

    /// The same for the answers of a batch that was sent at this time.
    #[must_use]
    pub fn translated_all(answers: Vec<Answer>, sent: Instant) -> Vec<Self> {
        answers.into_iter().map(|answer| Self::translated(answer, sent)).collect()
    }
}

impl SendResult {
    /// A refusal without a wish for when to come back.
    #[must_use]
    pub fn refused(about: ErrorKind, error: impl Into<String>) -> Self {
        Self::Refused(SendError::new(about, error))
    }

    /// Whether anything came back, good or bad.
    #[must_use]
    pub fn is_answer(&self) -> bool {
        matches!(self, Self::Accepted { .. } | Self::Refused(_))
    }

    /// Whether it was durably accepted.
    #[must_use]
    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted { .. })
    }
}

impl SendError {
    /// A refusal without a wish for when to come back.
    #[must_use]
    pub fn new(about: ErrorKind, error: impl Into<String>) -> Self {
        Self { about, error: error.into(), retry_after: None }
    }

    /// The same with a wish for when to come back.
    #[must_use]
    pub fn until(self, retry_after: Option<Duration>) -> Self {
        Self { retry_after, ..self }
    }
}
