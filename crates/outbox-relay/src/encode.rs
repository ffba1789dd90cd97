//! Encodes an event as message headers and a body, in the sink's message format (its envelope).
//!
//! The payload is not copied, except by the formats that embed it in a JSON document.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use outbox_store::{Event, Payload, STORE_HEADER, is_json};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use time::format_description::well_known::Rfc3339;
use time::{OffsetDateTime, UtcOffset};

use crate::debezium::RecordFormat;
use crate::settings::EnvelopeFormat;

/// The header prefix reserved for the relay.
const RELAY_PREFIX: &str = "outbox-";

/// The header prefix reserved for CloudEvents attributes.
const CLOUDEVENTS_PREFIX: &str = "ce-";

const CONTENT_TYPE: &str = "content-type";

/// The header in which Debezium sends the event's id.
const DEBEZIUM_ID: &str = "id";

/// The characters to percent-encode in a CloudEvent's `source`, which must be a URI reference.
const PATH_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b',')
    .remove(b';')
    .remove(b'=')
    .remove(b':')
    .remove(b'@')
    .remove(b'/');

type Headers<'a> = Vec<(Cow<'a, str>, Cow<'a, str>)>;

/// Headers and body of one message.
#[derive(Debug, PartialEq)]
pub(crate) struct Encoded<'a> {
    pub(crate) headers: Headers<'a>,
    pub(crate) body: Option<Bytes>,
}

/// The reason why an event cannot be converted to a message. It is stored in `last_error`.
#[derive(Debug, PartialEq)]
pub(crate) struct Unsendable(pub(crate) String);

/// Encodes an event in the message format that `envelope` selects.
///
/// # Errors
/// Returns an error if the event's headers are malformed or reserved, or its payload does not fit the format.
pub(crate) fn encode<'a>(
    envelope: EnvelopeFormat,
    store: Option<&'a str>,
    queue: &'a str,
    event: &'a Event,
) -> Result<Encoded<'a>, Unsendable> {
    let mut custom = custom_headers(&envelope, event)?;
    if let Some(store) = store {
        custom.insert(0, (STORE_HEADER.into(), store.into()));
    }
    let body = event.payload.bytes().cloned();
    let encoded = match envelope {
        EnvelopeFormat::Raw => {
            Encoded { headers: raw_headers(queue, event, content_type(event, &mut custom), custom), body }
        }
        EnvelopeFormat::CloudeventsBinary => Encoded {
            headers: cloudevents_headers(store, event, content_type(event, &mut custom), custom),
            body,
        },
        EnvelopeFormat::Debezium(format) => debezium(event, &format, custom)?,
        EnvelopeFormat::CloudeventsStructured => {
            let document = cloudevents_document(store, event, content_type(event, &mut custom).as_deref());
            let mut headers: Headers<'a> = Vec::with_capacity(1 + custom.len());
            headers.push((CONTENT_TYPE.into(), "application/cloudevents+json".into()));
            headers.append(&mut custom);
            Encoded { headers, body: Some(document) }
        }
    };
    Ok(encoded)
}

/// Parses and validates the headers set by the application, preserving their order.
fn custom_headers<'a>(envelope: &EnvelopeFormat, event: &'a Event) -> Result<Headers<'a>, Unsendable> {
    let Some(text) = event.headers.as_deref() else { return Ok(Vec::new()) };
    let mut json = serde_json::Deserializer::from_str(text);
    let headers = json
        .deserialize_map(HeadersVisitor)
        .and_then(|headers| json.end().map(|()| headers))
        .map_err(|error| {
            Unsendable(format!(
                "headers: {error}; the column must hold a JSON object whose values are strings"
            ))
        })?;
    for (name, _) in &headers {
        if begins_with(name, RELAY_PREFIX) {
            return Err(Unsendable(format!(
                "headers: `{name}` begins with `{RELAY_PREFIX}`, which is reserved for the relay; rename it"
            )));
        }
        if *envelope != EnvelopeFormat::Raw && begins_with(name, CLOUDEVENTS_PREFIX) {
            return Err(Unsendable(format!(
                "headers: `{name}` begins with `{CLOUDEVENTS_PREFIX}`, which is reserved for CloudEvents attributes; rename it"
            )));
        }
    }
    Ok(headers)
}

fn begins_with(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// Returns the event's content type. The `content_type` column takes precedence, then the `content-type`
/// header, then the default for the kind of payload. Removes any `content-type` header from `custom`.
fn content_type<'a>(event: &'a Event, custom: &mut Headers<'a>) -> Option<Cow<'a, str>> {
    let mut from_header = None;
    custom.retain_mut(|(name, value)| {
        let is_content_type = name.eq_ignore_ascii_case(CONTENT_TYPE);
        if is_content_type {
            from_header = Some(std::mem::take(value));
        }
        !is_content_type
    });
    let from_column = event.content_type.as_deref().map(Cow::Borrowed);
    from_column.or(from_header).or(event.payload.default_content_type().map(Cow::Borrowed))
}

fn raw_headers<'a>(
    queue: &'a str,
    event: &'a Event,
    content_type: Option<Cow<'a, str>>,
    mut custom: Headers<'a>,
) -> Headers<'a> {
    let mut headers: Headers<'a> = Vec::with_capacity(8 + custom.len());
    headers.push(("outbox-id".into(), event.id.to_string().into()));
    headers.push(("outbox-seq".into(), event.seq.to_string().into()));
    headers.push(("outbox-queue".into(), queue.into()));
    headers.push(("outbox-aggregate-type".into(), event.aggregate_type.as_str().into()));
    headers.push(("outbox-aggregate-id".into(), event.aggregate_id.as_str().into()));
    headers.extend(event.event_type.as_deref().map(|value| ("outbox-event-type".into(), value.into())));
    headers.push(("outbox-created-at".into(), rfc3339(event.created_at).into()));
    headers.extend(content_type.map(|value| (CONTENT_TYPE.into(), value)));
    headers.append(&mut custom);
    headers
}

