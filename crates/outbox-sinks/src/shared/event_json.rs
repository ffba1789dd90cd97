//! The JSON form of an event, which the stdout and file sinks share with the relay's worker API.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use outbox_store::{Event, Payload};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Appends the event's fields to a JSON object, without the braces. The headers must be valid JSON. They and
/// a JSON payload are copied byte for byte.
pub fn push_event_fields(out: &mut Vec<u8>, event: &Event, queue: &str, destination: Option<&str>) {
    push_metadata(out, event, queue, destination);
    push_payload(out, &event.payload);
}

/// Appends the fields that precede the payload.
pub(crate) fn push_metadata(out: &mut Vec<u8>, event: &Event, queue: &str, destination: Option<&str>) {
    out.extend_from_slice(b"\"id\":\"");
    out.extend_from_slice(event.id.hyphenated().encode_lower(&mut [0; 36]).as_bytes());
    out.extend_from_slice(b"\",\"seq\":");
    out.extend_from_slice(event.seq.to_string().as_bytes());
    push_text(out, "queue", Some(queue));
    push_text(out, "aggregate_type", Some(&event.aggregate_type));
    push_text(out, "aggregate_id", Some(&event.aggregate_id));
    push_text(out, "event_type", event.event_type.as_deref());
    push_text(out, "destination", destination);
    out.extend_from_slice(b",\"headers\":");
    out.extend_from_slice(event.headers.as_deref().unwrap_or("{}").as_bytes());
    push_text(out, "created_at", rfc3339(event.created_at).as_deref());
}

/// Appends the `payload` or `payload_base64` field.
pub(crate) fn push_payload(out: &mut Vec<u8>, payload: &Payload) {
    match payload {
        Payload::Json(json) => {
            out.extend_from_slice(b",\"payload\":");
            out.extend_from_slice(json);
        }
        Payload::Text(bytes) | Payload::Binary(bytes) => {
            push_text(out, "payload_base64", Some(&STANDARD.encode(bytes)));
        }
        Payload::Tombstone => out.extend_from_slice(b",\"payload\":null"),
    }
}

/// Appends a field whose value is a string or null.
pub(crate) fn push_text(out: &mut Vec<u8>, name: &str, value: Option<&str>) {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
    // Serialising an Option<&str> into memory cannot fail.
    let _ = serde_json::to_writer(&mut *out, &value);
}

fn rfc3339(time: OffsetDateTime) -> Option<String> {
    time.to_offset(time::UtcOffset::UTC).format(&Rfc3339).ok()
}
