//! Finds the events that match the filters of a change.

use std::collections::HashSet;

use outbox_store::{AdminStore, Change, EventFilter, EventState, Phase, Store, StoreError};
use time::OffsetDateTime;
use uuid::Uuid;

use super::{endpoints, queues};
use crate::action_kind::eligible_states;
use crate::input::names::require_known_tenant;
use crate::status::groups;
use crate::status::view::Configured;

/// What selects the events of a change.
#[derive(Clone, Debug, Default)]
pub struct Criteria {
    pub filter: EventFilter,
    /// The id of an error group.
    pub group: Option<String>,
    /// Whether `filter.until` is only the time of a confirmation. A move then also takes the later matches that share a key with
    /// its events.
    pub is_until_implied: bool,
}

/// Rejects a filter whose queue, tenant or endpoint does not exist.
pub async fn require_known(
    store: &dyn Store,
    configured: &Configured,
    filter: &EventFilter,
) -> anyhow::Result<()> {
    if let Some(queue) = &filter.queue {
        queues::require_known_queue(store, configured, queue).await?;
    }
    require_known_tenant(store.admin(), filter.tenant.as_deref()).await?;
    endpoints::require_known(store, filter).await
}

/// Returns the ids of the events to change, in `seq` order. An event must match the filter and be in a state
/// that allows the change.
///
/// The ids are read once, so the change does not affect events that are written afterwards.
pub async fn matching_ids(
    admin: &dyn AdminStore,
    change: &Change,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<Vec<Uuid>, StoreError> {
    let mut filter = crate::input::filter::resolve_key(admin, filter, u32::MAX).await?;
    let eligible = eligible_states(change.kind());
    match filter.states.is_empty() {
        true => filter.states = eligible.to_vec(),
        false => filter.states.retain(|state| eligible.contains(state)),
    }
    if filter.states.is_empty() {
        return Ok(Vec::new());
    }
    if *change != Change::RetryNow {
        return ids_in_group(admin, &filter, group).await;
    }
    // Only an event that has failed, and whose next attempt is in the future, has a backoff. The empty text matches every error.
    filter.error.get_or_insert_default();
    let now = OffsetDateTime::now_utc();
    groups::retain(admin, &ids_in_group(admin, &filter, group).await?, |event| event.due_at > Some(now)).await
}

async fn ids_in_group(
    admin: &dyn AdminStore,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<Vec<Uuid>, StoreError> {
    match group {
        Some(group_id) => groups::members(admin, filter, group_id).await,
        None => admin.ids(filter).await,
    }
}

/// Counts the matching events that a cancel or a move leaves unchanged because they are in flight.
pub async fn in_flight(
    admin: &dyn AdminStore,
    change: &Change,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<u64, StoreError> {
    if !(change.is_cancel() || change.to().is_some()) {
        return Ok(0);
    }
    let mut filter = crate::input::filter::resolve_key(admin, filter, u32::MAX).await?;
    filter.states = vec![EventState::InFlight];
    Ok(ids_in_group(admin, &filter, group).await?.len() as u64)
}

/// Counts those of the events `ids` that are not due yet, because they wait for a delay, a backoff or a snooze.
pub async fn count_not_due(
    admin: &dyn AdminStore,
    filter: &EventFilter,
    ids: &[Uuid],
) -> Result<u64, StoreError> {
    let (selected, mut count) = (ids.iter().collect::<HashSet<_>>(), 0);
    let mut filter = crate::input::filter::resolve_key(admin, filter, u32::MAX).await?;
    for phase in [Phase::Delayed, Phase::Retrying, Phase::Snoozed] {
        filter.phase = Some(phase);
        count += admin.ids(&filter).await?.iter().filter(|id| selected.contains(id)).count() as u64;
    }
    Ok(count)
}
