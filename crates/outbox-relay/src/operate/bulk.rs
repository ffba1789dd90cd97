//! Does by hand what is asked for: in parts, so that relays go on, and written down.

use std::time::{Duration, Instant};

use anyhow::Context;
use outbox_store::{AdminStore, Change, EventFilter, EventState, StoreError, turn_of_claims};
use tokio::time::sleep;
use uuid::Uuid;

use super::{format, groups};

/// Events that are changed in one transaction: claims of their queues wait for it.
const BATCH_SIZE: usize = 500;

/// How long somebody else's lock is waited for.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The states of events that a change fits.
fn states(change: &Change) -> &'static [EventState] {
    match change {
        Change::Retry | Change::Discard => &[EventState::Failed],
        Change::Cancel => &[EventState::Waiting],
        Change::Restore => &[EventState::Discarded],
        Change::Replay | Change::Copy => &[EventState::Delivered],
        _ => &[EventState::Waiting, EventState::Failed],
    }
}

/// The events that fit the filter and the change, in their order. What comes later is left alone.
pub(crate) async fn select(
    admin: &dyn AdminStore,
    change: &Change,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<Vec<Uuid>, StoreError> {
    let mut filter = filter.clone();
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

/// How many that fit are being delivered, and cannot be changed.
pub(crate) async fn in_flight(admin: &dyn AdminStore, filter: &EventFilter) -> Result<u64, StoreError> {
    let mut filter = filter.clone();
    filter.states = vec![EventState::InFlight];
    Ok(admin.ids(&filter).await?.len() as u64)
}

/// How something is done.
pub(crate) struct BulkOptions<'a> {
    /// Who does it.
    pub(crate) who: &'a str,
    /// To what, as one would write it on the command line.
    pub(crate) filter: &'a str,
    /// Events a second, at most.
    pub(crate) rate: Option<f64>,
    /// Told after each part how many are done.
    pub(crate) progress: &'a (dyn Fn(u64) + Send + Sync),
}

/// What was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BulkOutcome {
    pub(crate) events: u64,
    /// Could not be changed any more.
    pub(crate) skipped: u64,
    pub(crate) action: i64,
}

/// Changes these events. What was done stays done when a later part fails, or when nobody waits for it any more.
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
format!("replay stopped after queuing {}, which would be replayed twice if you repeat the command", format::events(events))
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

/// Tries again while somebody else has a lock.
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
                sleep(LOCK_RETRY_INTERVAL).await
            }
            changed => return changed,
        }
    }
}

/// The user and the machine.
pub(crate) fn operator_name() -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|user| !user.is_empty()));
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    format!("{user}@{}", rustix::system::uname().nodename().to_string_lossy())
}
