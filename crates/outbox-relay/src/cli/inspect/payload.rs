//! Formats an event's payload as JSON without changing its value.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use outbox_store::Payload;
use serde::Serialize;
use serde_json::value::RawValue;

/// The payload's keys in the output of `outbox show --payload --format json`.
#[derive(Serialize)]
pub(crate) struct PayloadFields {
    /// A JSON payload, or another payload as a string. Null for a tombstone, and for bytes that are not UTF-8.
    payload: Option<Box<RawValue>>,
    /// The bytes of a payload that is not JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
}

impl PayloadFields {
    pub(crate) fn of(payload: &Payload) -> Self {
        let Some(bytes) = payload.bytes() else { return Self { payload: None, payload_base64: None } };
        let text = std::str::from_utf8(bytes).ok();
        // Parsing the JSON into a value would round large numbers and drop repeated keys.
        let json = text.filter(|_| matches!(payload, Payload::Json(_))).and_then(minified);
        if json.is_some() {
            return Self { payload: json, payload_base64: None };
        }
        Self {
            payload: text.and_then(|text| serde_json::value::to_raw_value(text).ok()),
            payload_base64: Some(STANDARD.encode(bytes)),
        }
    }
}

/// Removes the whitespace between tokens, so that the output stays on one line. Returns `None` for invalid JSON.
fn minified(json: &str) -> Option<Box<RawValue>> {
    let mut text = serde_json::from_str::<&RawValue>(json).ok()?.get().to_owned();
    let (mut is_in_string, mut is_escaped) = (false, false);
    text.retain(|c| {
        is_in_string ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_in_string || !c.is_ascii_whitespace()
    });
    RawValue::from_string(text).ok()
}
