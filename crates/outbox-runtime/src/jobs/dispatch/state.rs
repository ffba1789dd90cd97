//! The state that the dispatcher's tasks share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use outbox_store::jobs::JobQueue;
use outbox_store::{JobPolicy, Store, StoreError};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tracing::{debug, info, warn};

use super::deferrals::Deferrals;
use super::runs::Runs;
use crate::jobs::policy::Policies;
use crate::process::database_errors::DatabaseErrors;
use crate::status::Activity;

/// The minimum time between two warnings about the same failing operation.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Why the dispatcher could not serve a request.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DispatchError {
    /// This process does not serve the queue.
    #[error("the queue is not a job queue of this process")]
    UnknownQueue,
    /// The process is shutting down.
    #[error("the process is shutting down")]
    Stopped,
    /// A database call failed with this message.
    #[error("{0}")]
    Store(String),
}

pub(super) struct State {
    pub(super) store: Arc<dyn Store>,
    process: String,
    pub(super) queues: BTreeMap<String, Arc<Queue>>,
    pub(super) activity: Arc<Activity>,
    pub(super) policy_changed: Notify,
    /// False while workers cannot renew their leases because of the database.
    pub(super) store_is_up: watch::Sender<bool>,
    /// The claims, reports and sweeps that keep failing. Reports are recorded without a queue.
    pub(super) errors: Mutex<DatabaseErrors>,
    /// Whether a warning about an outage has been logged, and no recovery since.
    is_outage_logged: AtomicBool,
}

pub(super) struct Queue {
    pub(super) name: Arc<str>,
    /// The policy as it was last read, in stored and in parsed form.
    pub(super) policy: Mutex<(JobQueue, JobPolicy)>,
    pub(super) runs: Runs,
    pub(super) deferrals: Deferrals,
}

impl State {
    pub(super) fn new(
        store: Arc<dyn Store>,
        process: &str,
        stored: Vec<JobQueue>,
    ) -> Result<Self, StoreError> {
        let mut queues = BTreeMap::new();
        for stored in stored {
            let (name, policy) = (stored.name.clone(), stored.policy()?);
            let queue = Queue {
                name: name.as_str().into(),
                policy: Mutex::new((stored, policy)),
                runs: Runs::default(),
                deferrals: Deferrals::default(),
            };
            queues.insert(name, Arc::new(queue));
        }
        Ok(Self {
            store,
            process: process.to_owned(),
            activity: Arc::new(Activity::new(queues.keys().map(String::as_str))),
            queues,
            policy_changed: Notify::new(),
            store_is_up: watch::Sender::new(true),
            errors: Mutex::default(),
            is_outage_logged: AtomicBool::new(false),
        })
    }

    pub(super) fn policies(&self) -> Policies<'_> {
        Policies::new(self.store.as_ref(), &self.process)
    }

    /// Reads a queue's policy again. If it has been deleted, the last known policy is written back.
    pub(super) async fn refresh_policy(&self, queue: &Queue) -> Result<(), StoreError> {
        let (known, fallback) = queue.policy.lock().clone();
        let stored = self.policies().read_or_store(&queue.name, &fallback).await?;
        if stored != known {
            info!(queue = &*queue.name, policy = %stored.policy_json, "job queue has a new policy");
            let policy = stored.policy()?;
            *queue.policy.lock() = (stored, policy);
            self.policy_changed.notify_one();
        }
        Ok(())
    }

    /// Returns whether a job that this process has claimed still has a lease.
    pub(super) async fn has_running_jobs(&self) -> Result<bool, StoreError> {
        let mut claims = self.store.admin().open_claims(Duration::ZERO).await?.into_iter();
        Ok(claims.any(|claims| {
            claims.relay == self.process
                && self.queues.contains_key(&claims.queue)
                && !claims.expires_in.is_zero()
        }))
    }

    /// Logs the end of an outage. A successful read would not show it, because reads work on a full disk.
    pub(super) fn write_succeeded(&self) {
        if self.is_outage_logged.load(Ordering::Relaxed)
            && self.errors.lock().report().is_empty()
            && self.is_outage_logged.swap(false, Ordering::Relaxed)
        {
            info!("database is available again for job queues");
        }
    }

    /// Logs a failed database call, and converts the error for the caller.
    pub(super) fn failed(&self, doing: &'static str, error: &StoreError) -> DispatchError {
        if matches!(error, StoreError::Unavailable(_)) {
            self.store_is_up.send_replace(false);
        }
        if self.errors.lock().is_log_due(doing, "", WARNING_INTERVAL) {
            self.is_outage_logged.fetch_or(!*self.store_is_up.borrow(), Ordering::Relaxed);
            warn!(doing, %error, "database call for job queues failed");
        } else {
            debug!(doing, %error, "database call for job queues failed again");
        }
        DispatchError::Store(format!("cannot {doing}: {error}"))
    }
}
