//! Parses event metadata from message headers.

use percent_encoding::{percent_decode, percent_decode_str};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use uuid::Uuid;

use super::{EventMeta, MetaError};

/// A CloudEvents protocol binding, which determines how attributes are named and encoded in headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binding {
    Kafka,
    Amqp,
    Redis,
    Nats,
    Http,
    Aws,
    PubSub,
}

impl Binding {
    /// Returns the CloudEvents attribute name if `header` starts with this binding's prefix.
    fn attribute(self, header: &str) -> Option<&str> {
        let prefixes: &[&str] = match self {
            Self::Kafka => &["ce_"],
            // The AMQP binding allows both prefixes. The relay uses the first.
            Self::Amqp => &["cloudEvents_", "cloudEvents:"],
            Self::Redis | Self::Nats | Self::Http | Self::Aws | Self::PubSub => &["ce-"],
        };
        prefixes.iter().find_map(|prefix| {
            let (start, name) = header.split_at_checked(prefix.len())?;
            start.eq_ignore_ascii_case(prefix).then_some(name)
        })
    }

    fn is_percent_encoded(self) -> bool {
        matches!(self, Self::Nats | Self::Http)
    }
}

/// The values of a message's metadata headers, before validation.
#[derive(Debug)]
pub(super) struct Headers {
    outbox: RawEnvelope,
    attributes: Attributes,
    content_type: Option<String>,
    pub(super) traceparent: Option<String>,
    original_seq: Option<String>,
}

/// The `outbox-*` headers, which carry the metadata when the relay does not use CloudEvents.
#[derive(Debug, Default)]
struct RawEnvelope {
    id: Option<String>,
    seq: Option<String>,
    store: Option<String>,
    queue: Option<String>,
    aggregate_type: Option<String>,
    aggregate_id: Option<String>,
    event_type: Option<String>,
    created_at: Option<String>,
}

/// The context attributes of a CloudEvent.
#[derive(Debug, Default)]
pub(super) struct Attributes {
    pub(super) id: Option<String>,
    pub(super) source: Option<String>,
    pub(super) kind: Option<String>,
    pub(super) subject: Option<String>,
    pub(super) time: Option<String>,
    pub(super) outboxseq: Option<String>,
    pub(super) outboxstore: Option<String>,
}

impl Headers {
    pub(super) fn collect<N: AsRef<str>, V: AsRef<[u8]>>(
        binding: Binding,
        headers: impl IntoIterator<Item = (N, V)>,
    ) -> Self {
        let mut all = Self {
            outbox: RawEnvelope::default(),
            attributes: Attributes::default(),
            content_type: None,
            traceparent: None,
            original_seq: None,
        };
        for (name, value) in headers {
            all.insert(binding, name.as_ref(), value.as_ref());
        }
        all
    }

    fn insert(&mut self, binding: Binding, name: &str, value: &[u8]) {
        let is_attribute = binding.attribute(name).is_some();
        let Some(slot) = self.slot(binding, name) else { return };
        // If a header name occurs twice, keep the first value. The relay writes its own headers before the
        // application's.
        if slot.is_some() {
            return;
        }
        let is_encoded = is_attribute && binding.is_percent_encoded();
        let text = if is_encoded {
            percent_decode(value).decode_utf8_lossy()
        } else {
            String::from_utf8_lossy(value)
        };
        *slot = Some(text.into_owned());
    }

    /// Returns the field that stores this header, or `None` if the header is unknown.
    fn slot(&mut self, binding: Binding, name: &str) -> Option<&mut Option<String>> {
        if let Some(attribute) = binding.attribute(name) {
            let attributes = &mut self.attributes;
            return match attribute.to_ascii_lowercase().as_str() {
                "id" => Some(&mut attributes.id),
                "source" => Some(&mut attributes.source),
                "type" => Some(&mut attributes.kind),
                "subject" => Some(&mut attributes.subject),
                "time" => Some(&mut attributes.time),
                "outboxseq" => Some(&mut attributes.outboxseq),
                "outboxstore" => Some(&mut attributes.outboxstore),
                _ => None,
            };
        }
        match name.to_ascii_lowercase().as_str() {
            "outbox-id" => Some(&mut self.outbox.id),
            "outbox-seq" => Some(&mut self.outbox.seq),
            "outbox-store" => Some(&mut self.outbox.store),
            "outbox-queue" => Some(&mut self.outbox.queue),
            "outbox-aggregate-type" => Some(&mut self.outbox.aggregate_type),
            "outbox-aggregate-id" => Some(&mut self.outbox.aggregate_id),
            "outbox-event-type" => Some(&mut self.outbox.event_type),
            "outbox-created-at" => Some(&mut self.outbox.created_at),
            "content-type" => Some(&mut self.content_type),
            "x-outbox-original-seq" => Some(&mut self.original_seq),
            "traceparent" => Some(&mut self.traceparent),
            _ => None,
        }
    }

