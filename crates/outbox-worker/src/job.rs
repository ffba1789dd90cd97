//! The job that a handler receives.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use outbox_runtime::jobs::dispatch::ClaimedJob;
use outbox_runtime::jobs::runner::JobControl;
use outbox_schema::{JobArgs, KEYLESS_JOB_TYPE};
use outbox_store::JobPolicy;
use outbox_store::jobs::JobToken;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::ack::{AckError, Transaction};

/// One run of a job, with its decoded arguments. The `Debug` output omits the arguments and headers.
pub struct Job<T> {
    /// The decoded payload.
    pub args: T,
    /// The job's id. It is the same in every attempt, so you can pass it to other services as an idempotency
    /// key.
    pub id: Uuid,
    /// The token of this run's lease. Prefer [`ack`](Self::ack) to passing it to `outbox_ack` yourself.
    pub token: String,
    /// The number of this attempt, starting at 1. A snooze, a shutdown or an expired lease does not count.
    pub attempt: u32,
    /// The number of the last attempt. If that attempt fails, the job becomes a dead letter.
    pub max_attempts: u32,
    /// How often this job's lease has expired, for example because its worker crashed. A snooze resets it.
    pub lost_count: u32,
    /// The length of the lease, which the worker renews for you.
    pub lease: Duration,
    /// The sequence number assigned at insertion.
    pub seq: i64,
    /// The name of the job's queue.
    pub queue: String,
    /// The first part of the ordering key, or [`KEYLESS_JOB_TYPE`] for a job without a key.
    pub aggregate_type: String,
    /// The second part of the ordering key.
    pub aggregate_id: String,
    /// The job's type, which equals [`JobArgs::TYPE`].
    pub event_type: String,
    /// The destination that the job was enqueued with. The worker does not use it.
    pub destination: Option<String>,
    /// The headers that the job was enqueued with.
    pub headers: BTreeMap<String, String>,
    /// When the job was enqueued, by the database's clock.
    pub created_at: OffsetDateTime,
    /// `None` in a job from [`Job::for_test`].
    run: Option<Arc<Run>>,
}

/// The state that a [`Job`] shares with the code that reports its outcome.
pub(crate) struct Run {
    control: Arc<JobControl>,
    quoted_schema: Option<Arc<str>>,
    ack_attempted: AtomicBool,
}

impl Run {
    pub(crate) fn new(control: Arc<JobControl>, quoted_schema: Option<Arc<str>>) -> Self {
        Self { control, quoted_schema, ack_attempted: AtomicBool::new(false) }
    }

    pub(crate) fn ack_attempted(&self) -> bool {
        self.ack_attempted.load(Ordering::Acquire)
    }

    /// Precedes the SQL, so that a heartbeat during the ack does not cancel the job.
    fn begin_ack(&self) {
        self.ack_attempted.store(true, Ordering::Release);
        self.control.set_acked(true);
    }

    /// After a failed ack, a lost lease cancels the job again, because the handler may retry its transaction.
    fn end_ack(&self, result: Result<(), AckError>) -> Result<(), AckError> {
        result.inspect_err(|_| self.control.set_acked(false))
    }
}

impl<T: JobArgs> Job<T> {
    pub(crate) fn new(args: T, claimed: ClaimedJob, run: Arc<Run>) -> Self {
        let ClaimedJob { token, queue, event, headers, attempt, max_attempts, lease, .. } = claimed;
        Self {
            args,
            id: event.id,
            token: token.to_string(),
            attempt,
            max_attempts,
            lost_count: event.lost_count,
            lease,
            seq: event.seq,
            queue: queue.as_ref().to_owned(),
            aggregate_type: event.aggregate_type,
            aggregate_id: event.aggregate_id,
            event_type: event.event_type.unwrap_or_default(),
            destination: event.destination,
            headers,
            created_at: event.created_at,
            run: Some(run),
        }
    }

