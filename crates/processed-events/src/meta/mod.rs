//! Parses the metadata that the relay sends with each event.

mod aws;
mod headers;
mod json;

use std::fmt::Display;

use time::OffsetDateTime;
use uuid::Uuid;

pub use aws::{sns_payload, sqs_payload};
use headers::{Binding, Headers};

/// An error from parsing a message's metadata. It never includes header values or the payload.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MetaError {
    /// The message has neither an `outbox-id` header nor a binary-mode CloudEvents `id` attribute.
    #[error(
        "the message has neither an `outbox-id` header nor a CloudEvents `id` attribute; check that it came from the relay, or use `from_cloudevent` for a structured-mode CloudEvent"
    )]
    NotAnEvent,
    /// A required header or attribute is missing.
    #[error("`{0}` is missing; check that the message came from the relay")]
    Missing(&'static str),
    /// A header or attribute has an invalid format.
    #[error("`{name}` is not {expected}")]
    Invalid {
        /// The name of the header or attribute.
        name: &'static str,
        /// A description of the expected format.
        expected: &'static str,
    },
    /// The input is not a JSON object with the expected structure.
    #[error("not the expected JSON document (line {line}, column {column})")]
    NotJson {
        /// The line of the error, starting at 1.
        line: usize,
        /// The column of the error, starting at 1.
        column: usize,
    },
}

/// The metadata of a delivered event, independent of the sink and envelope.
///
/// The broker-specific constructors take the message's headers as name-value pairs. They support both the raw
/// envelope and binary-mode CloudEvents. Header names are case-insensitive, and unknown headers are ignored.
///
/// ```
/// use processed_events::EventMeta;
///
/// let meta = EventMeta::from_kafka([
///     ("outbox-id", "01980000-0000-7000-8000-000000000001"),
///     ("outbox-seq", "42"),
///     ("outbox-queue", "default"),
///     ("outbox-aggregate-type", "Order"),
///     ("outbox-aggregate-id", "101"),
///     ("outbox-created-at", "2026-01-02T03:04:05.678Z"),
///     ("content-type", "application/json"),
/// ])?;
/// assert_eq!((meta.seq, meta.aggregate_id.as_str()), (42, "101"));
/// # Ok::<(), processed_events::MetaError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventMeta {
    /// The event's id, which is unique within its database. See also [`qualified_id`](Self::qualified_id).
    pub id: Uuid,
    /// The event's sequence number in the outbox. To check ordering, use [`position`](Self::position) instead.
    pub seq: i64,
    /// The relay's `store.name`, if it has one. It identifies the database that the event came from.
    pub store: Option<String>,
    /// The outbox queue's name. `None` for a CloudEvent, because that format omits the queue.
    pub queue: Option<String>,
    /// The type of entity that the event describes, such as `Order`.
    pub aggregate_type: String,
    /// The id of the entity. Together with `aggregate_type`, it forms the ordering key.
    pub aggregate_id: String,
    /// The event type, if the producer set one. CloudEvents require a type, so the relay sends the aggregate
    /// type if the producer set no event type.
    pub event_type: Option<String>,
    /// The time when the event was enqueued, according to the database's clock.
    pub created_at: OffsetDateTime,
    /// The payload's media type.
    ///
    /// With the file and stdout sinks, this field is set only if the producer set a content type or added a
    /// `content-type` header.
    pub content_type: Option<String>,
    /// The producer's W3C trace context, if it attached one.
    pub traceparent: Option<String>,
    original_seq: Option<i64>,
}

impl EventMeta {
    /// Returns the id to pass to `once`: `STORE:ID` if the store has a name, and otherwise `ID`.
    ///
    /// Events of different databases have the same id if they have the same idempotency key or schedule tick.
    #[must_use]
    pub fn qualified_id(&self) -> String {
        self.qualify(self.id)
    }

    /// Returns the aggregate type to pass to [`SeqGuard`](crate::SeqGuard): `STORE:TYPE` if the store has a name, and
    /// otherwise `TYPE`. Each database has its own sequence, so an aggregate's `seq` may drop when it moves to another.
    #[must_use]
    pub fn qualified_aggregate_type(&self) -> String {
        self.qualify(&self.aggregate_type)
    }

