//! Encodes a message as a publish request, and checks it against Pub/Sub's limits.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::custom::Message;

const MAX_ATTRIBUTES: usize = 100;
const MAX_NAME_BYTES: usize = 256;
const MAX_VALUE_BYTES: usize = 1024;
const MAX_ORDERING_KEY_BYTES: usize = 1024;
/// The REST API applies this limit to the JSON, in which the payload is base64.
const MAX_REQUEST_BYTES: usize = 10_000_000;

/// Pub/Sub does not distinguish empty data from none, so this attribute marks a tombstone.
const TOMBSTONE: (&str, &str) = ("outbox-encoding", "tombstone");

#[derive(Serialize)]
struct PublishRequest<'a> {
    messages: [PubsubMessage<'a>; 1],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PubsubMessage<'a> {
    attributes: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ordering_key: Option<String>,
    data: String,
}

/// Returns the body of the request, or the limit that the message exceeds.
pub(super) fn publish_request(message: &Message<'_>, has_ordering_key: bool) -> Result<Vec<u8>, String> {
    let payload = message.body.as_deref().unwrap_or_default();
    let mut request = PublishRequest {
        messages: [PubsubMessage {
            attributes: attributes(message)?,
            ordering_key: has_ordering_key.then(|| ordering_key(message)),
            data: String::new(),
        }],
    };
    // Measure first, so that an oversized payload is never copied.
    let size = to_json(&request, 0)?.len() + payload.len().div_ceil(3) * 4;
    if size > MAX_REQUEST_BYTES {
        return Err(format!(
            "the request is {size} bytes including attributes and base64 encoding, which exceeds Pub/Sub's limit \
             of {MAX_REQUEST_BYTES} bytes; make the payload smaller"
        ));
    }
    request.messages[0].data = STANDARD.encode(payload);
    to_json(&request, size)
}

fn to_json(request: &PublishRequest<'_>, capacity: usize) -> Result<Vec<u8>, String> {
    let mut json = Vec::with_capacity(capacity);
    serde_json::to_writer(&mut json, request)
        .map_err(|error| format!("cannot encode the message: {error}"))?;
    Ok(json)
}

fn ordering_key(message: &Message<'_>) -> String {
    let (aggregate_type, aggregate_id) = message.event.key();
    let key = format!("{aggregate_type}/{aggregate_id}");
    if key.len() <= MAX_ORDERING_KEY_BYTES { key } else { hex::encode(Sha256::digest(key)) }
}

fn attributes<'a>(message: &'a Message<'_>) -> Result<BTreeMap<&'a str, &'a str>, String> {
    let headers = message.headers.iter().map(|(name, value)| (&**name, &**value));
    let mut attributes = BTreeMap::new();
    for (name, value) in headers.chain(message.body.is_none().then_some(TOMBSTONE)) {
        validate_attribute(name, value)?;
        if attributes.insert(name, value).is_some() {
            return Err(format!(
                "the header {name:?} occurs twice, but Pub/Sub needs unique names; remove one"
            ));
        }
    }
    if attributes.len() > MAX_ATTRIBUTES {
        return Err(format!(
            "the message has {} attributes including the relay's own, which exceeds Pub/Sub's limit of \
             {MAX_ATTRIBUTES} attributes; remove headers",
            attributes.len()
        ));
    }
    Ok(attributes)
}

fn validate_attribute(name: &str, value: &str) -> Result<(), String> {
    if name.len() > MAX_NAME_BYTES {
        return Err(format!(
            "the header name \"{name:.32}…\" is {} bytes, which exceeds Pub/Sub's limit of {MAX_NAME_BYTES} bytes; \
             shorten it",
            name.len()
        ));
    }
    // Google's own publishers send attributes such as `googclient_traceparent`.
    if name.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("goog"))
        && !name.starts_with("googclient_")
    {
        return Err(format!(
            "the header name {name:?} starts with `goog`, which Pub/Sub reserves; rename it"
        ));
    }
    if value.len() > MAX_VALUE_BYTES {
        return Err(format!(
            "the value of the header {name:?} is {} bytes, which exceeds Pub/Sub's limit of {MAX_VALUE_BYTES} \
             bytes; shorten it, or move it into the payload",
            value.len()
        ));
    }
    Ok(())
}
