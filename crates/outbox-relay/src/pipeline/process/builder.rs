//! Builds a [`Relay`] from a store, sinks and queues.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outbox_runtime::jobs::policy::Declaration;
use outbox_runtime::schedule::{Source, ValidSchedule};
use outbox_sinks::Sink;
use outbox_store::Store;
use outbox_sweeper::SweeperSettings;
use outbox_tracing::Tracer;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::relay::Relay;
use crate::health::Health;
use crate::pipeline::availability::bound_sink::BoundSink;
use crate::pipeline::state::{Queue, Shared};
use crate::settings::{
    DEFAULT_SHUTDOWN_GRACE, Envelope, EnvelopeFormat, QueueSettings, ResolvedQueue, check_claim_interval,
};

/// Configures a [`Relay`]. Create one with [`Relay::builder`].
#[must_use]
pub struct RelayBuilder {
    name: String,
    store: Arc<dyn Store>,
    queues: Vec<ResolvedQueue>,
    claim_intervals: BTreeMap<String, Duration>,
    job_queues: BTreeMap<String, Declaration>,
    schedules: Vec<ValidSchedule>,
    schedule_source: Option<Source>,
    sinks: BTreeMap<String, Arc<BoundSink>>,
    sweeper: SweeperSettings,
    shutdown_grace: Duration,
    tracer: Option<Tracer>,
}

impl RelayBuilder {
    /// Adds a sink that queues can refer to as `name`. It replaces any earlier sink with that name.
    pub fn sink(self, name: impl Into<String>, sink: Arc<dyn Sink>, envelope: Envelope) -> Self {
        self.resolved_sink(name.into(), sink, envelope.into())
    }

    pub(crate) fn resolved_sink(
        mut self,
        name: String,
        sink: Arc<dyn Sink>,
        envelope: EnvelopeFormat,
    ) -> Self {
        self.sinks.insert(name.clone(), Arc::new(BoundSink::new(name, sink.into_internal(), envelope)));
        self
    }

    /// Adds a queue to serve.
    pub fn queue(self, queue: QueueSettings) -> Self {
        self.resolved_queue(queue.into())
    }

    pub(crate) fn resolved_queue(mut self, queue: ResolvedQueue) -> Self {
        self.queues.push(queue);
        self
    }

    /// Sets the minimum time between two claims that each take all waiting events of `queue`, from 0 to 10
    /// seconds. The default is 25 milliseconds. A longer interval adds delay, and costs the database less.
    pub fn claim_interval(mut self, queue: impl Into<String>, interval: Duration) -> Self {
        self.claim_intervals.insert(queue.into(), interval);
        self
    }

    /// Sets the job queues, each with the policy that the relay stores when it starts, if any.
    pub(crate) fn job_queues(self, job_queues: BTreeMap<String, Declaration>) -> Self {
        Self { job_queues, ..self }
    }

    /// Sets the schedules that the relay fires, and the id of the configuration that they come from.
    pub(crate) fn schedules(self, schedules: Vec<ValidSchedule>, schedule_source: Option<Source>) -> Self {
        Self { schedules, schedule_source, ..self }
    }

    pub(crate) fn tracer(self, tracer: Option<Tracer>) -> Self {
        Self { tracer, ..self }
    }

    /// Sets how often the sweeper runs and how often it checkpoints the SQLite WAL.
    pub fn sweeper(self, sweeper: SweeperSettings) -> Self {
        Self { sweeper, ..self }
    }

    /// Sets how long a graceful shutdown may take. The default is 10 seconds.
    pub fn shutdown_grace(self, shutdown_grace: Duration) -> Self {
        Self { shutdown_grace, ..self }
    }

    /// Creates the relay without connecting to anything.
    ///
    /// # Errors
    /// Returns a one-line message if a queue names an undefined sink or has an invalid destination template,
    /// or if a claim interval is too long or names an undefined queue.
    pub fn build(self) -> Result<Relay, String> {
        let Self {
            name,
            store,
            mut queues,
            claim_intervals,
            job_queues,
            schedules,
            schedule_source,
            sinks,
            sweeper,
            shutdown_grace,
            tracer,
        } = self;
        for (name, interval) in claim_intervals {
            check_claim_interval(&name, interval)?;
            let queue = queues.iter_mut().find(|queue| queue.policy.name == name).ok_or_else(|| {
                format!("queues.{name}.claim_interval: the queue is not defined; add it with `queue`")
            })?;
            queue.claim_interval = interval;
        }
        let queues: Vec<_> =
            queues.into_iter().map(|queue| Queue::new(queue, &sinks)).collect::<Result<_, _>>()?;
        let mut destinations = BTreeMap::new();
        for queue in &queues {
            let ResolvedQueue { sink, destination, .. } = &queue.settings;
            if *destinations.entry(sink).or_insert(destination) != destination {
                queue.sink.record_many_destinations();
            }
        }
        let shared = Shared {
            name,
            store,
            sinks,
            health: Arc::new(Health::default()),
            tracer,
            dispatcher: Arc::default(),
            polled: Mutex::default(),
            stop: CancellationToken::new(),
            abort: CancellationToken::new(),
        };
        Ok(Relay {
            shared: Arc::new(shared),
            queues,
            job_queues,
            schedules,
            schedule_source,
            worker_requests: TaskTracker::new(),
            waits_for_jobs: false,
            client_worker: None,
            drains: None,
            source: None,
            drain_gate: None,
            started: Arc::default(),
            sweeper,
            shutdown_grace,
        })
    }
}

impl Relay {
    /// Starts configuring a relay that delivers the events in `store`. `name` identifies the relay in logs.
    pub fn builder(name: impl Into<String>, store: Arc<dyn Store>) -> RelayBuilder {
        RelayBuilder {
            name: name.into(),
            store,
            queues: Vec::new(),
            claim_intervals: BTreeMap::new(),
            job_queues: BTreeMap::new(),
            schedules: Vec::new(),
            schedule_source: None,
            sinks: BTreeMap::new(),
            sweeper: SweeperSettings::default(),
            shutdown_grace: DEFAULT_SHUTDOWN_GRACE,
            tracer: None,
        }
    }
}