    /// Ignores a value that is not a number, because only an application can have written it.
    pub(super) fn original_seq(&self) -> Option<i64> {
        self.original_seq.as_ref()?.parse().ok()
    }

    /// Builds the metadata. If a message has both `outbox-*` and CloudEvents headers, the `outbox-*` headers
    /// are used, because the application may have added the CloudEvents headers itself.
    pub(super) fn meta(self) -> Result<EventMeta, MetaError> {
        let original_seq = self.original_seq();
        let meta = match (self.outbox.id.is_some(), self.attributes.id.is_some()) {
            (true, _) => self.outbox.meta()?,
            (false, true) => self.attributes.meta()?,
            (false, false) => return Err(MetaError::NotAnEvent),
        };
        Ok(EventMeta { content_type: self.content_type, traceparent: self.traceparent, original_seq, ..meta })
    }
}

impl RawEnvelope {
    fn meta(self) -> Result<EventMeta, MetaError> {
        Ok(EventMeta {
            id: id("outbox-id", self.id)?,
            seq: seq("outbox-seq", self.seq)?,
            store: self.store,
            queue: Some(required("outbox-queue", self.queue)?),
            aggregate_type: required("outbox-aggregate-type", self.aggregate_type)?,
            aggregate_id: required("outbox-aggregate-id", self.aggregate_id)?,
            event_type: self.event_type,
            created_at: created_at("outbox-created-at", self.created_at)?,
            content_type: None,
            traceparent: None,
            original_seq: None,
        })
    }
}

impl Attributes {
    pub(super) fn meta(self) -> Result<EventMeta, MetaError> {
        let source = required("source", self.source)?;
        let prefix = self.outboxstore.as_ref().map_or_else(|| "/".to_owned(), |store| format!("//{store}/"));
        let path = source
            .strip_prefix(&prefix)
            .ok_or(MetaError::Invalid { name: "source", expected: "`/` followed by an aggregate type" })?;
        Ok(EventMeta {
            id: id("id", self.id)?,
            seq: seq("outboxseq", self.outboxseq)?,
            store: self.outboxstore,
            queue: None,
            aggregate_type: percent_decode_str(path).decode_utf8_lossy().into_owned(),
            // CloudEvents forbids an empty subject, so the relay omits `subject` when the aggregate id is
            // empty.
            aggregate_id: self.subject.unwrap_or_default(),
            event_type: Some(required("type", self.kind)?),
            created_at: created_at("time", self.time)?,
            content_type: None,
            traceparent: None,
            original_seq: None,
        })
    }
}

fn required(name: &'static str, value: Option<String>) -> Result<String, MetaError> {
    value.ok_or(MetaError::Missing(name))
}

fn id(name: &'static str, value: Option<String>) -> Result<Uuid, MetaError> {
    let value = required(name, value)?;
    Uuid::parse_str(&value).map_err(|_| MetaError::Invalid { name, expected: "a UUID" })
}

fn seq(name: &'static str, value: Option<String>) -> Result<i64, MetaError> {
    let value = required(name, value)?;
    value.parse().map_err(|_| MetaError::Invalid { name, expected: "a whole number" })
}

pub(super) fn created_at(name: &'static str, value: Option<String>) -> Result<OffsetDateTime, MetaError> {
    let value = required(name, value)?;
    OffsetDateTime::parse(&value, &Rfc3339)
        .map_err(|_| MetaError::Invalid { name, expected: "an RFC 3339 timestamp" })
}
