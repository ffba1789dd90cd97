//! Insert logic shared by all drivers: table names, validation, chunking and duplicate detection.

use std::collections::HashSet;

use uuid::Uuid;

use crate::{EnqueueError, Enqueued, NewEvent};

/// Maximum number of events per statement. On SQLite, a statement can have 32,766 parameters, and each event
/// uses 12.
const MAX_CHUNK_EVENTS: usize = 1000;
/// A batch is split into chunks, one per INSERT. A chunk is full once its payloads total this many bytes.
const CHUNK_BYTES_THRESHOLD: usize = 32 << 20;

/// The SQL name of `outbox_tasks`, optionally qualified with a quoted schema.
#[derive(Clone, Debug)]
pub(crate) struct Table(String);

impl Default for Table {
    fn default() -> Self {
        Self("outbox_tasks".to_owned())
    }
}

impl Table {
    pub(crate) fn in_schema(schema: &str) -> Result<Self, EnqueueError> {
        if schema.is_empty() || schema.contains('\0') {
            let reason = "must not be empty or contain NUL".to_owned();
            return Err(EnqueueError::Invalid { field: "schema", reason });
        }
        if schema.len() > 63 {
            let actual = schema.len() as u64;
            return Err(EnqueueError::TooLarge { field: "schema", actual, limit: 63, unit: "bytes" });
        }
        Ok(Self(format!("\"{}\".outbox_tasks", schema.replace('"', "\"\""))))
    }

    /// Replaces `{table}` in `sql` with this table's name.
    pub(crate) fn render(&self, sql: &str) -> String {
        sql.replace("{table}", &self.0)
    }
}

/// Validates the event. With the `opentelemetry` feature, first adds the `traceparent` header.
pub(crate) fn prepare(event: NewEvent) -> Result<NewEvent, EnqueueError> {
    #[cfg(feature = "opentelemetry")]
    let event = event.traced();
    event.validate()?;
    Ok(event)
}

/// Prepares all events up front, so that nothing is inserted if one of them is invalid.
pub(crate) fn prepare_all(events: impl IntoIterator<Item = NewEvent>) -> Result<Vec<NewEvent>, EnqueueError> {
    events.into_iter().map(prepare).collect()
}

/// Returns the outcome of a single-event insert, given the number of rows inserted.
pub(crate) fn outcome(event: &NewEvent, inserted: u64) -> Enqueued {
    let id = event.event_id();
    if inserted == 1 { Enqueued::Inserted(id) } else { Enqueued::Duplicate(id) }
}

/// Returns `true` if any event could be a duplicate, in which case the inserted ids must be read back.
pub(crate) fn may_have_duplicates(events: &[NewEvent]) -> bool {
    events.iter().any(NewEvent::may_be_duplicate)
}

/// Reports every event as inserted. Call this only if none of the events can be a duplicate.
pub(crate) fn all_inserted(events: &[NewEvent]) -> impl Iterator<Item = Enqueued> {
    events.iter().map(|event| Enqueued::Inserted(event.event_id()))
}

/// Returns each event's outcome, given the inserted ids. If several events share an id, all but the first are
/// duplicates.
pub(crate) fn outcomes(events: &[NewEvent], mut inserted: HashSet<Uuid>) -> impl Iterator<Item = Enqueued> {
    events.iter().map(move |event| {
        let id = event.event_id();
        if inserted.remove(&id) { Enqueued::Inserted(id) } else { Enqueued::Duplicate(id) }
    })
}

/// Splits the events into consecutive chunks, one per statement.
pub(crate) fn chunks(events: &[NewEvent]) -> impl Iterator<Item = &[NewEvent]> {
    let mut rest = events;
    std::iter::from_fn(move || {
        let (chunk, later) = rest.split_at(chunk_length(rest));
        rest = later;
        (!chunk.is_empty()).then_some(chunk)
    })
}

fn chunk_length(events: &[NewEvent]) -> usize {
    let mut bytes = 0;
    events
        .iter()
        .take(MAX_CHUNK_EVENTS)
        .take_while(|event| {
            let has_room = bytes < CHUNK_BYTES_THRESHOLD;
            bytes += event.payload_bytes();
            has_room
        })
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_bounded_and_complete() {
        let event = |bytes: usize| NewEvent::new("Order", "1").bytes(vec![0; bytes]);
        let lengths = |events: &[NewEvent]| chunks(events).map(<[_]>::len).collect::<Vec<_>>();

        assert_eq!(lengths(&[]), [0_usize; 0]);
        assert_eq!(lengths(&vec![event(0); 2001]), [1000, 1000, 1]);
        // Two 16 MiB payloads fill a chunk.
        assert_eq!(lengths(&vec![event(16 << 20); 5]), [2, 2, 1]);
    }
}
