//! Runs the dispatcher for the relay's job queues.

use std::sync::{Arc, OnceLock};

use anyhow::Context;
use outbox_runtime::jobs::dispatch::{DispatchTasks, Dispatcher, SWEEP_DELAY};
use outbox_runtime::jobs::policy::Policies;
use outbox_store::StoreError;
use outbox_sweeper::SweeperSettings;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::relay::Relay;

pub(super) const NAME: &str = "job dispatcher";

/// Connects the worker API to a relay. The API starts first, because the relay may have to wait for the
/// database.
pub(crate) struct DispatcherHandle {
    /// Empty until the relay has declared its job queues.
    pub(crate) dispatcher: Arc<OnceLock<Arc<Dispatcher>>>,
    /// The requests that a graceful shutdown waits for before it stops the dispatcher.
    pub(crate) requests: TaskTracker,
}

impl Relay {
    pub(crate) fn dispatcher_handle(&self) -> DispatcherHandle {
        DispatcherHandle {
            dispatcher: Arc::clone(&self.shared.dispatcher),
            requests: self.worker_requests.clone(),
        }
    }
}

/// Stores the policies of the job queues. For the queues that have a sink, removes any policies and stores the
/// limits. Returns the dispatcher's tasks if there are job queues.
pub(super) async fn declare(relay: &Relay, pushed: &[&str]) -> Result<Option<DispatchTasks>, StoreError> {
    let shared = &relay.shared;
    let policies = Policies::new(shared.store.as_ref(), &shared.name);
    policies.clear(pushed).await?;
    for queue in &relay.queues {
        if let Some(limits) = queue.settings.limits {
            policies.set_limits(queue.name(), limits).await?;
        }
    }
    if relay.job_queues.is_empty() {
        return Ok(None);
    }
    let queues: Vec<_> =
        relay.job_queues.iter().map(|(name, policy)| (name.clone(), Some(policy.clone()))).collect();
    let (dispatcher, tasks) = Dispatcher::start(Arc::clone(&shared.store), &shared.name, &queues).await?;
    shared.dispatcher.get_or_init(|| dispatcher);
    Ok(Some(tasks))
}

/// Runs the dispatcher until the relay stops. Waiting claims then fail at once, while reports that are in
/// progress are still recorded.
pub(super) fn run(relay: &Relay, tasks: DispatchTasks) -> impl Future<Output = ()> + Send + use<> {
    let (shared, requests) = (Arc::clone(&relay.shared), relay.worker_requests.clone());
    let stop = CancellationToken::new();
    let dispatching = tasks.run(sweeper_settings(relay), SWEEP_DELAY, stop.clone());
    let stopping = async move {
        shared.stop.cancelled().await;
        if let Some(dispatcher) = shared.dispatcher.get() {
            dispatcher.stop_claiming();
        }
        requests.close();
        shared.abort.run_until_cancelled(requests.wait()).await;
        stop.cancel();
    };
    async move {
        tokio::join!(dispatching, stopping);
    }
}

/// Sweeps the job queues for `outbox run --once`, which usually exits before the first regular sweep.
pub(super) async fn sweep_once(relay: &Relay) -> anyhow::Result<()> {
    let Some(dispatcher) = relay.shared.dispatcher.get() else { return Ok(()) };
    dispatcher.sweep_once(&sweeper_settings(relay)).await.context("cannot sweep the job queues")
}

/// Leaves WAL checkpoints to the relay's own sweeper, which runs even if no queue has a sink.
fn sweeper_settings(relay: &Relay) -> SweeperSettings {
    SweeperSettings { checkpoint: None, ..relay.sweeper }
}
