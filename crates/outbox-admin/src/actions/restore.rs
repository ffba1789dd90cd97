//! Finds the cancelled jobs that cannot be restored yet, because they would start a second run beside the first.

use std::collections::HashSet;

use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{AdminStore, EventFilter, StoreError};
use uuid::Uuid;

use super::PAGE_SIZE;
use crate::format::counted;

/// Returns the jobs that a worker is still running, unless an ordering key would delay their next run.
pub(super) async fn running(admin: &dyn AdminStore, ids: &[Uuid]) -> Result<Vec<Uuid>, StoreError> {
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
    Ok(running.iter().map(|job| job.id).collect())
}

/// Explains which of these jobs a restore would skip, if any.
pub(super) async fn check_running(
    admin: &dyn AdminStore,
    ids: &[Uuid],
) -> Result<Option<String>, StoreError> {
    let running = running(admin, ids).await?;
    Ok(running.first().map(|id| {
        format!(
            "Workers have not stopped {} yet, such as {id}. Such a job is skipped, so repeat this after its worker's next heartbeat.",
            counted(running.len() as u64, "cancelled job")
        )
    }))
}
