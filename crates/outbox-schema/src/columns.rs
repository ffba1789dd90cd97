//! PostgreSQL insert statements and their parameters.
//!
//! A batch binds one array per column, so its SQL is the same for any number of events.

use uuid::Uuid;

use crate::batch::Table;
use crate::key::last_bits;
use crate::{EnqueueError, NewEvent, stable_hash};

const INSERT_ONE: &str = include_str!("sql/postgres_insert_one.sql");
pub(crate) const INSERT: &str = include_str!("sql/postgres_insert.sql");
pub(crate) const INSERT_RETURNING: &str = include_str!("sql/postgres_insert_returning.sql");
const INSERT_KEY: &str = include_str!("sql/postgres_insert_key.sql");
/// Runs before a statement that needs a store, because that statement's failure would abort the transaction.
pub(crate) const IS_SOURCE: &str = include_str!("sql/postgres_is_source.sql");

/// Returns the id of the empty key in the empty queue, for [`offset`].
pub(crate) const SELECT_SAMPLE_ID: &str = "SELECT {qualifier}outbox_id_for_key('', '')";

/// Returns the statement that takes an id and the [`Fields`].
pub(crate) fn insert_one(table: &Table) -> String {
    table.render(&INSERT_ONE.replace("{id}", "$1"))
}

/// Returns the statement that takes an idempotency key and the [`Fields`]. Its row has the id, and whether the event is new.
pub(crate) fn insert_key(table: &Table) -> String {
    table.render(&INSERT_KEY.replace("{insert}", &INSERT_ONE.replace("{id}", "(SELECT id FROM event)")))
}

/// Returns the database's offset, given the result of [`SELECT_SAMPLE_ID`]. A producer may not read the offset's table.
pub(crate) fn offset(sample_id: Uuid) -> i64 {
    last_bits(sample_id) - last_bits(stable_hash("", ""))
}

/// Returns the error with its fix, if the server's error means that `outbox_id_for_key` is missing or may not read a
/// source's offset.
pub(crate) fn key_id_unavailable(table: &Table, sqlstate: &str, message: &str) -> Option<EnqueueError> {
    let fix = match sqlstate {
        "42883" if message.contains("outbox_id_for_key") => "`outbox migrate up`",
        "42501" if message.contains("outbox_reader") => {
            "GRANT SELECT (id_offset) ON {qualifier}outbox_reader TO your_role"
        }
        _ => return None,
    };
    Some(EnqueueError::KeyIdUnavailable { reason: format!("{message}: run {}", table.render(fix)) })
}

/// The parameters of a single event that follow its id or key, in bind order.
pub(crate) struct Fields<'a> {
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
    pub(crate) fn of(events: &'a [NewEvent]) -> Result<Self, EnqueueError> {
        let mut columns = Self::default();
        for event in events {
            columns.ids.push(event.event_id()?);
            let event = Fields::of(event);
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
        Ok(columns)
    }
}
