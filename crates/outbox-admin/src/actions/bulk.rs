//! Selects the events of a bulk action, and starts, resumes or aborts the action.

use std::time::Duration;

use anyhow::{Context, ensure};
use outbox_store::{
    Action, ActionLease, ActionUpdate, AdminStore, Change, ChangeKind, EventFilter, EventState, NewAction,
    StoreError,
};
use time::OffsetDateTime;
use uuid::Uuid;

use super::moves;
use super::runner::{Runner, action_store};
use crate::action_kind::{ActionKind, eligible_states};
use crate::command_line::CommandLine;
use crate::status::groups;
use crate::status::view::View;

/// Maximum number of events read per query.
pub(crate) const PAGE_SIZE: u32 = 5_000;

/// Returns the ids of the events to change, in `seq` order. An event must match the filter and be in a state
/// that allows the change.
///
/// The ids are read once, so the change does not affect events that are written afterwards.
pub async fn select(
    admin: &dyn AdminStore,
    change: &Change,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<Vec<Uuid>, StoreError> {
    let mut filter = crate::input::filter::resolve_key(admin, filter, u32::MAX).await?;
    let eligible = eligible_states(change.kind());
    match filter.states.is_empty() {
        true => filter.states = eligible.to_vec(),
        false => filter.states.retain(|state| eligible.contains(state)),
    }
    if filter.states.is_empty() {
        return Ok(Vec::new());
    }
    match group {
        Some(group_id) => groups::members(admin, &filter, group_id).await,
        None if *change == Change::RetryNow => in_backoff(admin, filter).await,
        None => admin.ids(&filter).await,
    }
}

/// Returns the matching events that have failed, and whose next attempt is in the future.
async fn in_backoff(admin: &dyn AdminStore, mut filter: EventFilter) -> Result<Vec<Uuid>, StoreError> {
    // The empty text matches every event that has an error.
    filter.error.get_or_insert_default();
    let (mut found, now) = (Vec::new(), OffsetDateTime::now_utc());
    for page in admin.ids(&filter).await?.chunks(PAGE_SIZE as usize) {
        let events = admin.find(&EventFilter::ids(page.to_vec()), PAGE_SIZE, PAGE_SIZE).await?.events;
        found.extend(
            events.into_iter().filter(|event| event.due_at > Some(now)).map(|event| (event.seq, event.id)),
        );
    }
    found.sort_unstable();
    Ok(found.into_iter().map(|(_, id)| id).collect())
}

/// Counts the matching events that cannot be changed because they are in flight.
pub async fn in_flight(admin: &dyn AdminStore, filter: &EventFilter) -> Result<u64, StoreError> {
    let mut filter = crate::input::filter::resolve_key(admin, filter, u32::MAX).await?;
    filter.states = vec![EventState::InFlight];
    Ok(admin.ids(&filter).await?.len() as u64)
}

/// Audit log details and the rate limit for a bulk change.
pub struct BulkOptions<'a> {
    /// The operator's name, for the audit log.
    pub who: &'a str,
    /// The event filter, formatted as command-line options, for the audit log.
    pub filter: &'a str,
    /// Identifies the request. [`unfinished`] finds the action by this text.
    pub command: &'a str,
    /// Maximum number of events per second.
    pub rate: Option<f64>,
}

/// Parses a rate limit in events per second.
pub fn parse_rate(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .ok()
        .filter(|rate: &f64| rate.is_finite() && *rate >= 0.01)
        .ok_or("expected a number of events per second, such as 50 (minimum 0.01)")
}

/// Converts a number of events per second to the time per event.
pub fn interval(rate: Option<f64>) -> Option<Duration> {
    rate.map(|rate| Duration::from_secs_f64(1.0 / rate))
}

/// Records an action that applies `change` to the events with these ids, which must be in `seq` order.
/// `skipped` counts the events that the operator confirmed but that no longer match.
pub async fn start(
    admin: &dyn AdminStore,
    change: &Change,
    mut ids: Vec<Uuid>,
    skipped: u64,
    options: &BulkOptions<'_>,
) -> anyhow::Result<Runner> {
    if change.is_cancel() {
        // The oldest events may be in flight. Cancelling them last gives them time to return to the queue.
        ids.reverse();
    }
    let mut new = new_action(change.kind(), options);
    new.skipped = skipped;
    Runner::open(action_store(admin)?, new, &[(change.clone(), ids)]).await
}

pub(super) fn new_action(change: ChangeKind, options: &BulkOptions<'_>) -> NewAction {
    let mut new = NewAction::default();
    (new.who, new.what) = (options.who.to_owned(), ActionKind::Change(change).name().to_owned());
    (new.filter, new.command) = (options.filter.to_owned(), options.command.to_owned());
    new.interval = interval(options.rate);
    new
}

/// Returns the action with this number.
pub async fn find(admin: &dyn AdminStore, no: i64) -> anyhow::Result<Action> {
    let action = action_store(admin)?.action(no).await?;
    action.with_context(|| format!("there is no action {no}: see `{}`", CommandLine::new("actions")))
}

/// Returns the latest unfinished action that was started with this [`BulkOptions::command`].
pub async fn unfinished(admin: &dyn AdminStore, command: &str) -> Result<Option<Action>, StoreError> {
    Ok(action_store(admin)?.find_actions(i64::MAX, Some(command), 1).await?.pop())
}

/// Takes over an unfinished action. `warn` is called if moved events could be delivered out of order.
pub async fn resume(
    admin: &dyn AdminStore,
    view: &View,
    action: &Action,
    warn: impl Fn(String),
) -> anyhow::Result<Runner> {
    let (store, no) = (action_store(admin)?, action.no);
    ensure!(action.can_resume, "action {no} cannot be resumed: it is done, was aborted or has expired");
    if ActionKind::of(action) == ActionKind::MOVE {
        for group in store.remaining_events(no).await?.chunk_by(|one, other| one.1 == other.1) {
            let ids: Vec<Uuid> = group.iter().map(|(id, _)| *id).collect();
            let to = group[0].1.as_deref().unwrap_or_default();
            moves::check_order(admin, view, &ids, to).await?.into_iter().for_each(&warn);
        }
    }
    Runner::take_over(store, no).await
}

/// Stops an unfinished action permanently, even while it is running, and keeps its changes. Returns `false` if it had
/// already ended.
pub async fn abort(admin: &dyn AdminStore, no: i64) -> Result<bool, StoreError> {
    action_store(admin)?.update_action(ActionLease::new(no, 0), &ActionUpdate::Abort).await
}

/// Returns `user@host`, which identifies the operator in the audit log.
pub fn operator_name() -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|user| !user.is_empty()));
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    format!("{user}@{}", rustix::system::uname().nodename().to_string_lossy())
}
