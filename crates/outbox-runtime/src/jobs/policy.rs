//! Decides which policy a job queue has, and prevents a queue from having both workers and a sink.

use std::collections::HashMap;
use std::fmt::Display;

use outbox_store::jobs::{JobQueue, PolicyChange};
use outbox_store::limits::{LimitOverride, QueueLimits};
use outbox_store::{JobPolicy, Store, StoreError};
use tokio::sync::OnceCell;
use tracing::{info, warn};

use crate::status::{Consumer, RelayView};

/// The name that the audit log uses for a change of policy or limits.
pub const POLICY_ACTION: &str = "policy";

/// What a process's configuration says about the policy of a job queue.
#[derive(Clone, Debug, Default)]
#[allow(clippy::exhaustive_enums, reason = "this crate is internal")]
pub enum Declaration {
    /// The queue is only named. It must not have a sink.
    #[default]
    Listed,
    /// The queue has `workers = true` and no other setting. It keeps a usable stored policy, and otherwise gets the
    /// defaults, even if it has had a sink.
    Bare,
    /// The policy replaces the stored one.
    Policy(Box<JobPolicy>),
}

/// Reads and changes stored policies on behalf of one process. It reads the heartbeats only once, so do not keep it.
///
/// Every method returns [`StoreError::Unfit`] for a conflict that the user must resolve.
pub struct Policies<'a> {
    store: &'a dyn Store,
    process: &'a str,
    processes: OnceCell<Vec<RelayView>>,
}

impl<'a> Policies<'a> {
    /// `process` is the name under which this process appears in `outbox_relays`.
    #[must_use]
    pub fn new(store: &'a dyn Store, process: &'a str) -> Self {
        Self { store, process, processes: OnceCell::new() }
    }

    /// Returns the stored policies by queue.
    pub(super) async fn read(&self) -> Result<HashMap<String, JobQueue>, StoreError> {
        let stored = self.store.jobs().job_queues().await?;
        Ok(stored.into_iter().map(|queue| (queue.name.clone(), queue)).collect())
    }

    /// Returns the policies with which this process starts to serve the queues.
    pub(super) async fn declare(
        &self,
        queues: &[(String, Declaration)],
    ) -> Result<Vec<JobQueue>, StoreError> {
        let (mut all, defaults, mut declared) = (self.read().await?, JobPolicy::default(), Vec::new());
        for (queue, declaration) in queues {
            let stored = all.remove(queue);
            declared.push(match declaration {
                Declaration::Policy(policy) => self.store_policy(queue, stored, policy).await?,
                Declaration::Bare if stored.as_ref().is_none_or(|stored| stored.policy().is_err()) => {
                    self.store_policy(queue, stored, &defaults).await?
                }
                Declaration::Bare | Declaration::Listed => {
                    self.keep_or_store(queue, stored, &defaults).await?
                }
            });
        }
        Ok(declared)
    }

    async fn store_policy(
        &self,
        queue: &str,
        mut stored: Option<JobQueue>,
        policy: &JobPolicy,
    ) -> Result<JobQueue, StoreError> {
        if let Some(relay) =
            self.served_by(queue, Consumer::Sink).await?.iter().find(|relay| self.is_other(relay))
        {
            return Err(StoreError::Unfit(format!(
                "queue {queue:?} cannot have workers while relay {:?} delivers it to a sink; stop that relay or \
                 remove the queue from its configuration",
                relay.heartbeat.relay
            )));
        }
        loop {
            stored = match stored {
                Some(stored) if stored.policy_json == policy.to_json() => return Ok(stored),
                stored => self.replace(queue, stored.as_ref(), Some(policy)).await?,
            };
        }
    }

    /// Returns the queue's stored policy. If it has none, `fallback` is stored first.
    pub(super) async fn read_or_store(
        &self,
        queue: &str,
        fallback: &JobPolicy,
    ) -> Result<JobQueue, StoreError> {
        self.keep_or_store(queue, self.read().await?.remove(queue), fallback).await
    }

    async fn keep_or_store(
        &self,
        queue: &str,
        mut stored: Option<JobQueue>,
        fallback: &JobPolicy,
    ) -> Result<JobQueue, StoreError> {
        loop {
            if let Some(found) = stored {
                if !found.has_outdated_defaults() {
                    return found.policy().map(|_| found);
                }
                stored = self.replace(queue, Some(&found), Some(&JobPolicy::default())).await?;
                continue;
            }
            if let Some(relay) = self.served_by(queue, Consumer::Sink).await?.first() {
                return Err(StoreError::Unfit(format!(
                    "queue {queue:?} is not a job queue: relay {:?} has been delivering it to a sink. Check the \
                     queue's name. To make it a job queue, set `workers = true` for it or call `Queue::policy`",
                    relay.heartbeat.relay
                )));
            }
            stored = self.replace(queue, None, Some(fallback)).await?;
        }
    }

