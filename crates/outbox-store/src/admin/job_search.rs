//! Implements the filters `expired` and `attempts_left` for any store, on top of its ordinary search.

use uuid::Uuid;

use crate::{AdminStore, EventFilter, EventState, FoundEvents, JobQueueStats, StoreError, StoredEvent};

/// Implements [`AdminStore::find`] for a filter that [is for jobs](EventFilter::is_for_jobs).
///
/// # Errors
///
/// Returns the errors of the store.
pub async fn find_jobs(
    store: &dyn AdminStore,
    filter: &EventFilter,
    window: u32,
    limit: u32,
) -> Result<FoundEvents, StoreError> {
    let (mut jobs, mut is_complete) = (Vec::new(), true);
    for queue in store.job_stats().await? {
        let Some(candidates) = candidates(filter, &queue) else { continue };
        let found = store.find(&candidates, window, window.max(limit)).await?;
        is_complete &= found.is_complete;
        is_complete &= !filter.expired || queue.expired_leases < JobQueueStats::MAX_ROWS.cast_unsigned();
        jobs.extend(found.events.into_iter().filter(|job| {
            filter.attempts_left.is_none_or(|max| attempts_left(job, &queue).is_some_and(|left| left <= max))
        }));
    }
    Ok(FoundEvents::of(jobs, limit, is_complete))
}

/// Implements [`AdminStore::ids`] for a filter that [is for jobs](EventFilter::is_for_jobs).
///
/// # Errors
///
/// Returns the errors of the store.
pub async fn find_job_ids(store: &dyn AdminStore, filter: &EventFilter) -> Result<Vec<Uuid>, StoreError> {
    let mut jobs = find_jobs(store, filter, u32::MAX, u32::MAX).await?.events;
    jobs.sort_unstable_by_key(|job| job.seq);
    Ok(jobs.into_iter().map(|job| job.id).collect())
}

/// Returns an ordinary filter for the jobs of `queue` that may match, or `None` if no job can match.
fn candidates(filter: &EventFilter, queue: &JobQueueStats) -> Option<EventFilter> {
    let mut narrowed = EventFilter { expired: false, attempts_left: None, ..filter.clone() };
    if *narrowed.queue.get_or_insert_with(|| queue.queue.clone()) != queue.queue {
        return None;
    }
    narrowed.states = vec![EventState::InFlight];
    if filter.expired {
        narrowed.ids.clone_from(&queue.expired_ids);
        narrowed.ids.retain(|id| filter.ids.is_empty() || filter.ids.contains(id));
        if narrowed.ids.is_empty() {
            return None;
        }
    } else {
        narrowed.states.push(EventState::Waiting);
        // Every job that has run has a `last_error`, and the empty text matches them all.
        narrowed.error.get_or_insert_default();
    }
    narrowed.states.retain(|state| filter.wants(*state));
    (!narrowed.states.is_empty()).then_some(narrowed)
}

/// Returns the number of remaining attempts, or `None` if the job has neither failed nor been lost.
fn attempts_left(job: &StoredEvent, queue: &JobQueueStats) -> Option<u32> {
    let used = job.retry_count.max(job.lost_count);
    let max_retries = job.max_retries.or(queue.max_retries())?;
    (used > 0).then(|| max_retries.saturating_sub(used) + 1)
}
