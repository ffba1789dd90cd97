//! Runs jobs with `outbox-worker`, using only the API released at 722e7b8.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use outbox_schema::{enqueue_all, NewEvent, Outbox, KEYLESS_JOB_TYPE};
use outbox_sqlite::{SqliteOptions, SqliteStore};
use outbox_store::{Address, Database, EventState};
use outbox_worker::{
    Job, JobArgs, JobError, JobPolicy, Missed, OnFailed, Ordering, Overlap, Published, Queue, RateLimit,
    RetryPolicy, Schedule, Store, Worker, WorkerError,
};
use serde::{Deserialize, Serialize};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{PgPool, SqlitePool};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{sendable, tell, Result, HANG_TIMEOUT, HOUR};

/// A job that names the outcome that its handler chooses.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
enum Task {
    Succeed,
    AckInTransaction,
    Fail,
    RetryLater,
    Reject,
    Snooze,
}

impl JobArgs for Task {
    const TYPE: &'static str = "task";
    const QUEUE: &'static str = "tasks";
}

/// A task, its attempt and its maximum number of attempts.
type Run = (Task, u32, u32);

#[derive(Clone)]
struct State {
    pool: SqlitePool,
    runs: Arc<Mutex<Vec<Run>>>,
}

async fn handle(job: Job<Task>, state: State) -> Result<(), JobError> {
    state.runs.lock().unwrap().push((job.args, job.attempt, job.max_attempts));
    match job.args {
        Task::Succeed => Ok(()),
        Task::AckInTransaction => {
            let mut tx = state.pool.begin().await?;
            job.ack(&mut tx).await?;
            Ok(tx.commit().await?)
        }
        Task::Fail => Err("failed".into()),
        Task::RetryLater => Err(JobError::retry_after(HOUR, "busy")),
        Task::Reject => Err(JobError::permanent("invalid")),
        Task::Snooze => Err(JobError::snooze(HOUR)),
    }
}

fn policy() -> JobPolicy {
    let mut retry = RetryPolicy::default();
    (retry.initial, retry.factor, retry.max, retry.jitter) = (HOUR, 2.0, HOUR * 2, 0.1);
    let mut policy = JobPolicy::default();
    (policy.ordering, policy.on_failed, policy.published) = (Ordering::Key, OnFailed::Skip, Published::Keep);
    (policy.lease, policy.max_retries, policy.retry) = (HOUR, 2, retry);
    (policy.keep_for, policy.failed_keep_for, policy.batch_bytes) = (HOUR, Some(HOUR), 1 << 20);
    (policy.max_in_flight, policy.rate_limit) = (Some(4), Some(RateLimit::per_second(1000)));
    policy
}

pub async fn on_sqlite(folder: &Path) -> Result {
    values().await?;
    let file = folder.join("worker.db");
    let url = outbox_sqlite::url_of_file(&file);
    let store: Arc<dyn Store> = Arc::new(
        SqliteStore::open(SqliteOptions { create: true, ..SqliteOptions::new(&file, "app") }).await?,
    );
    store.migrate().await?;
    let state = State {
        pool: SqlitePool::connect_with(url.parse::<SqliteConnectOptions>()?.busy_timeout(HOUR)).await?,
        runs: Arc::default(),
    };

    let expected = [
        (Task::Succeed, EventState::Delivered, 0),
        (Task::AckInTransaction, EventState::Delivered, 0),
        (Task::Fail, EventState::Waiting, 1),
        (Task::RetryLater, EventState::Waiting, 1),
        (Task::Reject, EventState::Failed, 1),
        (Task::Snooze, EventState::Waiting, 0),
    ];
    let jobs = expected.iter().map(|(task, ..)| NewEvent::job(task)).collect::<Result<Vec<_>, _>>()?;
    let enqueued = enqueue_all(&mut state.pool.acquire().await?, jobs).await?;
    let queue =
        Queue::new(Task::QUEUE).concurrency(1).lease(HOUR).timeout(HOUR).policy(policy()).handle(handle);
    let worker =
        Worker::connect(&url).await?.name("app").grace(HOUR).sweep_interval(HOUR).without_checkpoints();
    timeout(HANG_TIMEOUT, sendable(worker.state(state.clone()).queue(queue).run_once())).await??;

    eq!(state.runs.lock().unwrap().clone(), expected.map(|(task, ..)| (task, 1, 3)));
    let admin = store.operate().ok_or("the store does not implement AdminStore")?;
    for (job, (task, state, retries)) in enqueued.iter().zip(expected) {
        let event = admin.story(job.id()).await?.ok_or("the job is missing")?.event;
        eq!((task, event.state, event.retry_count), (task, state, retries));
    }
    eq!(admin.job_stats().await?.pop().and_then(|stats| stats.policy), Some(policy()));
    fire_schedule(store.clone()).await?;
    store.close().await;
    Ok(())
}

