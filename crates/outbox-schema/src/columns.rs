//! PostgreSQL insert statements and their parameters.
//!
//! A batch binds one array per column, so its SQL is the same for any number of events.

use uuid::Uuid;

use crate::NewEvent;

pub(crate) const INSERT_ONE: &str = include_str!("sql/postgres_insert_one.sql");
pub(crate) const INSERT: &str = include_str!("sql/postgres_insert.sql");
pub(crate) const INSERT_RETURNING: &str = include_str!("sql/postgres_insert_returning.sql");

/// The parameters of [`INSERT_ONE`], in bind order.
pub(crate) struct Fields<'a> {
    pub(crate) id: Uuid,
    pub(crate) queue: &'a str,
    pub(crate) aggregate_type: &'a str,
    pub(crate) aggregate_id: &'a str,
    pub(crate) event_type: Option<&'a str>,
    pub(crate) payload: Option<&'a str>,
    pub(crate) content_type: Option<&'a str>,
    pub(crate) headers: Option<String>,
    pub(crate) destination: Option<&'a str>,
    pub(crate) max_retries: Option<i32>,
    pub(crate) priority: i16,
    pub(crate) delay_us: Option<i64>,
    pub(crate) payload_bytes: Option<&'a [u8]>,
}

/// The parameters of [`INSERT`] and [`INSERT_RETURNING`], in bind order.
#[derive(Default)]
pub(crate) struct Columns<'a> {
    pub(crate) ids: Vec<Uuid>,
    pub(crate) queues: Vec<&'a str>,
    pub(crate) aggregate_types: Vec<&'a str>,
    pub(crate) aggregate_ids: Vec<&'a str>,
    pub(crate) event_types: Vec<Option<&'a str>>,
    pub(crate) payloads: Vec<Option<&'a str>>,
    pub(crate) payload_bytes: Vec<Option<&'a [u8]>>,
    pub(crate) content_types: Vec<Option<&'a str>>,
    pub(crate) headers: Vec<Option<String>>,
    pub(crate) destinations: Vec<Option<&'a str>>,
    pub(crate) max_retries: Vec<Option<i32>>,
    pub(crate) priorities: Vec<i16>,
    pub(crate) delays_us: Vec<Option<i64>>,
}

impl<'a> Fields<'a> {
    pub(crate) fn of(event: &'a NewEvent) -> Self {
        Self {
            id: event.event_id(),
            queue: &event.queue,
            aggregate_type: &event.aggregate_type,
            aggregate_id: &event.aggregate_id,
            event_type: event.event_type.as_deref(),
            payload: event.payload.json(),
            content_type: event.content_type.as_deref(),
            headers: event.headers_json(),
            destination: event.destination.as_deref(),
            // The cast cannot overflow, because the event has been validated.
            max_retries: event.max_retries.map(|retries| retries as i32),
            priority: event.priority,
            delay_us: event.delay_us(),
            payload_bytes: event.payload.bytes(),
        }
    }
}

impl<'a> Columns<'a> {
    pub(crate) fn of(events: &'a [NewEvent]) -> Self {
        let mut columns = Self::default();
        for event in events.iter().map(Fields::of) {
            columns.ids.push(event.id);
            columns.queues.push(event.queue);
            columns.aggregate_types.push(event.aggregate_type);
            columns.aggregate_ids.push(event.aggregate_id);
            columns.event_types.push(event.event_type);
            columns.payloads.push(event.payload);
            columns.payload_bytes.push(event.payload_bytes);
            columns.content_types.push(event.content_type);
            columns.headers.push(event.headers);
            columns.destinations.push(event.destination);
            columns.max_retries.push(event.max_retries);
            columns.priorities.push(event.priority);
            columns.delays_us.push(event.delay_us);
        }
        columns
    }
}
