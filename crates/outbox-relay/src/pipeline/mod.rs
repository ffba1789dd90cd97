//! The relay: one loop a queue, the sweeper and the monitor, all supervised.
//!
//! A row's way: `queue` claims it, `deliver` takes it through `prepare` (its destination, its envelope), `publish`, `decide` and
//! `settle`.

mod breaker;
mod closures;
mod decide;
mod deliver;
mod encode;
mod idle;
mod look;
mod monitor;
mod outage;
mod prepare;
mod publish;
mod queue;
mod sends;
mod settle;
mod sign;
mod split;
mod supervise;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outbox_sinks::Sink;
use outbox_sinks::classify::Classifier;
use outbox_store::{QueueStats, Store};
use outbox_sweeper::SweeperSettings;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::health::Health;
use crate::route::DestinationTemplate;
use crate::settings::{DEFAULT_SHUTDOWN_GRACE, Envelope, EnvelopeFormat, QueueSettings, ResolvedQueue};
use breaker::Breaker;
use closures::Closures;
use queue::Mode;
use sends::SendTimes;
use settle::Snoozed;
use sign::Tally;

/// The result of [`Relay::run_once`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drained {
    /// The `(queue, sink)` names of the queues that could not be drained because their sink is unavailable.
    pub blocked: Vec<(String, String)>,
}

impl Drained {
    /// Returns `true` if no queue was blocked by an unavailable sink.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.blocked.is_empty()
    }
}

/// Delivers events from a store to sinks. See the [crate documentation](crate) for an example.
pub struct Relay {
    shared: Arc<Shared>,
    queues: Vec<Arc<Queue>>,
    sweeper: SweeperSettings,
    shutdown_grace: Duration,
}

/// The state shared by all tasks of a relay.
struct Shared {
    name: String,
    store: Arc<dyn Store>,
    sinks: BTreeMap<String, Arc<BoundSink>>,
    health: Arc<Health>,
    /// The queue statistics from the monitor's last poll.
    stats: Mutex<Vec<QueueStats>>,
    /// Cancelled when shutdown begins. No new claims start after that.
    stop: CancellationToken,
    /// Cancelled near the end of the grace period. Unfinished sends are abandoned to leave time for settling.
    cut: CancellationToken,
}

/// A sink and the state shared by all queues that use it.
struct BoundSink {
    name: String,
    sink: Arc<dyn Sink>,
    envelope: EnvelopeFormat,
    breaker: Arc<Breaker>,
    learned: Mutex<Learned>,
    sends: Mutex<SendTimes>,
}

/// The failure history of a sink's events and destinations.
#[derive(Debug, Default)]
struct Learned {
    judge: Classifier,
    closures: Closures,
}

/// The settings and runtime state of one queue.
struct Queue {
    settings: ResolvedQueue,
    template: Option<DestinationTemplate>,
    sink: Arc<BoundSink>,
    tally: Tally,
    snoozed: Mutex<Snoozed>,
}

/// Configures a [`Relay`]. Create one with [`Relay::builder`].
#[must_use]
pub struct RelayBuilder {
    name: String,
    store: Arc<dyn Store>,
    queues: Vec<ResolvedQueue>,
    sinks: BTreeMap<String, Arc<BoundSink>>,
    sweeper: SweeperSettings,
    shutdown_grace: Duration,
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
        let (breaker, learned, sends) = (Breaker::new(), Mutex::default(), Mutex::default());
        self.sinks
            .insert(name.clone(), Arc::new(BoundSink { name, sink, envelope, breaker, learned, sends }));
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

    /// Sets the sweep and checkpoint intervals.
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
    /// Returns a one-line message if a queue names an undefined sink or has an invalid destination template.
    pub fn build(self) -> Result<Relay, String> {
        let Self { name, store, queues, sinks, sweeper, shutdown_grace } = self;
        let queues = queues.into_iter().map(|queue| Queue::new(queue, &sinks)).collect::<Result<_, _>>()?;
        let shared = Shared {
            name,
            store,
            sinks,
            health: Arc::new(Health::default()),
            stats: Mutex::default(),
            stop: CancellationToken::new(),
            cut: CancellationToken::new(),
        };
        Ok(Relay { shared: Arc::new(shared), queues, sweeper, shutdown_grace })
    }
}

impl Relay {
    /// Starts configuring a relay that delivers the events in `store`. `name` identifies the relay in logs.
    pub fn builder(name: impl Into<String>, store: Arc<dyn Store>) -> RelayBuilder {
        RelayBuilder {
            name: name.into(),
            store,
            queues: Vec::new(),
            sinks: BTreeMap::new(),
            sweeper: SweeperSettings::default(),
            shutdown_grace: DEFAULT_SHUTDOWN_GRACE,
        }
    }

    /// Returns a handle for reading the relay's health while it runs.
    #[must_use]
    pub fn health(&self) -> Arc<Health> {
        Arc::clone(&self.shared.health)
    }

    /// Delivers events until `shutdown` is cancelled. The relay then settles or requeues its in-flight events
    /// within the grace period.
    ///
    /// If the database or a sink is unavailable, the relay waits for it to recover.
    ///
    /// # Errors
    /// Returns an error if the database is not set up correctly, a background task fails, or shutdown exceeds
    /// the grace period.
    pub async fn run(self, shutdown: CancellationToken) -> anyhow::Result<()> {
        supervise::run(self, Mode::Forever, shutdown).await.map(|_| ())
    }

    /// Delivers all events that are due, and returns once they are settled.
    ///
    /// # Errors
    /// Returns the same errors as [`Relay::run`], and also fails if the database is unreachable.
    pub async fn run_once(self, shutdown: CancellationToken) -> anyhow::Result<Drained> {
        supervise::run(self, Mode::Once, shutdown).await
    }
}

impl Queue {
    fn new(settings: ResolvedQueue, sinks: &BTreeMap<String, Arc<BoundSink>>) -> Result<Arc<Self>, String> {
        let name = &settings.policy.name;
        let sink = sinks.get(&settings.sink).cloned().ok_or_else(|| {
            let known: Vec<_> = sinks.keys().map(String::as_str).collect();
            format!(
                "queues.{name}: sink \"{}\" is not defined; available sinks: {}",
                settings.sink,
                known.join(", ")
            )
        })?;
        let template = settings
            .destination
            .as_deref()
            .map(DestinationTemplate::parse)
            .transpose()
            .map_err(|error| format!("queues.{name}.destination: {error}"))?;
        Ok(Arc::new(Self { settings, template, sink, tally: Tally::default(), snoozed: Mutex::default() }))
    }

    fn name(&self) -> &str {
        &self.settings.policy.name
    }
}
