//! Defines [`Relay`]. It is constructed in `builder.rs` and run in `supervisor.rs`.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use outbox_runtime::jobs::policy::Declaration;
use outbox_runtime::schedule::{Source, ValidSchedule};
use outbox_runtime::status::{ClientWorker, SourceStatus};
use outbox_sweeper::SweeperSettings;
use tokio::sync::{SetOnce, watch};
use tokio_util::task::TaskTracker;

use crate::health::Health;
use crate::pipeline::state::{Queue, Shared};

/// The result of [`Relay::run_once`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::exhaustive_structs, reason = "applications write or match it in full")]
pub struct Drained {
    /// The queues that could not be drained because their sink is unavailable or their configuration is invalid, as
    /// `(queue, sink)` name pairs.
    pub blocked: Vec<(String, String)>,
}

impl Drained {
    /// Returns `true` unless an unavailable sink or an invalid configuration prevented a queue from being drained.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.blocked.is_empty()
    }
}

/// The result of a drain, with the details that [`Drained`] has no field for.
#[derive(Debug, Default)]
pub(crate) struct DrainReport {
    pub(crate) drained: Drained,
    /// The error of each blocked queue whose configuration is the cause.
    pub(crate) misconfigured: BTreeMap<String, String>,
}

/// Lets a worker drain the sinks of its engine. It may need several drains, because jobs write events and fan-out creates jobs.
#[derive(Clone)]
pub(crate) struct Drains {
    /// The number of the latest request.
    pub(crate) requests: watch::Receiver<Option<u64>>,
    /// Set if the rows of the source could not be copied before a request.
    pub(crate) source_error: Arc<OnceLock<String>>,
    /// Receives the number of a request and its result.
    pub(crate) on_drained: fn(u64, anyhow::Result<DrainReport>),
}

/// Delivers events from a store to sinks. See the [crate documentation](crate) for an example.
pub struct Relay {
    pub(super) shared: Arc<Shared>,
    pub(super) queues: Vec<Arc<Queue>>,
    pub(super) job_queues: BTreeMap<String, Declaration>,
    pub(super) schedules: Vec<ValidSchedule>,
    pub(super) schedule_source: Option<Source>,
    /// The worker API's requests in progress.
    pub(super) worker_requests: TaskTracker,
    /// Whether a shutdown waits for the jobs that the worker API has handed out.
    pub(crate) waits_for_jobs: bool,
    /// The worker that has started this relay as its engine.
    pub(crate) client_worker: Option<ClientWorker>,
    /// Set if that worker runs with `once`.
    pub(crate) drains: Option<Drains>,
    /// The status of the source, if the process also reads one.
    pub(crate) source: Option<Arc<SourceStatus>>,
    /// If present, a drain keeps delivering until this is set, because more events are on their way.
    pub(crate) drain_gate: Option<Arc<SetOnce<()>>>,
    /// Set when the relay's tasks have started.
    pub(crate) started: Arc<SetOnce<()>>,
    pub(super) sweeper: SweeperSettings,
    pub(super) shutdown_grace: Duration,
}

impl Relay {
    /// Returns a handle for reading the relay's health while it runs.
    #[must_use]
    pub fn health(&self) -> Arc<Health> {
        Arc::clone(&self.shared.health)
    }
}
