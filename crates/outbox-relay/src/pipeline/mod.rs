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

/// How [`Relay::run_once`] ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drained {
    /// Queues that still have due rows because their sink is down, with the sink's name.
    pub blocked: Vec<(String, String)>,
}

impl Drained {
    /// Nothing that is due is left.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.blocked.is_empty()
    }
}

/// A relay, ready to run.
pub struct Relay {
    shared: Arc<Shared>,
    queues: Vec<Arc<Queue>>,
    sweeper: SweeperSettings,
    shutdown_grace: Duration,
}

/// What all loops of a relay use.
struct Shared {
    name: String,
    store: Arc<dyn Store>,
    sinks: BTreeMap<String, Arc<BoundSink>>,
    health: Arc<Health>,
    /// How the queues stood at the last look.
    stats: Mutex<Vec<QueueStats>>,
    /// Claim nothing more.
    stop: CancellationToken,
    /// Publishes that still run are given up: what is left of the grace is for settling.
    cut: CancellationToken,
}

/// A sink with its breaker.
struct BoundSink {
    name: String,
    sink: Arc<dyn Sink>,
    envelope: EnvelopeFormat,
    breaker: Arc<Breaker>,
    /// What all queues of the sink have learned of it.
    learned: Mutex<Learned>,
    sends: Mutex<SendTimes>,
}

/// Who was refused, and which places take nothing.
#[derive(Debug, Default)]
struct Learned {
    judge: Classifier,
    closures: Closures,
}

/// One queue with its sink and its compiled template.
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

    /// How the relay is doing, also while it runs.
    #[must_use]
    pub fn health(&self) -> Arc<Health> {
        Arc::clone(&self.shared.health)
    }

    /// Delivers until `shutdown`, then settles or releases what it holds, within the grace period.
    ///
    /// A database or a sink that is down is waited for.
    ///
    /// # Errors
    /// The database is not as this binary needs it, a loop died, or the grace period was not enough.
    pub async fn run(self, shutdown: CancellationToken) -> anyhow::Result<()> {
        supervise::run(self, Mode::Forever, shutdown).await.map(|_| ())
    }

    /// Delivers what is due, waits for what is in flight, and ends.
    ///
    /// # Errors
    /// As for [`Relay::run`], and when the database cannot be reached.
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
                "queues.{name}: sink \"{}\" is not defined; there are: {}",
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
