//! Builds NATS headers and validates subjects and message sizes.

use std::borrow::Cow;
use std::str::FromStr;

use async_nats::{HeaderMap, HeaderName, HeaderValue};

use crate::interface::headers::{CONTENT_TYPE, attribute_value};
use crate::interface::{Header, Message};
use crate::shared::error::Unsendable;

/// The header that JetStream uses for deduplication.
const MESSAGE_ID: &str = "Nats-Msg-Id";

/// Headers with this prefix control server behaviour.
const RESERVED_PREFIX: &str = "nats-";

/// The most common header names, predefined to avoid validating and allocating them for each message.
static COMMON_HEADERS: [HeaderName; 8] = [
    HeaderName::from_static("outbox-id"),
    HeaderName::from_static("outbox-seq"),
    HeaderName::from_static("outbox-queue"),
    HeaderName::from_static("outbox-aggregate-type"),
    HeaderName::from_static("outbox-aggregate-id"),
    HeaderName::from_static("outbox-event-type"),
    HeaderName::from_static("outbox-created-at"),
    HeaderName::from_static(CONTENT_TYPE),
];

/// Maximum subject length. If a protocol line exceeds `max_control_line` (4 KiB), the server closes the
/// connection and does not report which message was too long.
const MAX_SUBJECT_BYTES: usize = 2048;

/// Maximum combined size of the subject, headers and body. JetStream treats a stored message over 32 MiB as
/// corrupt. Older servers acknowledge such a message but never deliver it.
const MAX_STORED_BYTES: usize = (32 << 20) - 1024;

/// Builds the message's headers, including `Nats-Msg-Id`.
///
/// # Errors
/// Returns an error if a header is invalid or uses the reserved `Nats-` prefix.
pub(super) fn headers(message: &Message<'_>) -> Result<HeaderMap, Unsendable> {
    let mut headers = HeaderMap::new();
    headers.insert(MESSAGE_ID, header_value(MESSAGE_ID, &message.deduplication_id())?);
    for (header, value) in message.parts() {
        let (name, value) = match header {
            Header::Attribute(name) => (Cow::Owned(format!("ce-{name}")), attribute_value(value)),
            Header::ContentType => {
                if message.is_cloudevent() {
                    let value = header_value(CONTENT_TYPE, &attribute_value(value))?;
                    headers.append("ce-datacontenttype", value);
                }
                (CONTENT_TYPE.into(), value.into())
            }
            Header::Other(name) => (name.into(), value.into()),
        };
        if name.get(..RESERVED_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(RESERVED_PREFIX))
        {
            return Err(format!(
                "header `{name}`: the Nats- prefix is reserved for the server; rename the header"
            )
            .into());
        }
        headers.append(header_name(&name)?, header_value(&name, &value)?);
    }
    Ok(headers)
}

/// Returns an error message if the message is too large for a stream to store.
pub(super) fn too_large(subject: &str, headers: &HeaderMap, body: &[u8]) -> Option<String> {
    let line =
        |name: &HeaderName, value: &HeaderValue| AsRef::<str>::as_ref(name).len() + value.as_str().len() + 4;
    let lines = headers.iter().flat_map(|(name, values)| values.iter().map(move |value| line(name, value)));
    let size = subject.len() + lines.sum::<usize>() + body.len();
    (size > MAX_STORED_BYTES).then(|| {
        format!(
            "too large: the message is {size} bytes including headers, and the JetStream limit is \
             {MAX_STORED_BYTES}"
        )
    })
}

fn header_name(name: &str) -> Result<HeaderName, Unsendable> {
    if let Some(common) = COMMON_HEADERS.iter().find(|common| AsRef::<str>::as_ref(*common) == name) {
        return Ok(common.clone());
    }
    let invalid = |_| format!("header `{}`: names must be printable ASCII without `:`", name.escape_debug());
    if name.is_empty() {
        return Err("a header has no name".into());
    }
    Ok(HeaderName::from_str(name).map_err(invalid)?)
}

fn header_value(name: &str, value: &str) -> Result<HeaderValue, Unsendable> {
    let invalid = |_| format!("header `{name}`: its value contains a line break (CR or LF)");
    Ok(HeaderValue::from_str(value).map_err(invalid)?)
}

