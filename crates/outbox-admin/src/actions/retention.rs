//! Warns that retention may have deleted some of the events that an operator wants to replay.

use outbox_store::{EventFilter, Published, QueuePolicy, Store, StoreError};
use time::OffsetDateTime;

use super::queues::job_queues;
use crate::format::timestamp;

/// Returns a note for each queue that may no longer have all the delivered events that a replay selects.
pub(super) async fn notes(
    store: &dyn Store,
    sink_queues: &[QueuePolicy],
    filter: &EventFilter,
) -> Result<Vec<String>, StoreError> {
    let stored = job_queues(store).await?;
    let stored = stored.iter().filter_map(|queue| Some(queue.policy().ok()?.for_queue(&queue.name)));
    let is_selected = |policy: &QueuePolicy| filter.queue.as_ref().is_none_or(|name| *name == policy.name);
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
