//! Rebuilds an event from its row in `outbox_tasks`.

use std::collections::BTreeMap;
use std::time::Duration;

use outbox_schema::{NewEvent, UNIQUE_JOB_TYPE};
use serde::Deserialize;
use uuid::Uuid;

#[derive(Deserialize)]
struct Row {
    /// In a source, a plain `INSERT` can leave the id to the relay.
    id: Option<Uuid>,
    idempotency_key: Option<String>,
    queue: String,
    aggregate_type: String,
    aggregate_id: String,
    event_type: Option<String>,
    json_text: Option<String>,
    content_type: Option<String>,
    headers: Option<BTreeMap<String, String>>,
    destination: Option<String>,
    max_retries: Option<u32>,
    priority: i16,
    delay_us: u64,
}

impl Row {
    fn unique_key(&self) -> Option<&str> {
        let job_type = self.event_type.as_deref().filter(|_| self.aggregate_type == UNIQUE_JOB_TYPE)?;
        self.aggregate_id.strip_prefix(job_type)?.strip_prefix('/')
    }
}

pub(crate) fn event(columns: &[u8], bytes: Option<Vec<u8>>) -> serde_json::Result<NewEvent> {
    let row: Row = serde_json::from_slice(columns)?;
    let mut event = NewEvent::new(&row.aggregate_type, &row.aggregate_id);
    event = set_if_some(event, row.unique_key(), NewEvent::unique_key);
    event = set_if_some(event, row.id, NewEvent::id);
    event = set_if_some(event, row.idempotency_key, NewEvent::idempotency_key);
    event = set_if_some(event, row.event_type, NewEvent::event_type);
    event = set_if_some(event, row.json_text, NewEvent::json_text);
    event = set_if_some(event, bytes, NewEvent::bytes);
    event = set_if_some(event, row.content_type, NewEvent::content_type);
    event = set_if_some(event, row.headers, NewEvent::headers);
    event = set_if_some(event, row.destination, NewEvent::destination);
    event = set_if_some(event, row.max_retries, NewEvent::max_retries);
    Ok(event.queue(row.queue).priority(row.priority).delay(Duration::from_micros(row.delay_us)))
}

fn set_if_some<T>(event: NewEvent, value: Option<T>, set: fn(NewEvent, T) -> NewEvent) -> NewEvent {
    value.into_iter().fold(event, set)
}
