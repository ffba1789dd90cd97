//! Lists dead letters.

use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::{AdminStore, EventFilter, EventState, FoundEvents, StoreError, StoredEvent};

/// The number of ids per search, which limits the rows that a list holds in memory.
const LOOKUP_BATCH_SIZE: usize = 10_000;

/// The metadata of a dead letter. It never includes the payload.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FailedEvent {
    /// The event's id.
    pub id: Uuid,
    /// The sequence number assigned at insertion.
    pub seq: i64,
    /// The row's queue.
    pub queue: String,
    /// The aggregate type, which is the first part of the ordering key.
    pub aggregate_type: String,
    /// The aggregate id, which is the second part of the ordering key.
    pub aggregate_id: String,
    /// The event's type.
    pub event_type: Option<String>,
    /// The number of failed attempts that count toward `max_retries`.
    pub retry_count: u32,
    /// The number of times a lease expired while this event was in flight.
    pub lost_count: u32,
    /// The error that made the event a dead letter.
    pub last_error: Option<String>,
    /// When the event became a dead letter, by the database clock.
    #[serde(with = "time::serde::rfc3339")]
    pub failed_at: OffsetDateTime,
}

/// Selects the dead letters to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The dead letters with these ids. An empty list selects nothing.
    Ids(Vec<Uuid>),
    /// All dead letters in this queue.
    Queue(String),
    /// All dead letters in all queues.
    All,
}

/// Returns up to `limit` of the selected dead letters, most recently failed first.
pub async fn list_dead_letters(
    admin: &dyn AdminStore,
    selection: &Selection,
    limit: u32,
) -> Result<Vec<FailedEvent>, StoreError> {
    let Some(mut filter) = to_filter(selection) else { return Ok(Vec::new()) };
    let (mut ids, mut events) = (std::mem::take(&mut filter.ids), Vec::new());
    loop {
        filter.ids = ids.split_off(ids.len().saturating_sub(LOOKUP_BATCH_SIZE));
        // Scan all dead letters. The index is sorted by key rather than by time, so a partial scan could miss the
        // newest ones.
        events.extend(admin.find(&filter, u32::MAX, limit).await?.events);
        events = FoundEvents::of(events, limit, true).events;
        if ids.is_empty() {
            break;
        }
    }
    Ok(events.into_iter().map(to_failed_event).collect())
}

/// Converts a selection to a search filter, or returns `None` if it selects nothing.
fn to_filter(selection: &Selection) -> Option<EventFilter> {
    let mut filter = EventFilter { states: vec![EventState::Failed], ..EventFilter::default() };
    match selection {
        // A filter with no ids would match every dead letter.
        Selection::Ids(ids) if ids.is_empty() => return None,
        Selection::Ids(ids) => {
            // Remove repeated ids, because the search could otherwise return the same event twice.
            filter.ids.clone_from(ids);
            filter.ids.sort_unstable();
            filter.ids.dedup();
        }
        Selection::Queue(queue) => filter.queue = Some(queue.clone()),
        Selection::All => {}
    }
    Some(filter)
}

fn to_failed_event(event: StoredEvent) -> FailedEvent {
    FailedEvent {
        failed_at: event.at(),
        id: event.id,
        seq: event.seq,
        queue: event.queue,
        aggregate_type: event.aggregate_type,
        aggregate_id: event.aggregate_id,
        event_type: event.event_type,
        retry_count: event.retry_count,
        lost_count: event.lost_count,
        last_error: event.last_error,
    }
}