    /// Returns the sequence number to pass to [`SeqGuard`](crate::SeqGuard).
    ///
    /// This is [`seq`](Self::seq), except for a copy from `outbox replay --new-ids`. A copy has the position of its original,
    /// from the header `x-outbox-original-seq`, so that it cannot overwrite newer state.
    #[must_use]
    pub fn position(&self) -> i64 {
        // An original precedes its copy. A higher value is not from this outbox, and would make later events look stale.
        self.original_seq.map_or(self.seq, |original| original.min(self.seq))
    }

    fn qualify(&self, value: impl Display) -> String {
        self.store.as_ref().map_or_else(|| value.to_string(), |store| format!("{store}:{value}"))
    }

    /// Parses the headers of a Kafka record. If a header's value is null, pass an empty value.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_kafka<N: AsRef<str>, V: AsRef<[u8]>>(
        headers: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, MetaError> {
        Headers::collect(Binding::Kafka, headers).meta()
    }

    /// Parses the `content_type` property and the string-valued headers of an AMQP 0.9.1 message.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_amqp<N: AsRef<str>, V: AsRef<[u8]>>(
        content_type: Option<&str>,
        headers: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, MetaError> {
        let mut meta = Headers::collect(Binding::Amqp, headers).meta()?;
        meta.content_type = content_type.map(str::to_owned);
        Ok(meta)
    }

    /// Parses the fields of a Redis stream entry. The `payload` field is ignored.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_redis<N: AsRef<str>, V: AsRef<[u8]>>(
        fields: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, MetaError> {
        Headers::collect(Binding::Redis, fields).meta()
    }

    /// Parses the headers of a NATS message.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_nats<N: AsRef<str>, V: AsRef<[u8]>>(
        headers: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, MetaError> {
        Headers::collect(Binding::Nats, headers).meta()
    }

    /// Parses the headers of an HTTP request.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_http<N: AsRef<str>, V: AsRef<[u8]>>(
        headers: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, MetaError> {
        Headers::collect(Binding::Http, headers).meta()
    }

    /// Parses the name and string value of each message attribute of an Amazon SQS message. Use this for SNS
    /// subscriptions with raw message delivery too. [`sqs_payload`] decodes the body.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_sqs<N: AsRef<str>, V: AsRef<[u8]>>(
        attributes: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, MetaError> {
        aws::from_sqs(attributes)
    }

    /// Parses the JSON document of an Amazon SNS notification. [`sns_payload`] decodes its message.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_sns(notification: &[u8]) -> Result<Self, MetaError> {
        aws::from_sns(notification)
    }

    /// Parses the attributes of a Google Cloud Pub/Sub message.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_pubsub<N: AsRef<str>, V: AsRef<[u8]>>(
        attributes: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, MetaError> {
        Headers::collect(Binding::PubSub, attributes).meta()
    }

    /// Parses the body of a structured-mode CloudEvent (`application/cloudevents+json`) from any broker.
    ///
    /// The body contains neither the [`traceparent`](Self::traceparent) nor the [`position`](Self::position) of a
    /// replayed copy. Add them with [`with_headers`](Self::with_headers).
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_cloudevent(body: &[u8]) -> Result<Self, MetaError> {
        json::from_cloudevent(body)
    }

    /// Parses a line written by the file or stdout sink.
    ///
    /// # Errors
    /// Returns a [`MetaError`] if the relay's metadata is missing or malformed.
    pub fn from_line(line: &[u8]) -> Result<Self, MetaError> {
        json::from_line(line)
    }

    /// Sets `traceparent` and the [`position`](Self::position) from `headers`, if they contain them.
    #[must_use]
    pub fn with_headers<N: AsRef<str>, V: AsRef<[u8]>>(
        mut self,
        headers: impl IntoIterator<Item = (N, V)>,
    ) -> Self {
        let headers = Headers::collect(Binding::Kafka, headers);
        self.original_seq = headers.original_seq().or(self.original_seq);
        self.traceparent = headers.traceparent.or(self.traceparent);
        self
    }
}

#[cfg(test)]
mod tests;
