//! Converts a source's rows into events. An invalid row becomes a *placeholder*, which every claim makes a dead letter.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use outbox_schema::{
    MAX_AGGREGATE_ID_BYTES, MAX_AGGREGATE_TYPE_BYTES, MAX_DELAY, MAX_HEADERS, MAX_PAYLOAD_BYTES,
    MAX_QUEUE_BYTES, NewEvent, UNIQUE_JOB_TYPE, idempotent_id,
};
use outbox_store::Payload;
use outbox_store::sources::{ImportedEvent, placeholder_headers};
use serde::de::IgnoredAny;
use sha2::{Digest, Sha256};
use uuid::{Builder, Uuid};

use crate::source::{RowIdentity, RowKey, SourceRow};

const DEFAULT_QUEUE: &str = "default";

/// The header with the row's `seq`, which unlike the event's survives the loss of the store.
const SEQ_HEADER: &str = "x-outbox-original-seq";

/// More than the largest valid headers need, even if every character is escaped.
const MAX_HEADERS_BYTES: usize = 2 << 20;

/// A time in the year 2096.
const MAX_INSERTED_US: i64 = 4_000_000_000_000_000;

/// The `aggregate_type` of a placeholder for a row whose key the store rejects.
const UNSTORABLE_KEY_TYPE: &str = "outbox-source-row";

/// Returns the ids that the row's event can have: its own, if that is not the generated one, and the generated one, which a
/// placeholder always has. These derivations are permanent, because consumers deduplicate by them.
pub(crate) fn event_ids(row: &RowIdentity) -> Vec<Uuid> {
    own_id(row).ok().flatten().into_iter().chain([generated_id(row.key)]).collect()
}

fn own_id(row: &RowIdentity) -> Result<Option<Uuid>, String> {
    match (text("id", &row.id)?, text("idempotency_key", &row.idempotency_key)?) {
        (Some(_), Some(_)) => Err("id: cannot be combined with idempotency_key".to_owned()),
        (Some(id), None) => Uuid::try_parse(id).map(Some).map_err(|_| "id: is not a UUID".to_owned()),
        (None, Some(key)) => {
            Ok(Some(idempotent_id(text("queue", &row.queue)?.unwrap_or(DEFAULT_QUEUE), key)))
        }
        (None, None) => Ok(None),
    }
}

/// Returns a UUIDv7 with the row's time and a hash of its key. The hashed text starts with the source's name, which is empty.
fn generated_id(RowKey { seq, inserted_us }: RowKey) -> Uuid {
    let hash: [u8; 32] = Sha256::digest(format!("\0{seq}\0{inserted_us}")).into();
    let mut bytes = [0; 16];
    bytes[..6].copy_from_slice(&(inserted_us / 1000).to_be_bytes()[2..]);
    bytes[6..].copy_from_slice(&hash[6..16]);
    Builder::from_bytes(bytes)
        .with_version(uuid::Version::SortRand)
        .with_variant(uuid::Variant::RFC4122)
        .into_uuid()
}

/// Fails if the row's body is too large to be valid. Such a body is never read.
pub(crate) fn check_size(row: &SourceRow) -> Result<(), String> {
    let sizes =
        [("payload", row.payload_bytes, MAX_PAYLOAD_BYTES), ("headers", row.header_bytes, MAX_HEADERS_BYTES)];
    match sizes.into_iter().find(|(_, size, limit)| size > limit) {
        Some((column, size, limit)) => Err(format!("{column}: {size} bytes, at most {limit} are allowed")),
        None => Ok(()),
    }
}

/// Returns the row's event, or a placeholder if the row is invalid.
pub(crate) fn to_event(row: &SourceRow) -> ImportedEvent {
    valid_event(row).unwrap_or_else(|problem| placeholder(row, &problem))
}

/// The error starts with the name of the invalid column.
fn valid_event(row: &SourceRow) -> Result<ImportedEvent, String> {
    check_size(row)?;
    let RowKey { seq, inserted_us } = row.identity.key;
    if !(1..MAX_INSERTED_US).contains(&inserted_us) {
        return Err(format!("inserted_us: {inserted_us} is not a time in microseconds, so omit the column"));
    }
    let owned = |column, value| Ok::<_, String>(text(column, value)?.map(str::to_owned));
    let body = row.body.as_ref();
    let mut headers = parse_headers(body.and_then(|body| body.headers.as_deref()))?;
    let mut event = ImportedEvent {
        id: own_id(&row.identity)?.unwrap_or_else(|| generated_id(row.identity.key)),
        queue: text("queue", &row.identity.queue)?.unwrap_or(DEFAULT_QUEUE).to_owned(),
        aggregate_type: owned("aggregate_type", &row.aggregate_type)?.unwrap_or_default(),
        aggregate_id: owned("aggregate_id", &row.aggregate_id)?.unwrap_or_default(),
        event_type: owned("event_type", &row.event_type)?,
        payload: body.and_then(|body| body.payload.clone()).map_or(Payload::Tombstone, json_or_binary),
        content_type: owned("content_type", &row.content_type)?,
        headers: String::new(),
        destination: owned("destination", &row.destination)?,
        max_retries: in_range("max_retries", row.max_retries, 0, i32::MAX)?,
        priority: in_range("priority", row.priority, i16::MIN, i16::MAX)?.unwrap_or(0),
        created_us: inserted_us,
        due_in: due_in(row)?,
    };
    check_limits(&event, text("idempotency_key", &row.identity.idempotency_key)?, &headers)?;
    headers.retain(|name, _| !name.eq_ignore_ascii_case(SEQ_HEADER));
    headers.insert(SEQ_HEADER.to_owned(), seq.to_string());
    event.headers = serde_json::json!(headers).to_string();
    Ok(event)
}

