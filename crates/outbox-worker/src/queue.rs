//! The builder for one queue's handlers and settings.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::jobs::policy::Declaration;
use outbox_runtime::jobs::runner::QueueRunner;
use outbox_runtime::settings::{lease_problem, name_problem, policy_problems};
use outbox_schema::{JobArgs, MAX_EVENT_TYPE_BYTES, MAX_QUEUE_BYTES};
use outbox_store::JobPolicy;
use serde::de::DeserializeOwned;

use crate::handlers::Handlers;
use crate::job::Job;
use crate::job_error::JobError;

/// The handlers and settings for one job queue. `S` is the type of the worker's
/// [state](crate::Worker::state).
///
/// Invalid settings are reported when the worker starts.
#[must_use = "pass the queue to `Worker::queue`"]
pub struct Queue<S = ()> {
    name: String,
    concurrency: usize,
    lease: Option<Duration>,
    timeout: Option<Duration>,
    policy: Option<JobPolicy>,
    handlers: Handlers<S>,
    handler_problems: Vec<String>,
}

impl<S: Clone + Send + Sync + 'static> Queue<S> {
    /// Creates a queue that runs one job at a time, with the stored policy and no timeout.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            concurrency: 1,
            lease: None,
            timeout: None,
            policy: None,
            handlers: Handlers::new(),
            handler_problems: Vec::new(),
        }
    }

    /// Sets the maximum number of this queue's jobs that the worker runs at once. The default is 1.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = concurrency;
        self
    }

    /// Overrides the policy's lease for this worker. It must be between 1 second and 12 hours.
    ///
    /// The lease determines how soon a job runs again after its worker crashes. It does not limit the job's
    /// duration, because the worker keeps renewing it.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// Sets the time after which a job is [cancelled](Job::cancelled) and its attempt fails, measured from the start of
    /// its handler. By default, there is no timeout.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Declares the queue's policy, which covers ordering, retries, retention and limits.
    ///
    /// When the worker starts, this replaces the whole policy in the database, so it applies to all workers
    /// of the queue. Without this call, the worker uses the stored policy, or stores the defaults if there is
    /// none.
    ///
    /// The worker fails to start if this would change `ordering` while the queue has running jobs or expired
    /// leases. To recover expired leases, run `outbox sweep`.
    pub fn policy(mut self, policy: JobPolicy) -> Self {
        self.policy = Some(policy);
        self
    }

    /// Adds the handler for jobs of type [`T::TYPE`](JobArgs::TYPE). [`T::QUEUE`](JobArgs::QUEUE) must be this
    /// queue's name.
    ///
    /// The handler receives the job and a clone of the worker's state, which is `()` by default. A worker
    /// claims jobs of every type, so add a handler for each type in the queue.
    ///
    /// The payload must be JSON. A job without a payload is decoded from `null` or, if that fails, from `{}`.
    pub fn handle<T, F>(mut self, handler: impl Fn(Job<T>, S) -> F + Send + Sync + 'static) -> Self
    where
        T: JobArgs + DeserializeOwned,
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        self.handler_problems.extend(name_problem("JobArgs::TYPE", T::TYPE, MAX_EVENT_TYPE_BYTES));
        if T::QUEUE != self.name {
            self.handler_problems.push(format!(
                "job type {:?} is enqueued in queue {:?}: move its handler there, or change `JobArgs::QUEUE`",
                T::TYPE,
                T::QUEUE
            ));
        }
        if !self.handlers.insert(handler) {
            self.handler_problems.push(format!(
                "job type {:?} has two handlers: remove one, or change its `JobArgs::TYPE`",
                T::TYPE
            ));
        }
        self
    }

    /// Describes each invalid setting.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = self.handler_problems.clone();
        problems.extend(name_problem("name", &self.name, MAX_QUEUE_BYTES));
        if self.handlers.is_empty() {
            problems.push("it has no handler: add one with `Queue::handle`".to_owned());
        }
        if self.concurrency == 0 {
            problems.push("concurrency = 0: it must be at least 1".to_owned());
        }
        if self.timeout == Some(Duration::ZERO) {
            problems.push("timeout = 0: it must be longer, or omitted for no timeout".to_owned());
        }
        problems.extend(self.lease.and_then(lease_problem));
        problems
            .extend(self.policy.iter().flat_map(policy_problems).map(|problem| format!("policy.{problem}")));
        problems.iter().map(|problem| format!("queue {:?}: {problem}", self.name)).collect()
    }

    pub(crate) fn into_runner(self, state: S, quoted_schema: Option<Arc<str>>) -> QueueRunner {
        let mut runner = QueueRunner::new(self.name, self.handlers.into_executor(state, quoted_schema));
        runner.concurrency = self.concurrency;
        runner.lease = self.lease;
        runner.timeout = self.timeout;
        runner.policy = self.policy.map(Box::new).map_or(Declaration::Listed, Declaration::Policy);
        runner
    }
}

impl<S> fmt::Debug for Queue<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("name", &self.name).finish_non_exhaustive()
    }
}