fn debezium<'a>(
    event: &Event,
    format: &RecordFormat,
    mut headers: Headers<'a>,
) -> Result<Encoded<'a>, Unsendable> {
    let original_id = headers.iter().position(|(name, _)| format.id_header.as_deref() == Some(name.as_ref()));
    let id = original_id.map_or_else(|| event.id.to_string().into(), |index| headers.remove(index).1);
    headers.retain(|(name, value)| name != DEBEZIUM_ID || !value.eq_ignore_ascii_case(&id));
    if headers.iter().any(|(name, _)| name == DEBEZIUM_ID) {
        return Err(Unsendable(format!(
            "headers: `{DEBEZIUM_ID}` is reserved for the event's id in the Debezium envelope; rename it, or set \
             id_header = \"{DEBEZIUM_ID}\" in the sink to send it instead of the event's id"
        )));
    }
    headers.insert(0, (DEBEZIUM_ID.into(), id));
    let body = format.value(&event.payload).map_err(|error| {
        Unsendable(format!(
            "payload: {error}; binary payloads need value_format = \"string\", which leaves them unchanged"
        ))
    })?;
    Ok(Encoded { headers, body })
}

fn cloudevents_headers<'a>(
    store: Option<&'a str>,
    event: &'a Event,
    content_type: Option<Cow<'a, str>>,
    mut custom: Headers<'a>,
) -> Headers<'a> {
    let mut headers: Headers<'a> = Vec::with_capacity(8 + custom.len());
    for (name, value) in attributes(store, event) {
        headers.push((format!("ce-{name}").into(), value));
    }
    headers.extend(content_type.map(|value| (CONTENT_TYPE.into(), value)));
    headers.append(&mut custom);
    headers
}

/// Returns the CloudEvents attributes. `outboxseq` is a string because CloudEvents integers have only 32
/// bits.
fn attributes<'a>(store: Option<&'a str>, event: &'a Event) -> Vec<(&'static str, Cow<'a, str>)> {
    let mut attributes: Vec<(&'static str, Cow<'a, str>)> = Vec::with_capacity(8);
    attributes.push(("specversion", "1.0".into()));
    attributes.push(("id", event.id.to_string().into()));
    let path = utf8_percent_encode(&event.aggregate_type, PATH_ENCODE_SET);
    let source = store.map_or_else(|| format!("/{path}"), |store| format!("//{store}/{path}"));
    attributes.push(("source", source.into()));
    attributes.push(("type", event.event_type.as_deref().unwrap_or(&event.aggregate_type).into()));
    if !event.aggregate_id.is_empty() {
        attributes.push(("subject", event.aggregate_id.as_str().into()));
    }
    attributes.push(("time", rfc3339(event.created_at).into()));
    attributes.push(("outboxseq", event.seq.to_string().into()));
    attributes.extend(store.map(|store| ("outboxstore", store.into())));
    attributes
}

fn cloudevents_document(store: Option<&str>, event: &Event, content_type: Option<&str>) -> Bytes {
    let mut out = Vec::with_capacity(384 + event.payload.len());
    for (name, value) in attributes(store, event) {
        push_member(&mut out, name, &value);
    }
    if let Some(content_type) = content_type {
        push_member(&mut out, "datacontenttype", content_type);
    }
    match &event.payload {
        Payload::Json(json) if content_type.is_none_or(is_json) => {
            out.extend_from_slice(b",\"data\":");
            out.extend_from_slice(json);
        }
        Payload::Json(bytes) | Payload::Text(bytes) | Payload::Binary(bytes) => {
            match std::str::from_utf8(bytes) {
                Ok(text) if matches!(event.payload, Payload::Text(_)) => push_member(&mut out, "data", text),
                _ => push_member(&mut out, "data_base64", &STANDARD.encode(bytes)),
            }
        }
        Payload::Tombstone => {}
    }
    out.push(b'}');
    Bytes::from(out)
}

fn push_member(out: &mut Vec<u8>, name: &str, value: &str) {
    out.extend_from_slice(if out.is_empty() { b"{\"" } else { b",\"" });
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
    // Serialising a &str into memory cannot fail.
    let _ = serde_json::to_writer(out, value);
}

fn rfc3339(time: OffsetDateTime) -> String {
    time.to_offset(UtcOffset::UTC).format(&Rfc3339).unwrap_or_default()
}

/// Deserializes a JSON object of strings into name-value pairs, preserving their order.
struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Headers<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object of strings")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut headers = Vec::new();
        while let Some((Text(name), Text(value))) = map.next_entry()? {
            headers.push((name, value));
        }
        Ok(headers)
    }
}

/// A string that borrows from the JSON input if no unescaping is needed. This wrapper exists because serde
/// always copies when it deserializes a plain `Cow<str>`.
struct Text<'a>(Cow<'a, str>);

impl<'de> serde::Deserialize<'de> for Text<'de> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;
        impl<'de> Visitor<'de> for TextVisitor {
            type Value = Text<'de>;
            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a string")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(Text(text.into()))
            }
            fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
                Ok(Text(text.to_owned().into()))
            }
        }
        deserializer.deserialize_str(TextVisitor)
    }
}

#[cfg(test)]
#[path = "encode_tests.rs"]
mod tests;
