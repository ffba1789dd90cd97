//! The builder that configures and runs a worker.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use outbox_runtime::jobs::runner::Runner;
use outbox_runtime::settings::{host_and_pid, name_problem};
use outbox_store::Store;
use tokio_util::sync::CancellationToken;

use crate::connect::connect;
use crate::queue::Queue;
use crate::schedule::Schedule;
use crate::worker_error::{Cause, WorkerError};

const MAX_NAME_BYTES: usize = 128;

const MAX_SWEEP_INTERVAL: Duration = Duration::from_hours(24);

/// Runs the jobs of one or more queues. See the [crate documentation](crate) for an example.
///
/// Any number of workers can serve the same queue, in one process or in many.
#[must_use = "a worker does nothing until you call `run` or `run_once`"]
pub struct Worker<S = ()> {
    store: Arc<dyn Store>,
    state: S,
    runner: Runner,
    problems: Vec<String>,
}

impl Worker {
    /// Creates a worker for `sqlite://PATH` or `postgres://USER@HOST/DATABASE`, with the default store
    /// settings. Create the outbox tables first, with `outbox migrate up`.
    ///
    /// # Errors
    ///
    /// Fails if the URL is invalid, its engine's Cargo feature is disabled, the SQLite file cannot be opened,
    /// or authentication fails. An unreachable server is not an error, because [`run`](Self::run) waits for
    /// it.
    pub async fn connect(url: impl AsRef<str>) -> Result<Self, WorkerError> {
        connect(url.as_ref()).await.map(Self::new).map_err(|error| WorkerError(Cause::Connect(error)))
    }

    /// Creates a worker for a store from `outbox-postgres` or `outbox-sqlite`. Use this for settings that a
    /// URL cannot express, such as a PostgreSQL schema other than `public`.
    ///
    /// The worker opens its own connections with the store's settings. It does not close `store`.
    pub fn new(store: Arc<dyn Store>) -> Self {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);
        let name = format!("{}-{}", host_and_pid(), NEXT_NUMBER.fetch_add(1, Ordering::Relaxed));
        Self { store, state: (), runner: Runner::new(name, Vec::new()), problems: Vec::new() }
    }
}

