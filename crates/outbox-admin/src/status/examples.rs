//! Reads the rows from which a diagnosis takes a type or an error group.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use outbox_runtime::stalls::Survey;
use outbox_store::{AdminStore, EventFilter, PostponedEvents, StoreError, StoredEvent};
use uuid::Uuid;

use super::error_text::without_numbers;

/// Maximum number of errors for which a retry is read.
const MAX_ERRORS: usize = 100;

/// Returns the oldest waiting row and the longest run of each queue, the rows that are held up, and a retry for each error.
pub(super) async fn read(
    admin: &dyn AdminStore,
    survey: &Survey,
    postponed: &[PostponedEvents],
) -> Result<BTreeMap<Uuid, StoredEvent>, StoreError> {
    let oldest =
        survey.queues.values().flat_map(|queue| [queue.oldest_waiting(true), queue.longest_run.clone()]);
    let held_up = survey.stalls.iter().chain(&survey.delays).map(|stall| stall.row.id);
    let mut errors = BTreeMap::new();
    for group in postponed.iter().filter(|group| !group.is_snoozed) {
        errors.entry((&group.queue, without_numbers(&group.error))).or_insert((0, group.example)).0 +=
            group.events;
    }
    let mut errors = Vec::from_iter(errors.into_values());
    errors.sort_by_key(|(events, _)| Reverse(*events));
    let retries = errors.into_iter().take(MAX_ERRORS).map(|(_, id)| id);
    let ids: BTreeSet<_> =
        oldest.flatten().map(|row| row.id).chain(held_up).chain(retries).flatten().collect();
    if ids.is_empty() {
        return Ok(BTreeMap::new());
    }
    let found = admin.find(&EventFilter::ids(Vec::from_iter(ids)), 1, u32::MAX).await?.events;
    Ok(found.into_iter().map(|event| (event.id, event)).collect())
}