/// Returns the subject to publish the message to.
///
/// # Errors
/// Returns an error if the destination is not a valid subject or is reserved by the server.
pub(super) fn subject<'m>(message: &'m Message<'_>) -> Result<&'m str, Unsendable> {
    valid_subject(message.destination.as_deref().unwrap_or_default())
}

pub(super) fn valid_subject(subject: &str) -> Result<&str, Unsendable> {
    let shown = || subject.chars().take(100).collect::<String>();
    let invalid = |why: &str| Err(format!("subject \"{}\": {why}", shown().escape_debug()).into());
    if subject.len() > MAX_SUBJECT_BYTES {
        return invalid("longer than 2048 bytes");
    }
    if subject.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return invalid("must not contain white space or control characters");
    }
    if subject.split('.').any(|token| token.is_empty() || token == "*" || token == ">") {
        return invalid("must consist of non-empty, dot-separated tokens without wildcards");
    }
    if subject.starts_with("$JS.") || subject.starts_with("$SYS.") {
        return invalid("the $JS. and $SYS. prefixes are reserved for the server");
    }
    Ok(subject)
}

#[cfg(test)]
mod tests {
    use outbox_store::Event;

    use uuid::Uuid;

    use super::*;

    fn event() -> Event {
        Event { id: Uuid::nil(), ..Event::bare(1, "1") }
    }

    #[test]
    fn errors_name_the_invalid_header() {
        let event = event();
        for (name, value, expected) in [
            ("tenant", "a\r\nb", "header `tenant`: its value contains a line break"),
            ("tenant", "a\nb", "line break"),
            ("ten\r\nant", "a", "header `ten\\r\\nant`"),
            ("ten:ant", "a", "header `ten:ant`"),
            ("", "a", "no name"),
            ("nats-Rollup", "all", "header `nats-Rollup`"),
        ] {
            let error = headers(&Message::to(&event, "a", &[(name, value)])).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let headers = headers(&Message::to(&event, "a", &[("tenant", "ä & sons")])).unwrap();
        assert_eq!(headers.get("tenant").unwrap().as_str(), "ä & sons");
        assert_eq!(headers.get(MESSAGE_ID).unwrap().as_str(), Uuid::nil().to_string());
    }

    #[test]
    fn messages_over_the_storage_limit_are_rejected() {
        let event = event();
        let headers = headers(&Message::to(&event, "a", &[("tenant", &"x".repeat(2000))])).unwrap();
        let body = vec![0; MAX_STORED_BYTES];
        assert_eq!(too_large("a", &headers, &body[3000..]), None);
        let error = too_large("a", &headers, &body[1000..]).expect("headers count toward the limit");
        assert!(error.starts_with("too large"), "{error}");
    }

    #[test]
    fn cloudevents_attributes_follow_the_nats_binding() {
        let event = event();
        let given = [
            ("ce-specversion", "1.0"),
            ("ce-subject", "ä \"1\" 5%"),
            ("content-type", "text/plain; charset=utf-8"),
            ("tenant", "a b"),
        ];
        let headers = headers(&Message::to(&event, "a", &given)).unwrap();
        let get = |name: &str| headers.get(name).unwrap().as_str().to_owned();
        assert_eq!(get("ce-subject"), "%C3%A4%20%221%22%205%25");
        assert_eq!(get("content-type"), "text/plain; charset=utf-8");
        assert_eq!(get("ce-datacontenttype"), "text/plain;%20charset=utf-8");
        assert_eq!(get("tenant"), "a b");
    }

    #[test]
    fn invalid_subjects_are_rejected() {
        let event = event();
        let long = "a".repeat(MAX_SUBJECT_BYTES + 1);
        for bad in
            ["", "a b", "a..b", ".a", "a.", "a.*", "a.>", "a\r\nPUB b", "$JS.API.STREAM.DELETE.A", &long]
        {
            let error = subject(&Message::to(&event, bad, &[])).expect_err(bad);
            assert!(error.starts_with("subject \"") && error.len() < 300, "{error}");
        }
        for good in ["a", "orders.created", "$KV.bucket.key", "a-b.c_d.ä"] {
            assert_eq!(subject(&Message::to(&event, good, &[])), Ok(good));
        }
    }
}
