//! Size limits and validation for events.
//!
//! Validation rejects an undeliverable event early, while the application can still handle the error. It also
//! keeps the queue name and ordering key within PostgreSQL's limit of about 2,700 bytes per index entry.

use std::time::Duration;

use crate::event::{Identity, NewEvent, Payload};
use crate::{EnqueueError, UNIQUE_JOB_TYPE};

/// Maximum length of `aggregate_type`, in bytes.
pub const MAX_AGGREGATE_TYPE_BYTES: usize = 255;
/// Maximum length of `aggregate_id`, in bytes.
pub const MAX_AGGREGATE_ID_BYTES: usize = 1024;
/// Maximum length of `event_type`, in bytes.
pub const MAX_EVENT_TYPE_BYTES: usize = 255;
/// Maximum length of `queue`, in bytes.
pub const MAX_QUEUE_BYTES: usize = 128;
/// Maximum length of `destination`, in bytes.
pub const MAX_DESTINATION_BYTES: usize = 1024;
/// Maximum length of `content_type`, in bytes.
pub const MAX_CONTENT_TYPE_BYTES: usize = 255;
/// Maximum length of an idempotency key, in bytes.
pub const MAX_IDEMPOTENCY_KEY_BYTES: usize = 1024;
/// Maximum number of headers per event.
pub const MAX_HEADERS: usize = 64;
/// Maximum length of a header name, in bytes.
pub const MAX_HEADER_NAME_BYTES: usize = 255;
/// Maximum length of a header value, in bytes.
pub const MAX_HEADER_VALUE_BYTES: usize = 4096;
/// Maximum payload size, in bytes. Many brokers have a lower limit by default. Store larger data elsewhere
/// and send a reference to it.
pub const MAX_PAYLOAD_BYTES: usize = 16 << 20;
/// Maximum delivery delay.
pub const MAX_DELAY: Duration = Duration::from_secs(3650 * 24 * 60 * 60);

const MAX_RETRIES: u32 = i32::MAX.unsigned_abs();

impl NewEvent {
    /// Validates the event without accessing the database. `enqueue` calls this for you, but you can call it
    /// to detect errors earlier.
    ///
    /// # Errors
    /// Returns an error that names the first invalid field and the rule that it violates.
    pub fn validate(&self) -> Result<(), EnqueueError> {
        check(self)
    }
}

fn check(event: &NewEvent) -> Result<(), EnqueueError> {
    if matches!(event.identity, Identity::Explicit(id) if id.is_nil()) {
        return Err(invalid("id", "must not be the nil UUID, which usually means that the id was never set"));
    }
    check_unique_key(event)?;
    check_text("aggregate_type", Some(&event.aggregate_type), MAX_AGGREGATE_TYPE_BYTES)?;
    check_text("aggregate_id", Some(&event.aggregate_id), MAX_AGGREGATE_ID_BYTES)?;
    check_text("event_type", event.event_type.as_deref(), MAX_EVENT_TYPE_BYTES)?;
    check_text("queue", Some(&event.queue), MAX_QUEUE_BYTES)?;
    check_text("destination", event.destination.as_deref(), MAX_DESTINATION_BYTES)?;
    check_text("content_type", event.content_type.as_deref(), MAX_CONTENT_TYPE_BYTES)?;
    check_text("idempotency_key", event.get_idempotency_key(), MAX_IDEMPOTENCY_KEY_BYTES)?;
    check_limit("headers", event.headers.len(), MAX_HEADERS, "headers")?;
    for (name, value) in &event.headers {
        check_header(name, value)?;
    }
    check_delay(event.delay.unwrap_or_default())?;
    if let Some(retries) = event.max_retries.filter(|retries| *retries > MAX_RETRIES) {
        return Err(too_large("max_retries", retries.into(), MAX_RETRIES.into(), "retries"));
    }
    check_payload(&event.payload)
}

pub(crate) fn check_delay(delay: Duration) -> Result<(), EnqueueError> {
    if delay > MAX_DELAY {
        return Err(too_large("delay", delay.as_secs(), MAX_DELAY.as_secs(), "seconds"));
    }
    Ok(())
}

fn check_unique_key(event: &NewEvent) -> Result<(), EnqueueError> {
    let Some(key) = &event.unique_key else { return Ok(()) };
    let job_type = event.event_type.as_ref().ok_or_else(|| invalid("unique_key", "needs a job type"))?;
    let conflicts = [
        (event.aggregate_type != UNIQUE_JOB_TYPE, "an ordering key"),
        (event.get_idempotency_key().is_some(), "an idempotency key"),
        (event.priority != 0, "a priority"),
    ];
    if let Some((_, other)) = conflicts.into_iter().find(|(is_set, _)| *is_set) {
        return Err(invalid("unique_key", format!("cannot be combined with {other}; remove one of them")));
    }
    check_text("unique_key", Some(key), MAX_AGGREGATE_ID_BYTES.saturating_sub(job_type.len() + 1))
}

fn check_text(field: &'static str, text: Option<&str>, limit: usize) -> Result<(), EnqueueError> {
    let Some(text) = text else { return Ok(()) };
    check_limit(field, text.len(), limit, "bytes")?;
    if text.is_empty() {
        return Err(invalid(field, "must not be empty"));
    }
    // These fields may end up in a broker header or address, where CR and LF are unsafe. PostgreSQL cannot
    // store NUL in text.
    if text.contains(['\0', '\r', '\n']) {
        return Err(invalid(field, "must not contain NUL, CR or LF"));
    }
    Ok(())
}

fn check_header(name: &str, value: &str) -> Result<(), EnqueueError> {
    check_limit("header name", name.len(), MAX_HEADER_NAME_BYTES, "bytes")?;
    check_limit("header value", value.len(), MAX_HEADER_VALUE_BYTES, "bytes")?;
    if name.is_empty() || !name.bytes().all(is_token_byte) {
        return Err(invalid(
            "header name",
            format!("{name:?} must consist of ASCII letters, digits and !#$%&'*+-.^_`|~ (as in HTTP)"),
        ));
    }
    if name.get(..7).is_some_and(|prefix| prefix.eq_ignore_ascii_case("outbox-")) {
        return Err(invalid(
            "header name",
            format!("{name:?}: the prefix outbox- is reserved for the relay"),
        ));
    }
    if value.contains(['\0', '\r', '\n']) {
        return Err(invalid("header value", format!("must not contain NUL, CR or LF (header {name:?})")));
    }
    Ok(())
}

fn check_payload(payload: &Payload) -> Result<(), EnqueueError> {
    check_limit("payload", payload.len(), MAX_PAYLOAD_BYTES, "bytes")?;
    if let Payload::JsonText(text) = payload {
        serde_json::from_str::<serde::de::IgnoredAny>(text).map_err(EnqueueError::NotJson)?;
    }
    Ok(())
}

fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

fn check_limit(
    field: &'static str,
    actual: usize,
    limit: usize,
    unit: &'static str,
) -> Result<(), EnqueueError> {
    if actual > limit {
        return Err(too_large(field, actual as u64, limit as u64, unit));
    }
    Ok(())
}

fn too_large(field: &'static str, actual: u64, limit: u64, unit: &'static str) -> EnqueueError {
    EnqueueError::TooLarge { field, actual, limit, unit }
}

fn invalid(field: &'static str, reason: impl Into<String>) -> EnqueueError {
    EnqueueError::Invalid { field, reason: reason.into() }
}
