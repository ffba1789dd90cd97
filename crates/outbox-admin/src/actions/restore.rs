//! Checks whether restoring cancelled jobs can start a second run beside the first.

use std::collections::HashSet;

use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{AdminStore, EventFilter, StoreError};
use uuid::Uuid;

use super::runner::PAGE_SIZE;
use crate::format::counted;

/// Returns a warning if a worker is still running one of these jobs, and no ordering key delays its next run.
pub(super) async fn check_running(
    admin: &dyn AdminStore,
    ids: &[Uuid],
) -> Result<Option<String>, StoreError> {
    let (restored, mut running) = (ids.iter().collect::<HashSet<_>>(), Vec::new());
    for mut queue in admin.job_stats().await? {
        queue.running_ids.retain(|id| restored.contains(id));
        for page in queue.running_ids.chunks(PAGE_SIZE as usize) {
            let jobs = admin.find(&EventFilter::ids(page.to_vec()), PAGE_SIZE, PAGE_SIZE).await?.events;
            let runs_keys_alone = queue.is_ordered() || queue.max_in_flight_per_key() == Some(1);
            running.extend(
                jobs.into_iter().filter(|job| !runs_keys_alone || job.aggregate_type == KEYLESS_JOB_TYPE),
            );
        }
    }
    Ok(running.first().map(|job| {
        format!(
            "Workers have not stopped {} yet, such as {}. Such a job can run twice at once until its worker's next heartbeat.",
            counted(running.len() as u64, "cancelled job"),
            job.id
        )
    }))
}
