//! Warns that retention may have deleted some of the events that an operator wants to replay.

use std::collections::BTreeSet;

use outbox_store::{EventFilter, Published, QueuePolicy, Store, StoreError};
use time::OffsetDateTime;
use uuid::Uuid;

use super::PAGE_SIZE;
use crate::format::timestamp;

/// Returns a note for each queue that may no longer have all the delivered events that a replay selects. A key or
/// an endpoint concerns only the queues of its events `ids`, if it has any.
pub(super) async fn notes(
    store: &dyn Store,
    sink_queues: &[QueuePolicy],
    filter: &EventFilter,
    ids: &[Uuid],
) -> Result<Vec<String>, StoreError> {
    let stored = store.jobs().job_queues().await?;
    let stored = stored.iter().filter_map(|queue| Some(queue.policy().ok()?.for_queue(&queue.name)));
    let mut queues = BTreeSet::from_iter(filter.queue.clone());
    if queues.is_empty() && (filter.key.is_some() || filter.endpoint.is_some()) {
        for page in ids.chunks(PAGE_SIZE as usize) {
            let found = store.admin().find(&EventFilter::ids(page.to_vec()), PAGE_SIZE, PAGE_SIZE).await?;
            queues.extend(found.events.into_iter().map(|event| event.queue));
        }
    }
    let is_selected = |policy: &QueuePolicy| queues.is_empty() || queues.contains(&policy.name);
    let policies = sink_queues.iter().cloned().chain(stored).filter(is_selected);
    Ok(policies.filter_map(|policy| note(&policy, filter.since)).collect())
}

fn note(policy: &QueuePolicy, since: Option<OffsetDateTime>) -> Option<String> {
    let name = &policy.name;
    if policy.published == Published::Delete {
        return Some(format!(
            "Queue {name:?} keeps no delivered events to replay (queues.{name}.published is \"delete\")."
        ));
    }
    let oldest = OffsetDateTime::now_utc().checked_sub(policy.keep_for.try_into().ok()?)?;
    (oldest > OffsetDateTime::UNIX_EPOCH && since.is_none_or(|since| since < oldest)).then(|| {
        let (kept, cutoff) = (humantime::format_duration(policy.keep_for), timestamp(oldest));
        format!(
            "Queue {name:?}: events delivered before {cutoff} are past retention and may already be deleted (queues.{name}.keep_for is {kept})."
        )
    })
}
