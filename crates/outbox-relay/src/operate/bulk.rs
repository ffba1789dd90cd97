//! Applies an operator action to many events in batches, and records it in the audit log.

use std::time::{Duration, Instant};

use anyhow::Context;
use outbox_store::{AdminStore, Change, EventFilter, EventState, StoreError, turn_of_claims};
use tokio::time::sleep;
use uuid::Uuid;

use super::{format, groups};

/// Maximum number of events changed per transaction. Relays cannot claim events from the affected queues
/// until the transaction ends.
const BATCH_SIZE: usize = 500;

/// How long a batch is retried while another session holds a conflicting lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the event states that a change applies to.
fn states(change: &Change) -> &'static [EventState] {
    match change {
        Change::Retry | Change::Discard => &[EventState::Failed],
        Change::Cancel => &[EventState::Waiting],
        Change::Restore => &[EventState::Discarded],
        Change::Replay | Change::Copy => &[EventState::Delivered],
        _ => &[EventState::Waiting, EventState::Failed],
    }
}

/// Returns the ids of the events to change, in `seq` order. An event must match the filter and be in a state
/// that allows the change.
///
/// The ids are read once, so the change does not affect events that are written afterwards.
pub(crate) async fn select(
    admin: &dyn AdminStore,
    change: &Change,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<Vec<Uuid>, StoreError> {
    let mut filter = super::filter::resolve_key(admin, filter, u32::MAX).await?;
    let eligible = states(change);
    match filter.states.is_empty() {
        true => filter.states = eligible.to_vec(),
        false => filter.states.retain(|state| eligible.contains(state)),
    }
    if filter.states.is_empty() {
        return Ok(Vec::new());
    }
    match group {
        Some(group_id) => groups::members(admin, &filter, group_id).await,
        None => admin.ids(&filter).await,
    }
}

/// Counts the matching events that cannot be changed because they are in flight.
pub(crate) async fn in_flight(admin: &dyn AdminStore, filter: &EventFilter) -> Result<u64, StoreError> {
    let mut filter = super::filter::resolve_key(admin, filter, u32::MAX).await?;
    filter.states = vec![EventState::InFlight];
    Ok(admin.ids(&filter).await?.len() as u64)
}

/// Audit log details and the rate limit for a bulk change.
pub(crate) struct BulkOptions<'a> {
    /// The operator's name, for the audit log.
    pub(crate) who: &'a str,
    /// The event filter, formatted as command-line options, for the audit log.
    pub(crate) filter: &'a str,
    /// Maximum number of events per second.
    pub(crate) rate: Option<f64>,
    /// Called after each batch with the number of events changed so far.
    pub(crate) progress: &'a (dyn Fn(u64) + Send + Sync),
}

/// The result of a bulk change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BulkOutcome {
    pub(crate) events: u64,
    /// The number of selected events that were skipped because their state had changed.
    pub(crate) skipped: u64,
    pub(crate) action: i64,
}

/// Applies the change in batches. Completed batches stay committed if a later one fails or the future is
/// dropped.
pub(crate) async fn change(
    admin: &dyn AdminStore,
    change: &Change,
    ids: &[Uuid],
    options: &BulkOptions<'_>,
) -> anyhow::Result<BulkOutcome> {
    let action = admin.begin_action(options.who, change.name(), options.filter).await?;
    let batch_size = options.rate.map_or(BATCH_SIZE, |rate| as_count(rate).clamp(1, BATCH_SIZE));
    let mut events = 0;
    for ids in ids.chunks(batch_size) {
        let started = Instant::now();
        events += change_batch(admin, change, ids, action).await.with_context(|| match change {
            Change::Replay | Change::Copy => {
format!("replay stopped after queuing {} (if you repeat the command, those events are replayed a second time)", format::events(events))
            }
_ => format!("stopped after changing {} (repeat the command to change the rest)", format::events(events)),
        })?;
        (options.progress)(events);
        let pause = match options.rate {
            Some(rate) => Duration::from_secs_f64(ids.len() as f64 / rate).saturating_sub(started.elapsed()),
            None if ids.len() == batch_size => turn_of_claims(started.elapsed(), rand::random()),
            None => Duration::ZERO,
        };
        sleep(pause).await;
    }
    Ok(BulkOutcome { events, skipped: ids.len() as u64 - events, action })
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the rate is positive, and the caller clamps the result"
)]
fn as_count(rate: f64) -> usize {
    rate as usize
}

/// Changes one batch, retrying while another session holds a conflicting lock.
async fn change_batch(
    admin: &dyn AdminStore,
    change: &Change,
    ids: &[Uuid],
    action: i64,
) -> Result<u64, StoreError> {
    let started = Instant::now();
    loop {
        match admin.change(change, ids, Some(action)).await {
            Err(StoreError::Conflict(_)) if started.elapsed() < LOCK_TIMEOUT => {
                sleep(LOCK_RETRY_INTERVAL).await;
            }
            changed => return changed,
        }
    }
}

/// Returns `user@host`, which identifies the operator in the audit log.
pub(crate) fn operator_name() -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|user| !user.is_empty()));
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    format!("{user}@{}", rustix::system::uname().nodename().to_string_lossy())
}
