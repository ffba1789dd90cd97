//! The gauges that describe the whole outbox. `metrics.rs` in `outbox-relay` describes them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metrics::{counter, gauge};
use outbox_store::{JobQueueStats, QueueStats, RelayHeartbeat, Store, StoreError};
use tokio::time::Instant;
use tracing::debug;

use super::report::RelayReport;

/// The time between polls. A metrics scrape returns the results of the last poll.
pub const POLL_INTERVAL: Duration = Duration::from_secs(15);

/// Records whether this process can use the database.
pub fn store_up(is_up: bool) {
    gauge!("outbox_store_up").set(u8::from(is_up));
}

/// Updates the gauges, and keeps the state needed between polls.
#[derive(Default)]
pub struct Gauges {
    /// The queues of the last poll, and when each one's oldest event started waiting.
    oldest: BTreeMap<String, Option<Instant>>,
    job_queues: BTreeSet<String>,
}

impl Gauges {
    /// Reads the statistics, records them and returns them.
    ///
    /// # Errors
    ///
    /// Returns the error of [`Store::stats`]. The ages of the oldest events then advance by the local clock.
    pub async fn poll(&mut self, store: &dyn Store) -> Result<Vec<QueueStats>, StoreError> {
        let stats = store.stats().await.inspect_err(|_| self.advance_ages())?;
        self.record(&stats);
        if let Err(error) = self.poll_processes(store).await {
            debug!(%error, "cannot read the status of relays and job queues");
        }
        Ok(stats)
    }

    /// Returns whether `queue` was a job queue at the last poll.
    #[must_use]
    pub fn is_job_queue(&self, queue: &str) -> bool {
        self.job_queues.contains(queue)
    }

    /// Sets the gauges that every queue has.
    pub fn record(&mut self, stats: &[QueueStats]) {
        let mut gone = std::mem::take(&mut self.oldest);
        for queue in stats {
            record_queue(queue);
            gone.remove(&queue.queue);
            let since = queue.oldest_pending_age.and_then(|age| Instant::now().checked_sub(age));
            self.oldest.insert(queue.queue.clone(), since);
        }
        // A queue without rows can disappear from the statistics. Reset its gauges so that they do not go
        // stale.
        gone.into_keys().for_each(|queue| record_queue(&QueueStats { queue, ..QueueStats::default() }));
        let last_seq = stats.iter().map(|queue| queue.last_seq).max().unwrap_or_default();
        counter!("outbox_enqueued_total").absolute(u64::try_from(last_seq).unwrap_or_default());
    }

    async fn poll_processes(&mut self, store: &dyn Store) -> Result<(), StoreError> {
        let Some(admin) = store.operate() else { return Ok(()) };
        let (queues, mut processes) = (admin.job_stats().await?, admin.relays().await?);
        processes.retain(RelayHeartbeat::is_alive);
        let reports: Vec<_> = processes.iter().map(RelayReport::of).collect();
        let mut gone = std::mem::take(&mut self.job_queues);
        for stats in queues {
            record_job_queue(&stats.queue, &stats, count_workers(&stats, &reports) as f64);
            gone.remove(&stats.queue);
            self.job_queues.insert(stats.queue);
        }
        // A series cannot be removed, and zero workers would raise an alert for a queue that now has a sink.
        gone.iter().for_each(|queue| record_job_queue(queue, &JobQueueStats::default(), f64::NAN));
        gauge!("outbox_relays").set(processes.len() as f64);
        Ok(())
    }

    fn advance_ages(&self) {
        for (queue, since) in &self.oldest {
            record_age(queue, since.map(|since| since.elapsed()));
        }
    }
}

/// Counts the distinct names of the workers that are running jobs or have been seen recently.
fn count_workers(stats: &JobQueueStats, reports: &[RelayReport]) -> usize {
    let jobs = reports.iter().filter_map(|report| report.queues.get(&stats.queue)?.jobs.as_ref());
    let busy = stats.workers.iter().map(|worker| &worker.name);
    jobs.flat_map(|jobs| jobs.workers.keys()).chain(busy).collect::<BTreeSet<_>>().len()
}

fn record_queue(stats: &QueueStats) {
    let queue = || stats.queue.clone();
    gauge!("outbox_pending", "queue" => queue()).set(stats.pending as f64);
    gauge!("outbox_processing", "queue" => queue()).set(stats.processing as f64);
    gauge!("outbox_failed", "queue" => queue()).set(stats.failed as f64);
    gauge!("outbox_blocked_keys", "queue" => queue()).set(stats.blocked_keys as f64);
    gauge!("outbox_queue_paused", "queue" => queue()).set(u8::from(stats.paused));
    record_age(&stats.queue, stats.oldest_pending_age);
}

fn record_age(queue: &str, age: Option<Duration>) {
    gauge!("outbox_oldest_pending_age_seconds", "queue" => queue.to_owned()).set(age.unwrap_or_default());
}

fn record_job_queue(queue: &str, stats: &JobQueueStats, workers: f64) {
    gauge!("outbox_workers", "queue" => queue.to_owned()).set(workers);
    gauge!("outbox_jobs_due_age_seconds", "queue" => queue.to_owned()).set(stats.due_for.unwrap_or_default());
    gauge!("outbox_jobs_last_attempt", "queue" => queue.to_owned()).set(stats.last_attempt as f64);
    gauge!("outbox_leases_expired", "queue" => queue.to_owned()).set(stats.expired_leases as f64);
}