    /// Removes the policies of queues that are about to be delivered to a sink.
    ///
    /// # Errors
    ///
    /// Fails without changing anything if another running process serves one of the queues to workers.
    pub async fn clear(&self, queues: &[&str]) -> Result<(), StoreError> {
        let jobs = self.store.jobs();
        loop {
            let mut stored = jobs.job_queues().await?;
            stored.retain(|queue| queues.contains(&queue.name.as_str()));
            if stored.is_empty() {
                return Ok(());
            }
            for JobQueue { name, .. } in &stored {
                if let Some(other) =
                    self.served_by(name, Consumer::Workers).await?.iter().find(|one| self.is_other(one))
                {
                    return Err(StoreError::Unfit(format!(
                        "queue {name:?} cannot have a sink while {:?} serves it to workers; stop that process, \
                         or replace the queue's `sink` with `workers = true`",
                        other.heartbeat.relay
                    )));
                }
            }
            for queue in &stored {
                self.replace(&queue.name, Some(queue), None).await?;
            }
        }
    }

    /// Replaces the limits of a queue that has a sink, and records a change in the audit log. The limits of a job queue
    /// are part of its policy.
    ///
    /// # Errors
    ///
    /// Returns the errors of the store.
    pub async fn set_limits(&self, queue: &str, limits: QueueLimits) -> Result<(), StoreError> {
        let stored = self.store.admin().limits().await?.into_iter().find(|stored| stored.queue == queue);
        if self.store.set_limits(queue, limits).await? {
            if let Some(stored) = stored {
                warn_about_removed_limits(queue, stored.configured(), limits);
            }
            info!(queue, %limits, "changed the queue's limits");
            self.record(queue, &limits.to_string()).await?;
        }
        Ok(())
    }

    /// Warns about each of these queues whose configured limits are not in force.
    pub async fn warn_about_overrides(&self, queues: &[&str]) {
        let admin = self.store.admin();
        // A process can work without this warning, and its claims report an unusable database.
        for stored in admin.limits().await.unwrap_or_default() {
            if let Some(LimitOverride { configured, who, .. }) = &stored.overridden
                && queues.contains(&stored.queue.as_str())
            {
                warn!(
                    queue = stored.queue,
                    in_force = %stored.limits,
                    %configured,
                    operator = who,
                    "an operator has overridden the queue's limits; to undo that, run `outbox limit QUEUE --reset`"
                );
            }
        }
    }

    async fn record(&self, queue: &str, policy: &str) -> Result<(), StoreError> {
        self.store
            .admin()
            .begin_action(self.process, POLICY_ACTION, &format!("{queue}: {policy}"))
            .await
            .map(drop)
    }

    /// Returns the processes that have consumed the queue in the given way during the last day.
    async fn served_by(&self, queue: &str, consumer: Consumer) -> Result<Vec<&RelayView>, StoreError> {
        let processes = self.processes.get_or_try_init(|| RelayView::all(self.store.admin())).await?;
        Ok(processes.iter().filter(|process| process.report.consumer(queue) == Some(consumer)).collect())
    }

    /// Returns whether `process` is running, and is not this process before a restart.
    fn is_other(&self, process: &RelayView) -> bool {
        process.is_alive() && process.heartbeat.relay != self.process
    }

    /// Replaces `stored` and records the change in the audit log. Returns the policy that is now stored, which is
    /// another process's if that has changed it first.
    async fn replace(
        &self,
        queue: &str,
        stored: Option<&JobQueue>,
        policy: Option<&JobPolicy>,
    ) -> Result<Option<JobQueue>, StoreError> {
        let expected = stored.map(|stored| stored.policy_json.as_str());
        match self.store.jobs().replace_policy(queue, expected, policy).await? {
            PolicyChange::Applied => {
                if let Some((old, new)) = stored.and_then(|stored| stored.policy().ok()).zip(policy) {
                    warn_about_removed_limits(queue, old.limits(), new.limits());
                    warn_if_removed(
                        queue,
                        "max_in_flight_per_key",
                        old.max_in_flight_per_key,
                        new.max_in_flight_per_key,
                    );
                }
                let new = policy.map(|policy| JobQueue::new(queue.to_owned(), policy.to_json()));
                let policy = new.as_ref().map_or("removed", |new| &new.policy_json);
                if stored.is_some() {
                    info!(queue, %policy, "changed the job queue's policy");
                } else {
                    info!(queue, "created a new job queue");
                }
                self.record(queue, policy).await?;
                Ok(new)
            }
            PolicyChange::JobsRunning => Err(StoreError::Unfit(format!(
                "cannot change `ordering` of queue {queue:?} while its jobs are running; pause the queue, wait \
                 for the jobs to finish, and try again. If their workers have crashed, run `outbox sweep` first"
            ))),
            _ => Ok(self.read().await?.remove(queue)),
        }
    }
}

/// A process with an outdated configuration removes a limit for all processes, which can overload a receiver.
fn warn_about_removed_limits(queue: &str, old: QueueLimits, new: QueueLimits) {
    warn_if_removed(queue, "max_in_flight", old.max_in_flight, new.max_in_flight);
    warn_if_removed(queue, "rate_limit", old.rate_limit, new.rate_limit);
    warn_if_removed(queue, "rate_burst", old.rate_burst, new.rate_burst);
}

fn warn_if_removed<T: Display + Copy>(queue: &str, limit: &str, old: Option<T>, new: Option<T>) {
    if let (Some(was), None) = (old, new) {
        warn!(queue, limit, %was, "removed a limit that this process's configuration does not set");
    }
}
