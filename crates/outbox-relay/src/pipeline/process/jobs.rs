//! Runs the dispatcher for the relay's job queues.

use std::sync::Arc;

use anyhow::Context;
use outbox_runtime::jobs::dispatch::{DispatchTasks, Dispatcher, SWEEP_DELAY};
use outbox_runtime::jobs::policy::Policies;
use outbox_store::StoreError;
use outbox_sweeper::SweeperSettings;
use outbox_worker_api::ApiState;
use tokio_util::sync::CancellationToken;

use super::relay::Relay;

pub(super) const NAME: &str = "job dispatcher";

impl Relay {
    pub(crate) fn worker_api_state(&self) -> ApiState {
        ApiState {
            dispatcher: Arc::clone(&self.shared.dispatcher),
            requests: self.worker_requests.clone(),
            rejected_tokens: Arc::clone(&self.shared.health.rejected_tokens),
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
    policies.warn_about_overrides(pushed).await;
    if relay.job_queues.is_empty() {
        return Ok(None);
    }
    let queues = Vec::from_iter(relay.job_queues.clone());
    let (dispatcher, tasks) = Dispatcher::start(Arc::clone(&shared.store), &shared.name, &queues).await?;
    let _ = shared.dispatcher.set(dispatcher);
    Ok(Some(tasks))
}

/// Runs the dispatcher until the relay stops. Claims then fail at once, while reports are still recorded until
/// the running jobs have ended or the grace period is nearly over.
pub(super) fn run(relay: &Relay, tasks: DispatchTasks) -> impl Future<Output = ()> + Send + use<> {
    let (shared, requests) = (Arc::clone(&relay.shared), relay.worker_requests.clone());
    let (stop, waits_for_jobs) = (CancellationToken::new(), relay.waits_for_jobs);
    let dispatching = tasks.run(sweeper_settings(relay), SWEEP_DELAY, stop.clone());
    let stopping = async move {
        shared.stop.cancelled().await;
        if let Some(dispatcher) = shared.dispatcher.get() {
            dispatcher.stop_claiming();
            if waits_for_jobs {
                shared.abort.run_until_cancelled(dispatcher.drain()).await;
            }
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use outbox_runtime::jobs::dispatch::ClaimRequest;
    use outbox_runtime::jobs::policy::Declaration;
    use outbox_sqlite::{SqliteOptions, SqliteStore};
    use outbox_store::Store;
    use tokio::time::{advance, pause, resume, timeout};

    use super::*;

    #[tokio::test]
    async fn a_stopping_relay_waits_for_a_job_only_until_the_last_quarter_of_the_grace_period() {
        const GRACE: Duration = Duration::from_hours(1);
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("outbox.db");
        let store = SqliteStore::open(SqliteOptions { create: true, ..SqliteOptions::new(&path, "r1") })
            .await
            .unwrap();
        store.migrate().await.unwrap();
        let insert =
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id) VALUES ('mail', 'User', '1')";
        rusqlite::Connection::open(&path).unwrap().execute(insert, []).unwrap();
        let builder =
            Relay::builder("r1", Arc::new(store)).job_queues([("mail".to_owned(), Declaration::Bare)].into());
        let mut relay = builder.shutdown_grace(GRACE).build().unwrap();
        relay.waits_for_jobs = true;
        let (shared, shutdown) = (Arc::clone(&relay.shared), CancellationToken::new());
        let run = tokio::spawn(relay.run(shutdown.clone()));
        let mut request = ClaimRequest::new("worker".into(), 1);
        (request.lease, request.wait) = (Some(GRACE * 2), GRACE);
        assert_eq!(shared.dispatcher.wait().await.claim("mail", request).await.unwrap().jobs.len(), 1);

        shutdown.cancel();
        shared.stop.cancelled().await;
        pause();
        advance(GRACE / 2).await;
        assert!(!run.is_finished() && !shared.abort.is_cancelled());
        advance(GRACE / 4).await;
        resume();
        timeout(Duration::from_secs(120), run)
            .await
            .expect("the relay still waits for the job")
            .unwrap()
            .unwrap();
    }
}
