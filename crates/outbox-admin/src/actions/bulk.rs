//! Selects and checks the events of a bulk action, plans the action or its resumption, and aborts it.

use std::time::Duration;

use anyhow::{Context, ensure};
use outbox_store::{
    Action, ActionLease, ActionUpdate, AdminStore, Change, ChangeKind, EventFilter, EventState, NewAction,
    QueuePolicy, Store, StoreError,
};
use time::OffsetDateTime;
use uuid::Uuid;

use super::backfill::Backfill;
use super::runner::{Plan, action_store};
use super::{endpoints, moves, queues, release, restore, retention};
use crate::access::admin;
use crate::action_kind::{ActionKind, eligible_states};
use crate::command_line::CommandLine;
use crate::status::groups;
use crate::status::view::{Configured, View};

/// The events that a change applies to, and the messages that the operator must see before the change.
#[derive(Default)]
pub struct Selection {
    /// The events' ids, in `seq` order.
    pub ids: Vec<Uuid>,
    /// Set if the deliveries will fail because their endpoint is disabled.
    pub endpoint_warning: Option<String>,
    /// Warnings about the delivery order, running jobs and retention.
    pub warnings: Vec<String>,
}

/// Selects the events to change, and rejects a mistaken filter or an unsafe change. Both the command line and the web
/// console rely on these checks. `sink_queues` has the policies of the configured queues that have a sink.
pub async fn select(
    store: &dyn Store,
    configured: &Configured,
    sink_queues: &[QueuePolicy],
    change: &Change,
    filter: &EventFilter,
    group: Option<&str>,
) -> anyhow::Result<Selection> {
    let is_empty_range = filter.since.zip(filter.until).is_some_and(|(since, until)| since >= until);
    ensure!(!is_empty_range, "--since must be earlier than --until");
    if let Some(queue) = &filter.queue {
        queues::require_known_queue(store, configured, queue).await?;
    }
    let (admin, mut endpoint_warning) = (admin(store)?, None);
    let mut ids = matching_ids(admin, change, filter, group).await?;
    if *change == Change::Release {
        release::retain_held(store, filter, &mut ids).await?;
    }
    if ids.is_empty() {
        endpoints::require_known(store, filter).await?;
    } else {
        endpoint_warning = endpoints::disabled_warning(store, change.kind(), filter).await?;
    }
    let warnings = match change {
        Change::Move { to } => {
            let view = View::of(store, configured.clone()).await?;
            moves::require_known_target(&view, to)?;
            Vec::from_iter(moves::check_order(admin, &view, &ids, to).await?)
        }
        Change::Restore => Vec::from_iter(restore::check_running(admin, &ids).await?),
        Change::Replay | Change::Copy if filter.ids.is_empty() => {
            retention::notes(store, sink_queues, filter).await?
        }
        _ => Vec::new(),
    };
    Ok(Selection { ids, endpoint_warning, warnings })
}

/// Returns the ids of the events to change, in `seq` order. An event must match the filter and be in a state
/// that allows the change.
///
/// The ids are read once, so the change does not affect events that are written afterwards.
pub async fn matching_ids(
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
    if *change != Change::RetryNow {
        return ids_in_group(admin, &filter, group).await;
    }
    // Only an event that has failed, and whose next attempt is in the future, has a backoff. The empty text matches every error.
    filter.error.get_or_insert_default();
    let now = OffsetDateTime::now_utc();
    groups::retain(admin, &ids_in_group(admin, &filter, group).await?, |event| event.due_at > Some(now)).await
}

async fn ids_in_group(
    admin: &dyn AdminStore,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<Vec<Uuid>, StoreError> {
    match group {
        Some(group_id) => groups::members(admin, filter, group_id).await,
        None => admin.ids(filter).await,
    }
}

/// Counts the matching events that a cancel or a move leaves unchanged because they are in flight.
pub async fn in_flight(
    admin: &dyn AdminStore,
    change: &Change,
    filter: &EventFilter,
    group: Option<&str>,
) -> Result<u64, StoreError> {
    if !(change.is_cancel() || change.to().is_some()) {
        return Ok(0);
    }
    let mut filter = crate::input::filter::resolve_key(admin, filter, u32::MAX).await?;
    filter.states = vec![EventState::InFlight];
    Ok(ids_in_group(admin, &filter, group).await?.len() as u64)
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

/// Plans an action that applies `change` to the events with these ids, which must be in `seq` order.
/// `skipped` counts the events that the operator confirmed but that no longer match.
pub fn plan(change: &Change, mut ids: Vec<Uuid>, skipped: u64, options: &BulkOptions<'_>) -> Plan {
    if change.is_cancel() {
        // The oldest events may be in flight. Cancelling them last gives them time to return to the queue.
        ids.reverse();
    }
    let mut new = new_action(change.kind(), options);
    new.skipped = skipped;
    Plan::New(new, vec![(change.clone(), ids)])
}

/// Plans an action that creates an endpoint's missing deliveries. The audit log records it as a replay.
pub fn plan_backfill(backfill: Backfill, options: &BulkOptions<'_>) -> Plan {
    Plan::Backfill(new_action(ChangeKind::Replay, options), backfill)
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

/// Plans to take over an unfinished action. Also returns warnings if moved events could be delivered out of order.
pub async fn plan_resume(
    admin: &dyn AdminStore,
    view: &View,
    action: &Action,
) -> anyhow::Result<(Plan, Vec<String>)> {
    let (store, no, mut warnings) = (action_store(admin)?, action.no, Vec::new());
    ensure!(
        action.can_resume,
        "action {no} cannot be resumed: it is done, was aborted or has expired, or it has no stored selection"
    );
    if ActionKind::of(action) == ActionKind::MOVE {
        for group in store.remaining_events(no).await?.chunk_by(|one, other| one.1 == other.1) {
            let ids: Vec<Uuid> = group.iter().map(|(id, _)| *id).collect();
            let to = group[0].1.as_deref().unwrap_or_default();
            warnings.extend(moves::check_order(admin, view, &ids, to).await?);
        }
    }
    Ok((Plan::Resume(no), warnings))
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
