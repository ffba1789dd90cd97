//! Does by hand what is asked for: in parts, so that relays go on, and written down.

use std::time::{Duration, Instant};

use anyhow::Context;
use outbox_store::{AdminStore, Change, EventFilter, EventState, StoreError, turn_of_claims};
use tokio::time::sleep;
use uuid::Uuid;

use super::groups;

/// Events that are changed in one transaction: claims of their queues wait for it.
const PART: usize = 500;

/// How long somebody else's lock is waited for.
const PATIENCE: Duration = Duration::from_secs(30);
const AGAIN: Duration = Duration::from_millis(100);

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
pub(crate) async fn meant(
    operate: &dyn AdminStore,
    change: &Change,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<Vec<Uuid>, StoreError> {
    let mut filter = filter.clone();
    let fitting = states(change);
    match filter.states.is_empty() {
        true => filter.states = fitting.to_vec(),
        false => filter.states.retain(|state| fitting.contains(state)),
    }
    if filter.states.is_empty() {
        return Ok(Vec::new());
    }
    match group {
        Some(mark) => groups::members(operate, &filter, mark).await,
        None => operate.ids(&filter).await,
    }
}

/// How many that fit are being delivered, and cannot be changed.
pub(crate) async fn in_flight(operate: &dyn AdminStore, filter: &EventFilter) -> Result<u64, StoreError> {
    let mut filter = filter.clone();
    filter.states = vec![EventState::InFlight];
    Ok(operate.ids(&filter).await?.len() as u64)
}

/// How something is done.
pub(crate) struct Manner<'a> {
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
pub(crate) struct Done {
    pub(crate) events: u64,
    /// Could not be changed any more.
    pub(crate) left: u64,
    pub(crate) action: i64,
}

/// Changes these events. What was done stays done when a later part fails, or when nobody waits for it any more.
pub(crate) async fn change(
    operate: &dyn AdminStore,
    change: &Change,
    ids: &[Uuid],
    manner: &Manner<'_>,
) -> anyhow::Result<Done> {
    let action = operate.begin_action(manner.who, change.name(), manner.filter).await?;
    let part = manner.rate.map_or(PART, |rate| as_count(rate).clamp(1, PART));
    let mut events = 0;
    for ids in ids.chunks(part) {
        let began = Instant::now();
        events += change_part(operate, change, ids, action).await.with_context(|| match change {
            Change::Replay | Change::Copy => {
                format!("the first {events} events are sent again; the same command would begin with them")
            }
            _ => format!("{events} events are done; the same command does the rest"),
        })?;
        (manner.progress)(events);
        let pause = match manner.rate {
            Some(rate) => Duration::from_secs_f64(ids.len() as f64 / rate).saturating_sub(began.elapsed()),
            None if ids.len() == part => turn_of_claims(began.elapsed(), rand::random()),
            None => Duration::ZERO,
        };
        sleep(pause).await;
    }
    Ok(Done { events, left: ids.len() as u64 - events, action })
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate is above 0, and any size will do"
)]
fn as_count(rate: f64) -> usize {
    rate as usize
}

/// Tries again while somebody else has a lock.
async fn change_part(
    operate: &dyn AdminStore,
    change: &Change,
    ids: &[Uuid],
    action: i64,
) -> Result<u64, StoreError> {
    let began = Instant::now();
    loop {
        match operate.change(change, ids, Some(action)).await {
            Err(StoreError::Conflict(_)) if began.elapsed() < PATIENCE => sleep(AGAIN).await,
            changed => return changed,
        }
    }
}

/// The user and the machine.
pub(crate) fn who() -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|user| !user.is_empty()));
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    format!("{user}@{}", rustix::system::uname().nodename().to_string_lossy())
}
