//! Parses event metadata from structured-mode CloudEvents and from file sink lines. Payloads are skipped.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use uuid::Uuid;

use super::headers::{Attributes, created_at};
use super::{EventMeta, MetaError};

#[derive(Deserialize)]
struct Document {
    id: Option<String>,
    source: Option<String>,
    r#type: Option<String>,
    subject: Option<String>,
    time: Option<String>,
    outboxseq: Option<String>,
    outboxstore: Option<String>,
    datacontenttype: Option<String>,
}

#[derive(Deserialize)]
struct Line {
    id: Uuid,
    seq: i64,
    store: Option<String>,
    queue: String,
    aggregate_type: String,
    aggregate_id: String,
    event_type: Option<String>,
    content_type: Option<String>,
    headers: BTreeMap<String, String>,
    created_at: String,
}

pub(super) fn from_cloudevent(body: &[u8]) -> Result<EventMeta, MetaError> {
    let document: Document = parse(body)?;
    let attributes = Attributes {
        id: document.id,
        source: document.source,
        kind: document.r#type,
        subject: document.subject,
        time: document.time,
        outboxseq: document.outboxseq,
        outboxstore: document.outboxstore,
    };
    Ok(EventMeta { content_type: document.datacontenttype, ..attributes.meta()? })
}

pub(super) fn from_line(line: &[u8]) -> Result<EventMeta, MetaError> {
    let line: Line = parse(line)?;
    let content_type_header = line.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    let meta = EventMeta {
        content_type: line.content_type.or_else(|| content_type_header.map(|(_, value)| value.clone())),
        traceparent: None,
        original_seq: None,
        id: line.id,
        seq: line.seq,
        store: line.store,
        queue: Some(line.queue),
        aggregate_type: line.aggregate_type,
        aggregate_id: line.aggregate_id,
        event_type: line.event_type,
        created_at: created_at("created_at", Some(line.created_at))?,
    };
    Ok(meta.with_headers(line.headers))
}

/// Parses JSON. Errors report only the line and column, because serde's message could quote sensitive input.
pub(super) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, MetaError> {
    serde_json::from_slice(json)
        .map_err(|error| MetaError::NotJson { line: error.line(), column: error.column() })
}