/// Runs a worker until it has handled the first tick of its schedule.
async fn fire_schedule(store: Arc<dyn Store>) -> Result {
    let schedule = Schedule::new("often", "* * * * * *", &Task::Succeed)
        .timezone("Europe/Berlin")
        .missed(Missed::Latest)
        .overlap(Overlap::Skip);
    let queue =
        Queue::new(Task::QUEUE).lease(HOUR).handle(|job: Job<Task>, stop: CancellationToken| async move {
            eq!((&*job.aggregate_id, job.headers.contains_key("scheduled-at")), ("often", true));
            stop.cancel();
            Ok(())
        });
    let stop = CancellationToken::new();
    let worker = Worker::new(store).state(stop.clone()).queue(queue).schedule(schedule);
    Ok(timeout(HANG_TIMEOUT, sendable(worker.run(stop.cancelled()))).await??)
}

/// Checks the parts of the API that need no database.
async fn values() -> Result {
    let job = Job::for_test(Task::Succeed);
    eq!((&*job.queue, &*job.event_type, &*job.aggregate_type), ("tasks", "task", KEYLESS_JOB_TYPE));
    eq!(job.is_cancelled(), false);
    is!(timeout(Duration::ZERO, job.cancelled()).await, Err(tokio::time::error::Elapsed { .. }));
    is!(job.ack_blocking(&rusqlite::Connection::open_in_memory()?), Ok(()));

    let parts =
        |error: JobError| (error.is_permanent(), error.is_snooze(), error.delay(), error.source().is_some());
    eq!(parts(std::fmt::Error.into()), (false, false, None, true));
    eq!(parts(JobError::permanent("invalid")), (true, false, None, true));
    eq!(parts(JobError::retry_after(HOUR, "busy")), (false, false, Some(HOUR), true));
    eq!(parts(JobError::snooze(HOUR)), (false, true, Some(HOUR), false));
    eq!(JobError::permanent("invalid").to_string(), "invalid");

    eq!([RateLimit::per_minute(30), RateLimit::per_hour(5)].map(|limit| limit.to_string()), ["30/m", "5/h"]);
    eq!(serde_json::from_str::<JobPolicy>(&serde_json::to_string(&policy())?)?, policy());
    is!(Worker::connect("unknown:").await, Err(WorkerError { .. }));
    Ok(())
}

/// Acks a job with an ordering key in the handler's transaction, in a schema that is not on the search path.
pub async fn on_postgres(url: &str) -> Result {
    let schema = format!("compat_{}", Uuid::new_v4().simple());
    let config = outbox_postgres::Config { schema: schema.clone(), ..Default::default() };
    let store = config.open(&Address { url: url.into(), read_again: None }, "app", true).await?;
    store.migrate().await?;
    let pool = PgPool::connect(url).await?;
    let job = NewEvent::job(&Task::AckInTransaction)?.aggregate("Account", "7");
    let id = Outbox::in_schema(&schema)?.enqueue(&mut pool.acquire().await?, job).await?.id();

    let queue = Queue::new(Task::QUEUE).lease(HOUR).handle(move |job: Job<Task>, pool: PgPool| async move {
        eq!((job.id, &*job.aggregate_type, &*job.aggregate_id), (id, "Account", "7"));
        let mut tx = pool.begin().await?;
        job.ack(&mut tx).await?;
        Ok(tx.commit().await?)
    });
    timeout(HANG_TIMEOUT, Worker::new(store.clone()).state(pool.clone()).queue(queue).run_once()).await??;
    let admin = store.operate().ok_or("the store does not implement AdminStore")?;
    eq!(admin.story(id).await?.map(|history| history.event.state), Some(EventState::Delivered));
    store.close().await;
    sqlx::query(sqlx::AssertSqlSafe(format!("DROP SCHEMA {schema} CASCADE"))).execute(&pool).await?;
    Ok(())
}
