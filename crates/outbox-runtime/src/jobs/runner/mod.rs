//! Runs jobs in this process: fills free slots, renews leases, enforces timeouts and shuts down gracefully.
//!
//! The runner has its own thread, runtime and database connections. Only the executors run on the caller's
//! runtime, so a handler that blocks cannot delay a heartbeat.

mod blocked_threads;
mod context;
mod execution;
mod queue_loop;
mod supervise;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use outbox_store::{Store, StoreError};
use outbox_sweeper::SweeperSettings;
use tokio::runtime::{self, Handle};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use self::blocked_threads::BlockedThreads;
use self::context::{Context, STOP_TIMEOUT};
use super::dispatch::{DispatchTasks, Dispatcher, SWEEP_DELAY};
use crate::process::database_errors::{RETRY_BACKOFF, is_transient};
use crate::process::{HEARTBEAT_INTERVAL, WorkerProcess, database_replaced, run_worker_loops, schema};
use crate::schedule::{Scheduler, Source, ValidSchedule};
use crate::stalls::TableCheck;
use crate::status::SourceStatus;
pub use context::{ACK_NOT_COMMITTED, Executor, HealthObserver, JobControl, QueueRunner, RunError};

/// The default for [`Runner::grace`].
pub const DEFAULT_GRACE: Duration = Duration::from_secs(10);

/// How long a shutdown waits for the database after the last job must have stopped.
const FINAL_REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of a worker process.
#[non_exhaustive]
pub struct Runner {
    /// The name that operators see. It must be unique among the running processes.
    pub name: String,
    /// The queues to serve. Their names must differ.
    pub queues: Vec<QueueRunner>,
    /// The schedules to fire. Their names must differ.
    pub schedules: Vec<ValidSchedule>,
    /// The file that the schedules come from. Without it, the process cannot tell that one was removed.
    pub schedule_file: Option<PathBuf>,
    /// How long running jobs may continue after a shutdown begins. They are then cancelled.
    pub grace: Duration,
    /// Whether to exit as soon as no job is running or claimable.
    pub once: bool,
    /// The schedule of sweeps and WAL checkpoints.
    pub sweeper: SweeperSettings,
    /// Receives the worker's health.
    pub on_heartbeat: HealthObserver,
    /// Inspects adopted tables that have no pending rows.
    pub table_check: Option<TableCheck>,
    /// The status of the source, if the process also reads one.
    pub source: Option<Arc<SourceStatus>>,
}

impl Runner {
    /// Creates a runner with the default settings.
    #[must_use]
    pub fn new(name: String, queues: Vec<QueueRunner>) -> Self {
        Self {
            name,
            queues,
            schedules: Vec::new(),
            schedule_file: None,
            grace: DEFAULT_GRACE,
            once: false,
            sweeper: SweeperSettings::default(),
            on_heartbeat: Box::new(|_, _| {}),
            table_check: None,
            source: None,
        }
    }

