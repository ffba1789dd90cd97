//! Converts a source's rows into events. An invalid row becomes a *placeholder*, which every claim makes a dead letter.
//!
//! Tenants repeat each other's ids and keys, so the source's `name` becomes a part of both. It is empty for a single source.
//! The derivations of ids are permanent, because consumers deduplicate by them.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_schema::{
    MAX_AGGREGATE_ID_BYTES, MAX_AGGREGATE_TYPE_BYTES, MAX_DELAY, MAX_HEADERS, MAX_PAYLOAD_BYTES,
    MAX_QUEUE_BYTES, NewEvent, UNIQUE_JOB_TYPE, id_with_offset,
};
use outbox_store::sources::{ImportedEvent, ROW_SEQ_HEADER, RowKey, SOURCE_HEADER, placeholder_headers};
use outbox_store::{Payload, UNSET_FIELDS_HEADER};
use serde::de::IgnoredAny;
use sha2::{Digest, Sha256};
use uuid::{Builder, Uuid, Variant, Version};

use crate::source::{Body, PayloadType, SourceRow};

const DEFAULT_QUEUE: &str = "default";

/// More than the largest valid headers need, even if every character is escaped.
const MAX_HEADERS_BYTES: usize = 2 << 20;

/// A time in the year 2096.
const MAX_INSERTED_US: i64 = 4_000_000_000_000_000;

/// The `aggregate_type` of a placeholder for a row whose key the store rejects.
const UNSTORABLE_KEY_TYPE: &str = "outbox-source-row";

fn own_id(row: &SourceRow) -> Result<Option<Uuid>, String> {
    match (text("id", &row.id)?, text("idempotency_key", &row.idempotency_key)?) {
        (Some(_), Some(_)) => Err("id: cannot be combined with idempotency_key".to_owned()),
        (Some(id), None) => Uuid::try_parse(id).map(Some).map_err(|_| "id: is not a UUID".to_owned()),
        (None, Some(key)) => {
            Ok(Some(id_with_offset(text("queue", &row.queue)?.unwrap_or(DEFAULT_QUEUE), key, row.id_offset)))
        }
        (None, None) => Ok(None),
    }
}

/// Returns the id of the event whose row has this id of its own. It keeps the first bytes, so that ids remain sorted by time.
fn tenant_id(name: &str, own: Uuid) -> Uuid {
    if name.is_empty() {
        own
    } else {
        hashed_id(&own.as_bytes()[..6], &format!("{name}\0{own}"), Version::Custom)
    }
}

/// Returns a UUIDv7 with the row's time and a hash of its key.
fn generated_id(name: &str, RowKey { seq, inserted_us }: RowKey) -> Uuid {
    hashed_id(
        &(inserted_us / 1000).to_be_bytes()[2..],
        &format!("{name}\0{seq}\0{inserted_us}"),
        Version::SortRand,
    )
}

fn hashed_id(first_bytes: &[u8], text: &str, version: Version) -> Uuid {
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&Sha256::digest(text)[..16]);
    bytes[..first_bytes.len()].copy_from_slice(first_bytes);
    Builder::from_bytes(bytes).with_version(version).with_variant(Variant::RFC4122).into_uuid()
}

