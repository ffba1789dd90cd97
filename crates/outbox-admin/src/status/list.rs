//! Finds the events that are in any of several states, for `outbox list`.

use outbox_store::{AdminStore, EventFilter, FoundEvents, StoreError};

use super::groups;
use super::view::SEARCH_WINDOW;
use crate::input::filter::state_label;
use crate::input::status::Status;

/// Works like [`groups::find`], but returns only events in one of `statuses`, unless that is empty.
pub async fn find(
    admin: &dyn AdminStore,
    filter: &EventFilter,
    statuses: &[Status],
    group: Option<&str>,
    limit: u32,
) -> Result<FoundEvents, StoreError> {
    if statuses.is_empty() {
        return groups::find(admin, filter, group, limit).await;
    }
    let (mut events, mut is_complete) = (Vec::new(), true);
    for &status in statuses {
        let mut filter = filter.clone();
        status.narrow(&mut filter);
        // The stores also return discarded events, so read enough to fill the list with cancelled ones.
        let only_cancelled = status == Status::Cancelled;
        let limit = if only_cancelled { limit.max(SEARCH_WINDOW) } else { limit };
        let found = groups::find(admin, &filter, group, limit).await?;
        is_complete &= found.is_complete;
        events.extend(
            found.events.into_iter().filter(|event| !only_cancelled || state_label(event) == "cancelled"),
        );
    }
    // Statuses can overlap, as `waiting` and `retrying` do.
    events.sort_by_key(|event| event.seq);
    events.dedup_by_key(|event| event.id);
    Ok(FoundEvents::of(events, limit, is_complete))
}
