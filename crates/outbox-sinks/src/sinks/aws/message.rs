//! Converts a message to a form that SQS and SNS accept.

use std::collections::HashSet;
use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use crate::interface::Message;
use crate::interface::headers::CONTENT_TYPE;
use crate::shared::error::Unsendable;

/// SQS rejects a message with more attributes. SNS accepts it, but does not deliver it to SQS subscriptions with raw
/// message delivery.
const MAX_ATTRIBUTES: usize = 10;
const MAX_NAME_BYTES: usize = 256;
const MAX_ID_BYTES: usize = 128;

/// The data type of every attribute. It counts toward the message size.
pub(super) const ATTRIBUTE_TYPE: &str = "String";

/// The attribute that tells how to decode a body that is not the payload itself.
const ENCODING: &str = "outbox-encoding";
/// The attribute that holds a JSON object with the headers that are not attributes.
const PACKED_HEADERS: &str = "outbox-headers";

/// The headers that remain attributes first, because consumers and subscription filters depend on them.
const PREFERRED: [&str; 10] = [
    ENCODING,
    outbox_store::STORE_HEADER,
    "outbox-id",
    "ce-id",
    "outbox-event-type",
    "ce-type",
    "outbox-aggregate-type",
    "ce-source",
    CONTENT_TYPE,
    "traceparent",
];

/// One message of a request.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) body: String,
    pub(super) attributes: Vec<(String, String)>,
    /// The message group id. Only FIFO destinations get this and the next field.
    pub(super) group_id: Option<String>,
    pub(super) deduplication_id: Option<String>,
}

impl Entry {
    /// Encodes a message.
    ///
    /// # Errors
    /// Returns an error if the result is larger than `max_bytes`.
    pub(super) fn new(message: &Message<'_>, max_bytes: usize) -> Result<Self, Unsendable> {
        let (body, encoding) = body(message.body.as_deref());
        let headers = message.headers.iter().map(|(name, value)| (&**name, &**value));
        let is_fifo = message.destination.as_deref().is_some_and(is_fifo);
        let (aggregate_type, aggregate_id) = message.event.key();
        let entry = Self {
            body,
            attributes: attributes(encoding.map(|encoding| (ENCODING, encoding)).into_iter().chain(headers)),
            group_id: is_fifo.then(|| fifo_id(format!("{aggregate_type}/{aggregate_id}"))),
            deduplication_id: is_fifo.then(|| fifo_id(message.deduplication_id())),
        };
        let size = entry.size();
        if size > max_bytes {
            let encoded = if encoding == Some("base64") { " and base64 encoding" } else { "" };
            return Err(format!(
                "the message is {size} bytes including attributes{encoded}, which exceeds `max_message_bytes` = \
                 {max_bytes}; make the message smaller"
            )
            .into());
        }
        Ok(entry)
    }

    pub(super) fn has_packed_headers(&self) -> bool {
        self.attributes.last().is_some_and(|(name, _)| name == PACKED_HEADERS)
    }

    /// Returns the size that counts toward the limits for a message and a request.
    pub(super) fn size(&self) -> usize {
        let attributes =
            self.attributes.iter().map(|(name, value)| name.len() + ATTRIBUTE_TYPE.len() + value.len());
        self.body.len() + attributes.sum::<usize>()
    }
}

pub(super) fn is_fifo(destination: &str) -> bool {
    destination.ends_with(".fifo")
}

/// Returns whether `name` is a valid queue or topic name of at most `max_bytes`.
pub(super) fn is_destination_name(name: &str, max_bytes: usize) -> bool {
    let stem = name.strip_suffix(".fifo").unwrap_or(name);
    !stem.is_empty()
        && name.len() <= max_bytes
        && stem.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_".contains(&c))
}

/// Returns the body and its encoding. AWS accepts only non-empty text that consists of XML characters.
fn body(payload: Option<&[u8]>) -> (String, Option<&'static str>) {
    let is_xml = |c| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    match payload {
        None => ("null".to_owned(), Some("tombstone")),
        Some([]) => ("null".to_owned(), Some("empty")),
        Some(bytes) => match str::from_utf8(bytes) {
            Ok(text) if text.chars().all(is_xml) => (text.to_owned(), None),
            _ => (STANDARD.encode(bytes), Some("base64")),
        },
    }
}

/// Converts headers to attributes, and packs those that are invalid or too many into [`PACKED_HEADERS`].
fn attributes<'h>(headers: impl Iterator<Item = (&'h str, &'h str)>) -> Vec<(String, String)> {
    let mut names = HashSet::new();
    let (mut kept, mut packed): (Vec<_>, Vec<_>) = headers
        .partition(|(name, value)| names.insert(*name) && is_valid_name(name) && is_valid_value(value));
    if kept.len() + usize::from(!packed.is_empty()) > MAX_ATTRIBUTES {
        kept.sort_by_key(|(name, _)| rank(name));
        packed.splice(..0, kept.split_off(MAX_ATTRIBUTES - 1));
    }
    let kept = kept.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    kept.chain((!packed.is_empty()).then(|| (PACKED_HEADERS.to_owned(), ascii_json(&packed)))).collect()
}

/// Orders headers by importance: [`PREFERRED`], the application's, and then the relay's remaining ones.
fn rank(name: &str) -> usize {
    let is_relays = name.starts_with("outbox-") || name.starts_with("ce-");
    PREFERRED
        .iter()
        .position(|preferred| *preferred == name)
        .unwrap_or(PREFERRED.len() + usize::from(is_relays))
}

fn is_valid_name(name: &str) -> bool {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_".contains(&c))
    };
    let is_reserved = name.split_once('.').is_some_and(|(prefix, _)| {
        prefix.eq_ignore_ascii_case("aws") || prefix.eq_ignore_ascii_case("amazon")
    });
    name.len() <= MAX_NAME_BYTES && !is_reserved && name.split('.').all(is_word)
}

/// SNS rejects characters that need a surrogate pair in UTF-16, such as emoji.
fn is_valid_value(value: &str) -> bool {
    !value.trim().is_empty() && value.chars().all(|c| !c.is_control() && c <= '\u{fffd}')
}

/// Serializes headers as a JSON object that contains only printable ASCII characters.
fn ascii_json(headers: &[(&str, &str)]) -> String {
    let quoted = serde_json::Value::from;
    let members: Vec<String> =
        headers.iter().map(|&(name, value)| format!("{}:{}", quoted(name), quoted(value))).collect();
    let mut json = String::from("{");
    for unit in members.join(",").encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => json.push(byte.into()),
            _ => drop(write!(json, "\\u{unit:04x}")),
        }
    }
    json + "}"
}

/// Returns `text` if it is a valid group or deduplication id, and otherwise its SHA-256 hash in hexadecimal.
fn fifo_id(text: String) -> String {
    if text.len() <= MAX_ID_BYTES && text.bytes().all(|c| c.is_ascii_graphic()) {
        return text;
    }
    hex::encode(Sha256::digest(text))
}

#[cfg(test)]
#[path = "message_tests.rs"]
mod tests;
