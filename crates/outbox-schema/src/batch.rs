//! Insert logic shared by all drivers: table names, validation, chunking and duplicate detection.

use std::collections::HashSet;

use uuid::Uuid;

use crate::event::Identity;
use crate::{EnqueueError, Enqueued, NewEvent, id_with_offset};

/// Maximum number of events per statement. On SQLite, a statement can have 32,766 parameters, and each event
/// uses 12.
pub(crate) const MAX_CHUNK_EVENTS: usize = 1000;
/// A batch is split into chunks, one per INSERT. A chunk is full once its payloads total this many bytes.
const CHUNK_BYTES_THRESHOLD: usize = 32 << 20;

/// The table `outbox_tasks`, optionally in a specific schema.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    schema: Option<String>,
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
        Ok(Self { schema: Some(schema.to_owned()) })
    }

    #[cfg(any(feature = "_sqlite", feature = "_rusqlite"))]
    pub(crate) fn schema(&self) -> Option<&str> {
        self.schema.as_deref()
    }

    /// Replaces `{table}` in `sql` with this table's name, and `{qualifier}` with the prefix of its schema's other objects.
    pub(crate) fn render(&self, sql: &str) -> String {
        self.render_with_quote(sql, "\"")
    }

    /// Works like [`Self::render`], for a database that encloses names in `quote`.
    pub(crate) fn render_with_quote(&self, sql: &str, quote: &str) -> String {
        let prefix = |schema: &String| format!("{quote}{}{quote}.", schema.replace(quote, &quote.repeat(2)));
        // Without `main`, the `sqlite_sequence` of a temporary table would hide the database's.
        let (prefix, database) = match &self.schema {
            Some(schema) => (prefix(schema), "{qualifier}"),
            None => (String::new(), "main."),
        };
        sql.replace("{table}", "{qualifier}outbox_tasks")
            .replace("{database}", database)
            .replace("{qualifier}", &prefix)
    }
}

/// Validates an event that is about to be inserted. With the `opentelemetry` feature, first adds the `traceparent` header.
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

pub(crate) fn has_keys(events: &[NewEvent]) -> bool {
    events.iter().any(|event| event.get_idempotency_key().is_some())
}

/// Gives each event with a key the id that it has in a database with this offset.
pub(crate) fn replace_keys(events: &mut [NewEvent], offset: i64) {
    for event in events {
        if let Identity::Key(key) = &event.identity {
            event.identity = Identity::Explicit(id_with_offset(&event.queue, key, offset));
        }
    }
}

pub(crate) fn outcome(id: Uuid, is_inserted: bool) -> Enqueued {
    if is_inserted { Enqueued::Inserted(id) } else { Enqueued::Duplicate(id) }
}

/// Returns `true` if the caller chose any event's id or key, in which case the inserted ids must be read back.
pub(crate) fn has_chosen_ids(events: &[NewEvent]) -> bool {
    events.iter().any(|event| !matches!(event.identity, Identity::Generated(_)))
}

/// Returns each event's outcome, given the number of inserted rows.
pub(crate) fn outcomes_by_count(events: &[NewEvent], inserted: u64) -> Result<Vec<Enqueued>, EnqueueError> {
    let expected = events.len() as u64;
    if inserted != 0 && inserted != expected {
        return Err(EnqueueError::PartlyInserted { inserted, expected });
    }
    events.iter().map(|event| Ok(outcome(event.event_id()?, inserted != 0))).collect()
}

/// Returns each event's outcome, given the inserted ids. If several events share an id, all but the first are
/// duplicates.
pub(crate) fn outcomes_by_id(
    events: &[NewEvent],
    mut inserted: HashSet<Uuid>,
) -> Result<Vec<Enqueued>, EnqueueError> {
    events.iter().map(|event| event.event_id().map(|id| outcome(id, inserted.remove(&id)))).collect()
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
        let events = |count, bytes| -> Vec<_> {
            (0..count).map(|_| NewEvent::new("Order", "1").bytes(vec![0; bytes])).collect()
        };
        let lengths = |events: &[NewEvent]| chunks(events).map(<[_]>::len).collect::<Vec<_>>();

        assert_eq!(lengths(&[]), [0_usize; 0]);
        assert_eq!(lengths(&events(2001, 0)), [1000, 1000, 1]);
        // Two 16 MiB payloads fill a chunk.
        assert_eq!(lengths(&events(5, 16 << 20)), [2, 2, 1]);
    }
}