/// Decodes a text column. An empty value counts as NULL, because some libraries write it for a field that is not set.
fn text<'r>(column: &str, value: &'r Option<Vec<u8>>) -> Result<Option<&'r str>, String> {
    let value = value.as_deref().filter(|bytes| !bytes.is_empty());
    value.map(str::from_utf8).transpose().map_err(|_| format!("{column}: is not valid UTF-8"))
}

fn in_range<T>(column: &str, value: Option<i64>, min: T, max: T) -> Result<Option<T>, String>
where
    T: Copy + Into<i64> + TryFrom<i64>,
{
    let (min, max) = (min.into(), max.into());
    let convert = |value| T::try_from(value).ok().filter(|_| (min..=max).contains(&value));
    value
        .map(|value| {
            convert(value).ok_or_else(|| format!("{column}: is {value}, but must be from {min} to {max}"))
        })
        .transpose()
}

fn parse_headers(json: Option<&[u8]>) -> Result<BTreeMap<String, String>, String> {
    let Some(json) = json.filter(|json| !json.trim_ascii().is_empty()) else { return Ok(BTreeMap::new()) };
    // serde's message is left out because it may quote a header's value.
    let headers: Option<_> = serde_json::from_slice(json)
        .map_err(|_| "headers: must be a JSON object whose values are strings".to_owned())?;
    Ok(headers.unwrap_or_default())
}

fn json_or_binary(bytes: Bytes) -> Payload {
    let is_json = str::from_utf8(&bytes).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
    if is_json { Payload::Json(bytes) } else { Payload::Binary(bytes) }
}

fn due_in(row: &SourceRow) -> Result<Option<Duration>, String> {
    let delay = Duration::from_secs(u64::try_from(row.delay_seconds.unwrap_or(0)).unwrap_or(0));
    if delay > MAX_DELAY {
        return Err(format!(
            "delay_seconds: is {}, at most {} are allowed",
            delay.as_secs(),
            MAX_DELAY.as_secs()
        ));
    }
    // Only unique jobs with an `available_at` are merged.
    let is_unique = row.aggregate_type.as_deref() == Some(UNIQUE_JOB_TYPE.as_bytes());
    Ok((is_unique || delay > row.age).then(|| delay.saturating_sub(row.age)))
}

/// Applies the rules of `outbox-schema` to the text columns and the headers.
fn check_limits(
    event: &ImportedEvent,
    idempotency_key: Option<&str>,
    headers: &BTreeMap<String, String>,
) -> Result<(), String> {
    type Setter = fn(NewEvent, String) -> NewEvent;
    let optional: [(Option<&str>, Setter); 4] = [
        (event.event_type.as_deref(), NewEvent::event_type),
        (event.content_type.as_deref(), NewEvent::content_type),
        (event.destination.as_deref(), NewEvent::destination),
        (idempotency_key, NewEvent::idempotency_key),
    ];
    let mut checked =
        NewEvent::new(&event.aggregate_type, &event.aggregate_id).queue(&event.queue).id(event.id);
    for (value, set) in optional {
        if let Some(value) = value {
            checked = set(checked, value.to_owned());
        }
    }
    checked.validate().map_err(|error| error.to_string())?;
    // This comes first, because adding a header takes time in proportion to their number.
    if headers.len() > MAX_HEADERS {
        return Err(format!("headers: {} headers, at most {MAX_HEADERS} are allowed", headers.len()));
    }
    checked.headers(headers).validate().map_err(|error| format!("headers: {error}"))
}

/// Returns an event that has the row's queue and key, as far as they are valid. Without a type, it is never merged with a unique job.
fn placeholder(row: &SourceRow, problem: &str) -> ImportedEvent {
    let key = row.identity.key;
    let repaired = |value: &Option<Vec<u8>>, max_bytes, default: &str| {
        let text =
            String::from_utf8_lossy(value.as_deref().unwrap_or_default()).replace(['\0', '\r', '\n'], "?");
        if text.is_empty() {
            default.to_owned()
        } else {
            text[..text.floor_char_boundary(max_bytes)].to_owned()
        }
    };
    ImportedEvent {
        id: generated_id(key),
        queue: repaired(&row.identity.queue, MAX_QUEUE_BYTES, DEFAULT_QUEUE),
        aggregate_type: repaired(&row.aggregate_type, MAX_AGGREGATE_TYPE_BYTES, "?"),
        aggregate_id: repaired(&row.aggregate_id, MAX_AGGREGATE_ID_BYTES, "?"),
        event_type: None,
        payload: Payload::Tombstone,
        content_type: None,
        headers: placeholder_headers(key.seq, problem),
        destination: None,
        max_retries: None,
        priority: 0,
        created_us: if key.inserted_us > 0 { key.inserted_us.min(MAX_INSERTED_US) } else { MAX_INSERTED_US },
        due_in: None,
    }
}

/// Returns the placeholders to try for a row that the store has rejected. The later ones do without its key and its queue, which the
/// store's encoding may not be able to represent.
pub(crate) fn placeholders(row: &SourceRow, problem: &str) -> [ImportedEvent; 3] {
    let complete = placeholder(row, problem);
    let keyless = ImportedEvent {
        aggregate_type: UNSTORABLE_KEY_TYPE.to_owned(),
        aggregate_id: row.identity.key.seq.to_string(),
        ..complete.clone()
    };
    let in_default_queue = ImportedEvent { queue: DEFAULT_QUEUE.to_owned(), ..keyless.clone() };
    [complete, keyless, in_default_queue]
}

#[cfg(test)]
#[path = "convert_tests.rs"]
mod tests;
