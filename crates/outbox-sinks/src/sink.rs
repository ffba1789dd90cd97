use std::borrow::Cow;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use outbox_store::Event;
use time::OffsetDateTime;
use tokio::time::Instant;

use crate::{Progress, Report, Scope};

/// One event, routed and encoded.
#[derive(Clone, Debug)]
pub struct Message<'a> {
    /// The row it was made of.
    pub event: &'a Event,
    /// The queue it was claimed from.
    pub queue: &'a str,
    /// Topic, routing key, stream or subject; `None` when neither the row nor the queue names one.
    pub destination: Option<Cow<'a, str>>,
    /// Metadata and the application's own headers, in the order they are to be written.
    pub headers: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    /// The body; `None` for a tombstone.
    pub body: Option<Bytes>,
    /// When it was claimed, by the database's clock: this machine's may be wrong.
    pub claimed_at: OffsetDateTime,
}

/// Whose fault it is that a message was not accepted. Decides what the attempt costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// The message itself can never be delivered: FAILED at once.
    Message,
    /// Cannot be told: retried with backoff, which counts as an attempt.
    Unclear,
    /// Where it should go does not exist or is closed to us: its key is snoozed, and no attempt is counted.
    Destination,
    /// The sink is down: snoozed until after the next try, and the circuit breaker opens.
    Sink,
}

impl Cause {
    /// The value of the `cause` label in metrics and logs.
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

/// Why a message was not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Whose fault it is.
    pub cause: Cause,
    /// One line for `last_error` and the log; no payload, no secret.
    pub error: String,
    /// The sink asked to be left alone for this long.
    pub retry_after: Option<Duration>,
    /// No answer came before the deadline: the message may have been delivered all the same.
    pub silent: bool,
}

impl Refusal {
    /// No answer before the deadline.
    pub(crate) fn silence(cause: Cause) -> Self {
        let error = "no answer before the deadline".to_owned();
        Self { cause, error, retry_after: None, silent: true }
    }
}

/// What became of one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Durably accepted, with where it went.
    Acked {
        /// Where it went, in the sink's own terms: `topic/partition@offset`, a stream id …
        receipt: Option<String>,
    },
    /// Not accepted, or not known to be.
    Refused(Refusal),
    /// Never sent: an earlier message of its key was not accepted, or the deadline came first.
    Unsent,
}

impl Answer {
    /// A refusal without a wish for when to come back.
    #[must_use]
    pub fn refused(cause: Cause, error: impl Into<String>) -> Self {
        Self::Refused(Refusal { cause, error: error.into(), retry_after: None, silent: false })
    }

    /// No answer before the deadline. The cause is for [`crate::batch::silence_cause`] to say.
    #[must_use]
    pub fn silence(cause: Cause) -> Self {
        Self::Refused(Refusal::silence(cause))
    }

    /// Whether it was durably accepted.
    #[must_use]
    pub fn is_acked(&self) -> bool {
        matches!(self, Self::Acked { .. })
    }
}

/// A broker, an endpoint, a file.
///
/// A sink says what it saw; whose fault that is, and what follows, is decided in one place for all sinks.
#[async_trait]
pub trait Sink: Send + Sync {
    /// The sink's type as in `type = "…"`.
    fn kind(&self) -> &'static str;

    /// Whether a message must name a destination. Where false the queue's template is optional.
    fn needs_destination(&self) -> bool;

    /// Delivers a batch and answers for each message, in the batch's order: exactly `batch.len()` answers.
    ///
    /// * No send starts at or after `deadline`, and none is left queued when the call returns or its future is dropped.
    /// * Messages of one key (aggregate_type, aggregate_id) are sent in the batch's order. A sink that cannot keep
    ///   that order under pipelining has at most one message of a key in flight; after a message that was not
    ///   acknowledged the rest of its key is [`Answer::Unsent`] wherever that is possible.
    /// * Silence until the deadline is [`Cause::Unclear`] when a later send to the same place was acknowledged, else
    ///   [`Cause::Sink`].
    async fn publish(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Answer>;

    /// The same, saying what was seen instead of whose fault it is: exactly `batch.len()` reports, in the batch's order. This
    /// is what the relay calls. While some are under way, those that were accepted are told to `progress`.
    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        let sent = Instant::now();
        let answers = self.publish(batch, progress.deadline()).await;
        Report::translated_all(answers, sent)
    }

    /// The part of the sink that a message would go to, as far as that can be told before it is sent.
    fn place(&self, _message: &Message<'_>) -> Scope {
        Scope::Destination
    }

    /// Is the sink there? One line saying what was found, or what is wrong. Used by `/readyz`, `outbox check`.
    async fn check(&self, deadline: Instant) -> Result<String, String>;

    /// Can it be reached at all? Asked of a sink that was down, before events are claimed to find out whether it takes them
    /// again. It says no only where none could be delivered: without a connection, or a login.
    ///
    /// # Errors
    /// One line: why not.
    async fn reach(&self, _deadline: Instant) -> Result<(), String> {
        Ok(())
    }

    /// Is a destination there? One line saying what was found; nothing where the sink cannot tell. Used by
    /// `outbox check` for queues that send everything to one.
    ///
    /// # Errors
    /// One line: what keeps events from being delivered to it.
    async fn look_up(&self, _destination: &str, _deadline: Instant) -> Result<Option<String>, String> {
        Ok(None)
    }

    /// Lets go of connections and files; nothing is in flight any more.
    async fn close(&self);
}