fn tenant_key(name: &str, aggregate_id: String) -> String {
    if name.is_empty() { aggregate_id } else { format!("{name}/{aggregate_id}") }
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
pub(crate) fn to_event(name: &str, row: &SourceRow) -> ImportedEvent {
    valid_event(name, row).unwrap_or_else(|problem| placeholder(name, row, &problem))
}

/// The error starts with the name of the invalid column.
fn valid_event(name: &str, row: &SourceRow) -> Result<ImportedEvent, String> {
    check_size(row)?;
    let RowKey { seq, inserted_us } = row.key;
    if !(1..MAX_INSERTED_US).contains(&inserted_us) {
        return Err(format!("inserted_us: {inserted_us} is not a time in microseconds, so omit the column"));
    }
    let owned = |column, value| Ok::<_, String>(text(column, value)?.map(str::to_owned));
    let body = row.body.as_ref();
    let mut headers = parse_headers(body.and_then(|body| body.headers.as_deref()))?;
    let own_id = own_id(row)?;
    let content_type = owned("content_type", &row.content_type)?;
    let mut event = ImportedEvent {
        row: row.key,
        id: own_id.unwrap_or_else(|| generated_id(name, row.key)),
        queue: text("queue", &row.queue)?.unwrap_or(DEFAULT_QUEUE).to_owned(),
        aggregate_type: owned("aggregate_type", &row.aggregate_type)?.unwrap_or_default(),
        aggregate_id: owned("aggregate_id", &row.aggregate_id)?.unwrap_or_default(),
        event_type: owned("event_type", &row.event_type)?,
        payload: body.map_or(Ok(Payload::Tombstone), |body| payload(body, content_type.as_deref()))?,
        content_type,
        headers: String::new(),
        destination: owned("destination", &row.destination)?,
        max_retries: in_range("max_retries", row.max_retries, 0, i32::MAX)?,
        priority: in_range("priority", row.priority, i16::MIN, i16::MAX)?.unwrap_or(0),
        created_us: inserted_us,
        due_in: due_in(row)?,
    };
    check_limits(&event, text("idempotency_key", &row.idempotency_key)?, &headers)?;
    // The limits apply to what the application has written, so the relay's additions come afterwards.
    event.id = own_id.map_or(event.id, |id| tenant_id(name, id));
    event.aggregate_id = tenant_key(name, event.aggregate_id);
    let tenant = (!name.is_empty()).then(|| (SOURCE_HEADER, name.to_owned()));
    for (header, value) in tenant.into_iter().chain([(ROW_SEQ_HEADER, seq.to_string())]) {
        headers.retain(|existing, _| !existing.eq_ignore_ascii_case(header));
        headers.insert(header.to_owned(), value);
    }
    // A PostgreSQL store keeps plain text as bytes.
    if matches!(event.payload, Payload::Text(_)) && event.content_type.is_none() {
        event.content_type = event.payload.default_content_type().map(str::to_owned);
    }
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

fn payload(body: &Body, content_type: Option<&str>) -> Result<Payload, String> {
    let Some(bytes) = body.payload.clone() else { return Ok(Payload::Tombstone) };
    let is_json =
        || str::from_utf8(&bytes).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
    Ok(match body.payload_type {
        PayloadType::Both => return Err("payload: cannot be combined with payload_bytes".to_owned()),
        // On MySQL, only the content type tells JSON from bytes that happen to parse.
        PayloadType::Untyped if !content_type.is_none_or(outbox_store::is_json) => Payload::Binary(bytes),
        PayloadType::Untyped | PayloadType::Text if is_json() => Payload::Json(bytes),
        PayloadType::Text => Payload::Text(bytes),
        PayloadType::Untyped | PayloadType::Binary => Payload::Binary(bytes),
    })
}

fn due_in(row: &SourceRow) -> Result<Option<Duration>, String> {
    let at_least_zero = |number: i64| u64::try_from(number).unwrap_or(0);
    let (column, delay) = match row.available_at_ms {
        Some(time) => {
            let delay_ms = time.saturating_sub(row.key.inserted_us / 1000);
            ("available_at", Duration::from_millis(at_least_zero(delay_ms)))
        }
        None => ("delay_seconds", Duration::from_secs(at_least_zero(row.delay_seconds.unwrap_or(0)))),
    };
    if delay > MAX_DELAY {
        let [seconds, limit] = [delay, MAX_DELAY].map(|delay| delay.as_secs());
        return Err(format!("{column}: is a delay of {seconds} seconds, at most {limit} are allowed"));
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
    let limited = headers.iter().filter(|(name, _)| *name != UNSET_FIELDS_HEADER);
    checked.headers(limited).validate().map_err(|error| format!("headers: {error}"))
}

/// Returns an event that has the row's queue and key, as far as they are valid. Without a type, it is never merged with a unique job.
fn placeholder(name: &str, row: &SourceRow, problem: &str) -> ImportedEvent {
    let key = row.key;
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
        row: key,
        id: generated_id(name, key),
        queue: repaired(&row.queue, MAX_QUEUE_BYTES, DEFAULT_QUEUE),
        aggregate_type: repaired(&row.aggregate_type, MAX_AGGREGATE_TYPE_BYTES, "?"),
        aggregate_id: tenant_key(name, repaired(&row.aggregate_id, MAX_AGGREGATE_ID_BYTES, "?")),
        event_type: None,
        payload: Payload::Tombstone,
        content_type: None,
        headers: placeholder_headers(name, key.seq, problem),
        destination: None,
        max_retries: None,
        priority: 0,
        created_us: if key.inserted_us > 0 { key.inserted_us.min(MAX_INSERTED_US) } else { MAX_INSERTED_US },
        due_in: None,
    }
}

/// Returns the placeholders to try for a row that the store has rejected. The later ones do without its key and its queue, which the
/// store's encoding may not be able to represent.
pub(crate) fn placeholders(name: &str, row: &SourceRow, problem: &str) -> [ImportedEvent; 3] {
    let complete = placeholder(name, row, problem);
    let keyless = ImportedEvent {
        aggregate_type: UNSTORABLE_KEY_TYPE.to_owned(),
        aggregate_id: tenant_key(name, row.key.seq.to_string()),
        ..complete.clone()
    };
    let in_default_queue = ImportedEvent { queue: DEFAULT_QUEUE.to_owned(), ..keyless.clone() };
    [complete, keyless, in_default_queue]
}

#[cfg(test)]
#[path = "convert_tests.rs"]
mod tests;