    /// Runs jobs until `shutdown` is cancelled. Dropping the future starts a shutdown too.
    ///
    /// # Errors
    ///
    /// Fails if the database is not set up, if a queue has a sink, if executors that cannot be stopped block every
    /// thread, or if outcomes could not be recorded before exiting. An unavailable database is an error only with
    /// [`Runner::once`].
    pub async fn run(self, store: Arc<dyn Store>, shutdown: CancellationToken) -> Result<(), RunError> {
        let (executors, shutdown) = (Handle::current(), shutdown.child_token());
        let _shutdown_on_drop = shutdown.clone().drop_guard();
        let (sender, result) = oneshot::channel();
        // Without the box, a debug build copies this future so often that it fills most of the thread's stack.
        let work = Box::pin(async move {
            let store = store.reopen(&self.name).await?;
            let result = self.serve(&store, executors, shutdown).await;
            store.close().await;
            result
        });
        let thread = move || match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => drop(sender.send(runtime.block_on(work))),
            Err(error) => drop(sender.send(Err(error.into()))),
        };
        std::thread::Builder::new().name("outbox-worker".to_owned()).spawn(thread)?;
        result.await.unwrap_or(Err(RunError::Panicked))
    }

    async fn serve(
        self,
        store: &Arc<dyn Store>,
        executors: Handle,
        shutdown: CancellationToken,
    ) -> Result<(), RunError> {
        let Some(started) = shutdown.run_until_cancelled(self.start(store)).await else { return Ok(()) };
        let ((dispatcher, tasks), sweep_delay) = started?;
        let source =
            self.schedule_file.as_ref().map(|file| Source::new(file, dispatcher.queues(), self.once));
        let mut scheduler = Scheduler::new(Arc::clone(store), &self.schedules, source).await;
        if self.once {
            dispatcher.sweep_once(&self.sweeper).await?;
            scheduler.fire_due().await?;
        }
        info!(
            worker = self.name,
            queues = dispatcher.queues().collect::<Vec<_>>().join(", "),
            "worker started"
        );
        let context = Arc::new(Context {
            dispatcher: Arc::clone(&dispatcher),
            worker: self.name.as_str().into(),
            executors,
            once: self.once,
            shutdown,
            grace_ended: CancellationToken::new(),
            suspect_permit: Arc::new(Semaphore::new(1)),
            blocked_threads: BlockedThreads::default(),
        });
        let (jobs_ended, work_ended) = (CancellationToken::new(), CancellationToken::new());
        let jobs = async {
            let _ended = jobs_ended.drop_guard_ref();
            let schedules = async {
                if !self.once {
                    context.shutdown.run_until_cancelled(scheduler.run()).await;
                }
            };
            let queues = async {
                // The scheduler must not keep a worker alive whose queues have failed.
                run_queues(&context, self.queues).await.inspect_err(|_| context.shutdown.cancel())
            };
            tokio::join!(queues, schedules).0
        };
        let mut result = Err(RunError::OutcomesNotRecorded);
        let work = async {
            (result, ()) = tokio::join!(jobs, tasks.run(self.sweeper, sweep_delay, jobs_ended.clone()));
            // With `once`, this starts the time limit for the final statistics. Missing that limit is not an error.
            context.shutdown.cancel();
            dispatcher.count_sql_acks().await;
            work_ended.cancel();
        };
        let on_heartbeat = |error: Option<&str>| {
            if error.is_none() {
                dispatcher.write_succeeded();
            }
            let allowance = (HEARTBEAT_INTERVAL + store.longest_call()) * 2;
            (self.on_heartbeat)(allowance, error.map(str::to_owned).or_else(|| dispatcher.database_error()));
        };
        let process = WorkerProcess {
            name: &self.name,
            schedules: &self.schedules,
            table_check: self.table_check,
            source: self.source,
        };
        let errors = || dispatcher.database_errors();
        let status = run_worker_loops(
            store.as_ref(),
            process,
            dispatcher.activity(),
            errors,
            on_heartbeat,
            &work_ended,
        );
        tokio::select! {
            ((), ()) = async { tokio::join!(work, status) } => {}
            () = enforce_shutdown(&context, store.as_ref(), self.grace) => {}
        }
        store.in_place()?;
        result.inspect(|()| info!(worker = self.name, "worker stopped"))
    }

    /// Starts the dispatcher, and returns it with the delay before the first sweep. Waits for an unavailable
    /// database, except with [`Runner::once`].
    async fn start(
        &self,
        store: &Arc<dyn Store>,
    ) -> Result<((Arc<Dispatcher>, DispatchTasks), Duration), StoreError> {
        let queues: Vec<_> =
            self.queues.iter().map(|queue| (queue.name.clone(), queue.policy.clone())).collect();
        let mut failures = 0;
        loop {
            let started = async {
                schema::require_current(&store.schema_state().await?).map_err(StoreError::Unfit)?;
                Dispatcher::start(Arc::clone(store), &self.name, &queues).await
            };
            match started.await {
                Err(error) if is_transient(&error) && !self.once => {
                    warn!(%error, "cannot start the worker; retrying with backoff");
                    failures += 1;
                    sleep(RETRY_BACKOFF.pause(failures, rand::random())).await;
                }
                result => return Ok((result?, if failures > 0 { SWEEP_DELAY } else { Duration::ZERO })),
            }
        }
    }
}

async fn run_queues(context: &Arc<Context>, queues: Vec<QueueRunner>) -> Result<(), RunError> {
    let queues: Vec<_> = queues.into_iter().map(Arc::new).collect();
    loop {
        let loops =
            queues.iter().map(|queue| tokio::spawn(queue_loop::run(Arc::clone(context), Arc::clone(queue))));
        let mut ran_jobs = false;
        for result in join_all(loops).await {
            ran_jobs |= result.map_err(|_| RunError::Panicked)??;
        }
        // With `once`, a job may have enqueued another job in a queue whose loop had already exited.
        if !ran_jobs || context.shutdown.is_cancelled() {
            return Ok(());
        }
    }
}

/// Moves a shutdown through its stages, and returns when it has taken too long. A replaced database file
/// starts a shutdown too.
async fn enforce_shutdown(context: &Context, store: &dyn Store, grace: Duration) {
    context.shutdown.run_until_cancelled(database_replaced(store)).await;
    context.shutdown.cancel();
    context.dispatcher.stop_claiming();
    sleep(grace).await;
    context.grace_ended.cancel();
    sleep(STOP_TIMEOUT + FINAL_REPORT_TIMEOUT).await;
}
