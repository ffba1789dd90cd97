//! Runs jobs with the `outbox-worker` crate and a handler that only decodes the payload.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_worker::{Job, JobArgs, JobPolicy, Queue, Worker};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// A run fails if it makes no progress for this long.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The payload that [`crate::backlog::with_jobs`] writes.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Payload {
    n: u32,
    pad: String,
}

impl JobArgs for Payload {
    const TYPE: &str = "bench";
    const QUEUE: &str = "default";
}

/// Counts jobs until a target is reached.
pub(super) struct Progress {
    count: AtomicU32,
    target: u32,
    reached: CancellationToken,
}

impl Progress {
    pub(super) fn new(target: u32) -> Arc<Self> {
        Arc::new(Self { count: AtomicU32::new(0), target, reached: CancellationToken::new() })
    }

    pub(super) fn add(&self, jobs: u32) {
        if self.count.fetch_add(jobs, Ordering::Relaxed) + jobs >= self.target {
            self.reached.cancel();
        }
    }

    /// Waits for the target, and fails if the count stops growing.
    pub(super) async fn wait(&self) -> Result<()> {
        let mut previous = 0;
        while timeout(STALL_TIMEOUT, self.reached.cancelled()).await.is_err() {
            let count = self.count.load(Ordering::Relaxed);
            ensure!(count > previous, "the workers stalled after {count} of {} jobs", self.target);
            previous = count;
        }
        Ok(())
    }
}

/// Runs a worker that calls `on_job` for each job, and shuts it down gracefully when `until` completes.
pub(super) async fn run_worker(
    url: &str,
    concurrency: u32,
    per_key: Option<u32>,
    on_job: impl Fn() + Send + Sync + 'static,
    until: impl Future<Output = Result<()>>,
) -> Result<()> {
    let handler = move |_: Job<Payload>, (): ()| {
        on_job();
        std::future::ready(Ok(()))
    };
    let mut queue = Queue::new(Payload::QUEUE).concurrency(concurrency as usize).handle(handler);
    if per_key.is_some() {
        let mut policy = JobPolicy::default();
        (policy.ordering, policy.max_in_flight_per_key) = (outbox_store::Ordering::None, per_key);
        queue = queue.policy(policy);
    }
    let mut result = Ok(());
    Worker::connect(url).await?.queue(queue).run(async { result = until.await }).await?;
    result
}

/// Runs at least `jobs` jobs, and returns when their acks have been committed.
pub(super) async fn run_jobs(url: &str, jobs: u32, concurrency: u32, per_key: Option<u32>) -> Result<()> {
    let progress = Progress::new(jobs);
    let counter = Arc::clone(&progress);
    run_worker(url, concurrency, per_key, move || counter.add(1), progress.wait()).await
}
