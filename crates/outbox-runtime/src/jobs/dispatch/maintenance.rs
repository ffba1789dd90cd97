//! The periodic work for job queues: sweeping, rereading policies and counting acks made with SQL.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::StoreError;
use outbox_sweeper::{Sweeper, SweeperSettings};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::state::{Queue, State};
use crate::process::database_errors::SWEEPING;

/// How long sweeping waits after workers were unable to send heartbeats, so that they can renew their leases.
pub const SWEEP_DELAY: Duration = Duration::from_secs(5);

const SQL_ACKS_BATCH_SIZE: u32 = 2000;
const READ_POLICY: &str = "read a job queue's policy";

/// Returns a sweeper for the queues' current policies.
pub(super) fn sweeper(state: &Arc<State>, settings: &SweeperSettings) -> Sweeper {
    let policies = state.queues.values().map(|queue| Arc::new(queue.policy.lock().1.for_queue(&queue.name)));
    let sweeper = Sweeper::new(Arc::clone(&state.store), policies.collect(), settings.clone());
    let state = Arc::clone(state);
    sweeper.on_result(move |queue, error| _ = state.errors.lock().record(SWEEPING, queue, error))
}

/// Runs until the future is dropped.
pub(super) async fn run(state: &Arc<State>, settings: &SweeperSettings, sweep_delay: Duration) {
    tokio::join!(sweep(state, settings, sweep_delay), poll(state, settings.interval));
}

/// Runs a sweeper, and replaces it after a policy change or a database outage.
async fn sweep(state: &Arc<State>, settings: &SweeperSettings, delay: Duration) {
    let mut is_up = state.store_is_up.subscribe();
    let delay = sleep(delay);
    tokio::pin!(delay);
    loop {
        let sweeping = async {
            delay.as_mut().await;
            sweeper(state, settings).run(CancellationToken::new(), || {}).await;
        };
        tokio::select! {
            biased;
            _ = is_up.changed() => {
                drop(is_up.wait_for(|is_up| *is_up).await);
                delay.set(sleep(SWEEP_DELAY));
            }
            () = state.policy_changed.notified() => {}
            () = sweeping => {}
        }
    }
}

async fn poll(state: &State, interval: Duration) {
    loop {
        sleep(interval).await;
        let stored = match state.policies().read().await {
            Ok(stored) => stored,
            Err(error) => {
                state.failed(READ_POLICY, &error);
                continue;
            }
        };
        // Sweeps must resume even if this process has nothing to write.
        state.store_is_up.send_if_modified(|is_up| !std::mem::replace(is_up, true));
        for (name, queue) in &state.queues {
            // A policy that differs is read again, because a claim may have found a newer one in the meantime.
            let is_known = stored.get(name) == Some(&queue.policy.lock().0);
            if !is_known && let Err(error) = state.refresh_policy(queue).await {
                state.failed(READ_POLICY, &error);
                continue;
            }
            if let Err(error) = count_sql_acks(state, queue).await {
                state.failed("count acked jobs", &error);
            }
        }
    }
}

pub(super) async fn count_sql_acks(state: &State, queue: &Queue) -> Result<(), StoreError> {
    loop {
        let acked = state.store.jobs().take_sql_acks(&queue.name, SQL_ACKS_BATCH_SIZE).await?;
        acked.iter().for_each(|job| state.activity.finished(job, None));
        if acked.len() < SQL_ACKS_BATCH_SIZE as usize {
            return Ok(());
        }
    }
}
