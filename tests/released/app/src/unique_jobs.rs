//! Runs a unique job that snoozes in a queue with a limit per key, using only the API released at 5e9f2d13.

use std::path::Path;
use std::sync::Arc;

use outbox_schema::{NewEvent, UNIQUE_JOB_TYPE};
use outbox_sqlite::{SqliteOptions, SqliteStore};
use outbox_store::{Database, EventHistory, JobQueueStats};
use outbox_worker::{Job, JobArgs, JobError, JobPolicy, Ordering, Queue, RateLimit, Schedule, Store, Worker};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{tell, Result, HANG_TIMEOUT, HOUR};

#[derive(Deserialize, Serialize)]
struct Reindex;

impl JobArgs for Reindex {
    const TYPE: &'static str = "reindex";
    const QUEUE: &'static str = "search";
}

const _: fn(Schedule, u32) -> Schedule = Schedule::max_retries;

fn policy() -> JobPolicy {
    let mut policy = JobPolicy::default();
    (policy.ordering, policy.lease, policy.max_in_flight_per_key) = (Ordering::None, HOUR, Some(1_u32));
    (policy.rate_limit, policy.rate_burst) = (Some(RateLimit::per_second(1000)), Some(100_u32));
    (policy.alert_after_waiting, policy.alert_after_running) = (Some(HOUR), Some(HOUR * 2));
    policy
}

async fn handle(job: Job<Reindex>, (): ()) -> Result<(), JobError> {
    eq!((&*job.aggregate_type, &*job.aggregate_id), (UNIQUE_JOB_TYPE, "reindex/doc:42"));
    Err(JobError::snooze_with_reason(HOUR, "the index is locked"))
}

pub async fn run(folder: &Path) -> Result {
    eq!(UNIQUE_JOB_TYPE, "outbox-unique");
    let snooze = JobError::snooze_with_reason(HOUR, std::fmt::Error);
    eq!((snooze.is_snooze(), snooze.delay(), snooze.source().is_some()), (true, Some(HOUR), true));

    let file = folder.join("unique.db");
    let store: Arc<dyn Store> = Arc::new(
        SqliteStore::open(SqliteOptions { create: true, ..SqliteOptions::new(&file, "app") }).await?,
    );
    store.migrate().await?;
    let (database, url) = (outbox_sqlite::Config::default(), outbox_sqlite::url_of_file(&file));
    let started = database.enqueue(&url, NewEvent::job(&Reindex)?.unique_key("doc:42")).await?.id();
    let merged = database.enqueue(&url, NewEvent::job(&Reindex)?.unique_key("doc:42")).await?.id();
    let queue = Queue::new(Reindex::QUEUE).policy(policy()).handle(handle);
    timeout(HANG_TIMEOUT, Worker::new(store.clone()).grace(HOUR).queue(queue).run_once()).await??;

    let admin = store.operate().ok_or("the store does not implement AdminStore")?;
    let EventHistory { snooze_count, snooze_reason, .. } =
        admin.story(started).await?.ok_or("the job is missing")?;
    eq!((snooze_count, snooze_reason), (1_u64, Some("the index is locked".to_owned())));
    let merged = admin.story(merged).await?.ok_or("the merged job is missing")?;
    eq!(merged.event.receipt, Some(format!("merged into {started}")));
    let stats: JobQueueStats = admin.job_stats().await?.pop().ok_or("the queue is missing")?;
    eq!(stats.max_in_flight_per_key(), Some(1_u32));
    eq!(stats.policy, Some(policy()));
    store.close().await;
    Ok(())
}