    /// Creates the first attempt of a job without a key, for calling a handler in a unit test.
    ///
    /// It needs no database. The job is never cancelled, and acking it succeeds without running any SQL.
    /// Change its fields to test other cases, such as the last attempt.
    #[must_use]
    pub fn for_test(args: T) -> Self {
        let (id, policy) = (Uuid::now_v7(), JobPolicy::default());
        Self {
            args,
            id,
            token: JobToken::new(id, 0).to_string(),
            attempt: 1,
            max_attempts: policy.max_retries + 1,
            lost_count: 0,
            lease: policy.lease,
            seq: 1,
            queue: T::QUEUE.to_owned(),
            aggregate_type: KEYLESS_JOB_TYPE.to_owned(),
            aggregate_id: id.to_string(),
            event_type: T::TYPE.to_owned(),
            destination: None,
            headers: BTreeMap::new(),
            created_at: OffsetDateTime::now_utc(),
            run: None,
        }
    }
}

impl<T> Job<T> {
    /// Waits until the job must stop, because it has timed out, its lease is lost, or the grace period of a
    /// shutdown has ended.
    ///
    /// The handler has 10 seconds to clean up before its future is dropped. Once this has returned, or
    /// [`is_cancelled`](Self::is_cancelled) has returned `true`, the handler's result is ignored. A handler that ends
    /// without having seen the cancellation keeps its result, unless the job has timed out.
    pub async fn cancelled(&self) {
        match &self.run {
            Some(run) => run.control.cancelled().await,
            None => std::future::pending().await,
        }
    }

    /// Returns whether the job has been [cancelled](Self::cancelled). Check it regularly in blocking code,
    /// which the worker cannot interrupt.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.control.is_cancelled())
    }

    /// Acks the job in your transaction, so that the transaction's writes take effect exactly once.
    ///
    /// Call it last and commit promptly. Heartbeats continue, but their result is ignored, so they no longer
    /// cancel the job. After this call, only the commit completes the job. Without a commit, the attempt
    /// fails even if the handler returns `Ok`. After the commit, the job is complete even if the handler
    /// returns an error.
    ///
    /// The transaction must be on the worker's database. On PostgreSQL, the ack uses the schema of the
    /// worker's store, and your role needs `EXECUTE` on the function `outbox_ack`. On SQLite, use
    /// `BEGIN IMMEDIATE` and keep the transaction short, because it blocks the heartbeats of all jobs.
    ///
    /// # Errors
    ///
    /// Fails if the [lease is lost](AckError::is_lease_lost), the transaction has been rolled back, or the statement fails.
    /// Under REPEATABLE READ or SERIALIZABLE, a heartbeat before the ack causes a serialization failure, so retry the transaction.
    /// Acking first avoids that failure, but can deadlock with a transaction that enqueues the job's
    /// idempotency key again, because that enqueue waits for your commit.
    pub async fn ack<C: Transaction + ?Sized>(&self, transaction: &mut C) -> Result<(), AckError> {
        let Some(run) = &self.run else { return Ok(()) };
        run.begin_ack();
        run.end_ack(transaction.execute_ack(run.quoted_schema.as_deref(), &self.token).await)
    }

    /// Acks the job in a rusqlite transaction, with the same effect as [`ack`](Self::ack).
    ///
    /// This method is synchronous because a rusqlite transaction is not `Send`, so a handler cannot hold one
    /// across an `await`. You can move the job into `tokio::task::spawn_blocking`.
    ///
    /// # Errors
    ///
    /// Fails if the [lease is lost](AckError::is_lease_lost), the transaction has been rolled back, or the statement fails.
    #[cfg(feature = "_rusqlite")]
    pub fn ack_blocking(&self, transaction: &rusqlite::Transaction<'_>) -> Result<(), AckError> {
        let Some(run) = &self.run else { return Ok(()) };
        run.begin_ack();
        run.end_ack(crate::ack::with_rusqlite::execute(transaction, &self.token))
    }
}

impl<T> fmt::Debug for Job<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("id", &self.id)
            .field("queue", &self.queue)
            .field("event_type", &self.event_type)
            .field("attempt", &self.attempt)
            .finish_non_exhaustive()
    }
}