impl<S: Clone + Send + Sync + 'static> Worker<S> {
    /// Sets the value that handlers receive as their second argument, such as a connection pool. It applies
    /// to the queues that you add after this call, and is cloned for each job.
    pub fn state<T: Clone + Send + Sync + 'static>(self, state: T) -> Worker<T> {
        Worker { store: self.store, state, runner: self.runner, problems: self.problems }
    }

    /// Adds a queue to serve.
    pub fn queue(mut self, queue: Queue<S>) -> Self {
        self.problems.extend(queue.problems());
        let schema = self.store.jobs().quoted_schema().map(Arc::from);
        let queue = queue.into_runner(self.state.clone(), schema);
        if self.runner.queues.iter().any(|other| other.name == queue.name) {
            self.problems
                .push(format!("queue {:?} was added twice: add all its handlers to one `Queue`", queue.name));
        }
        self.runner.queues.push(queue);
        self
    }

    /// Adds a schedule that this worker fires. The worker does not have to serve the schedule's queue.
    pub fn schedule(mut self, schedule: Schedule) -> Self {
        match schedule.validate() {
            Ok(schedule) if self.runner.schedules.iter().any(|other| other.name == schedule.name) => {
                self.problems
                    .push(format!("schedule {:?} was added twice: rename one of them", schedule.name));
            }
            Ok(schedule) => self.runner.schedules.push(schedule),
            Err(problems) => self.problems.extend(problems),
        }
        self
    }

    /// Sets the name that appears in logs and in `outbox workers`, of up to 128 bytes.
    ///
    /// The name must be unique among the running workers and relays. The default is `HOST-PID-N`, where `N`
    /// numbers the workers of this process.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.runner.name = name.into();
        self
    }

    /// Sets how long running jobs may continue after a shutdown begins. The default is 10 seconds.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.runner.grace = grace;
        self
    }

    /// Sets how often the worker recovers expired leases and applies retention. The default is 5 seconds, and
    /// the maximum is 24 hours.
    pub fn sweep_interval(mut self, interval: Duration) -> Self {
        self.runner.sweeper.interval = interval;
        self
    }

    /// Disables the worker's periodic SQLite WAL checkpoints. Use this if another tool, such as Litestream,
    /// runs them.
    pub fn without_checkpoints(mut self) -> Self {
        self.runner.sweeper.checkpoint = None;
        self
    }

    /// Runs jobs until `shutdown` completes, and then shuts down gracefully.
    ///
    /// `shutdown` can be any future, such as one that waits for SIGTERM or Ctrl-C. When it completes, the worker stops
    /// claiming and waits for running jobs. After the [grace period](Self::grace), the remaining jobs are
    /// [cancelled](crate::Job::cancelled). Those that do not finish are requeued, which does not count as an attempt.
    /// Dropping the returned future starts the same shutdown in the background.
    ///
    /// # Errors
    ///
    /// Fails if a setting is invalid, the outbox tables are missing or out of date, a relay delivers one of
    /// the queues to a sink, handlers that cannot be stopped block every thread of the runtime, or the shutdown cannot
    /// record all outcomes. The error is also logged. During a database outage, the worker keeps retrying.
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime.
    pub async fn run(self, shutdown: impl Future) -> Result<(), WorkerError> {
        // An application that spawns the worker may not look at its result until it exits.
        self.serve(shutdown).await.inspect_err(|error| tracing::error!(%error, "the worker has failed"))
    }

    async fn serve(mut self, shutdown: impl Future) -> Result<(), WorkerError> {
        self.validate()?;
        // The directory often changes with each release. Without queues, nothing tells a program's workers apart.
        let program = std::env::current_exe().ok().filter(|_| !self.runner.queues.is_empty());
        self.runner.schedule_file = program.and_then(|path| path.file_name().map(Into::into));
        let stop = CancellationToken::new();
        let mut running = pin!(self.runner.run(self.store, stop.clone()));
        let result = tokio::select! {
            biased;
            () = async { drop(shutdown.await) } => {
                stop.cancel();
                running.await
            }
            result = &mut running => result,
        };
        result.map_err(|error| WorkerError(Cause::Run(error)))
    }

    /// Recovers expired leases and fires due schedules, and then runs jobs until this worker is idle and no job can be
    /// claimed.
    ///
    /// Use this in tests and batch scripts. It does not wait for delayed jobs or for retries that are not due.
    /// It does wait for the queue's limits. It returns `Ok` even if jobs have failed.
    ///
    /// # Errors
    ///
    /// Fails like [`run`](Self::run), and also if the database is unavailable.
    pub async fn run_once(mut self) -> Result<(), WorkerError> {
        self.runner.once = true;
        self.run(std::future::pending::<()>()).await
    }

    fn validate(&self) -> Result<(), WorkerError> {
        let mut problems = self.problems.clone();
        problems.extend(name_problem("name", &self.runner.name, MAX_NAME_BYTES));
        if self.runner.queues.is_empty() && self.runner.schedules.is_empty() && self.problems.is_empty() {
            problems.push("the worker has no queue: add one with `Worker::queue`".to_owned());
        }
        let interval = self.runner.sweeper.interval;
        if interval.is_zero() || interval > MAX_SWEEP_INTERVAL {
            let interval = humantime::format_duration(interval);
            problems.push(format!("sweep_interval = \"{interval}\": it must be above 0 and at most 24h"));
        }
        if problems.is_empty() { Ok(()) } else { Err(WorkerError(Cause::Settings(problems))) }
    }
}

impl<S> fmt::Debug for Worker<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").field("name", &self.runner.name).finish_non_exhaustive()
    }
}
