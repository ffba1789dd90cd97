//! Selects and checks the events of a bulk action, plans the action or its resumption, and aborts it.

use std::time::Duration;

use anyhow::ensure;
use outbox_store::{
    Action, ActionLease, ActionUpdate, AdminStore, Change, ChangeKind, NewAction, Store, StoreError,
};
use uuid::Uuid;

use super::backfill::Backfill;
use super::matching::{Criteria, matching_ids};
use super::moves::{ALLOW_REORDERING, Move, Subject};
use super::runner::Plan;
use super::{endpoints, moves, queues, release, restore, retention};
use crate::action_kind::ActionKind;
use crate::format::sentence;
use crate::input::names::require_known_tenant;
use crate::status::view::{Configured, View};

/// What the operator must see before an action starts.
#[derive(Default)]
pub struct Checks {
    /// Warnings about the target of a move, running jobs and retention.
    pub warnings: Vec<String>,
    /// The remaining steps of a move's check.
    pub(super) moving: Option<Move>,
}

impl Checks {
    /// Describes the keys whose order the action would break.
    pub fn reordering(&self) -> Option<&str> {
        self.moving.as_ref()?.reordering.as_deref()
    }

    /// Fails if the action would break the order of keys, unless the operator allows that.
    pub fn decide_order(&mut self, allows_reordering: bool) -> anyhow::Result<()> {
        let Some(moving) = &mut self.moving else { return Ok(()) };
        moving.allows_reordering |= allows_reordering;
        match &moving.reordering {
            Some(reordering) if !moving.allows_reordering => return Err(moves::refusal(reordering)),
            Some(reordering) => self.warnings.push(sentence(reordering)),
            None => {}
        }
        Ok(())
    }
}

/// The events that a change applies to.
#[derive(Default)]
pub struct Selection {
    /// The events' ids, in `seq` order.
    pub ids: Vec<Uuid>,
    /// Set if the deliveries will fail because their endpoint is disabled.
    pub endpoint_warning: Option<String>,
    pub checks: Checks,
}

/// Selects the events to change, and rejects a mistaken filter. Both the command line and the web console rely on these checks.
pub async fn select(
    store: &dyn Store,
    configured: &Configured,
    change: &Change,
    criteria: &Criteria,
) -> anyhow::Result<Selection> {
    let (admin, filter) = (store.admin(), &criteria.filter);
    let is_empty_range = filter.since.zip(filter.until).is_some_and(|(since, until)| since >= until);
    ensure!(!is_empty_range, "--since must be earlier than --until");
    if let Some(queue) = &filter.queue {
        queues::require_known_queue(store, configured, queue).await?;
    }
    require_known_tenant(admin, filter.tenant.as_deref()).await?;
    let mut ids = matching_ids(admin, change, filter, criteria.group.as_deref()).await?;
    if *change == Change::Release {
        release::retain_held(store, filter, &mut ids).await?;
    }
    let (mut endpoint_warning, mut checks) = (None, Checks::default());
    if ids.is_empty() {
        endpoints::require_known(store, filter).await?;
    } else {
        endpoint_warning = endpoints::disabled_warning(store, change.kind(), filter).await?;
    }
    match change {
        Change::Move { to } => {
            let view = View::of(store, configured.clone()).await?;
            moves::require_known_target(&view, to)?;
            let subject = Subject::Matching { criteria: Box::new(criteria.clone()), to: to.clone() };
            let (moving, warnings) =
                Move::check(admin, &view, subject, &[(change.clone(), ids.clone())]).await?;
            checks = Checks { warnings, moving: Some(moving) };
        }
        Change::Restore => checks.warnings.extend(restore::check_running(admin, &ids).await?),
        Change::Replay | Change::Copy if filter.ids.is_empty() => {
            checks.warnings = retention::notes(store, &configured.policies, filter, &ids).await?;
        }
        _ => {}
    }
    Ok(Selection { ids, endpoint_warning, checks })
}

/// Audit log details and the rate limit for a bulk change.
pub struct BulkOptions<'a> {
    /// The operator's name, for the audit log.
    pub who: &'a str,
    /// The event filter, formatted as command-line options, for the audit log.
    pub filter: &'a str,
    /// Identifies the request. [`unfinished`](super::record::unfinished) finds the action by this text.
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

/// Plans an action that applies `change` to a selection. `skipped` counts the events that the operator confirmed but that no
/// longer match. A move selects its events again, and skips only those that it then cannot change.
pub fn plan(change: &Change, selection: Selection, skipped: u64, options: &BulkOptions<'_>) -> Plan {
    let Selection { mut ids, checks, .. } = selection;
    if change.is_cancel() {
        // The oldest events may be in flight. Cancelling them last gives them time to return to the queue.
        ids.reverse();
    }
    let mut new = new_action(ActionKind::Change(change.kind()), options);
    new.skipped = skipped;
    if checks.moving.as_ref().is_some_and(|moving| moving.allows_reordering) {
        new.filter += &format!(" --{ALLOW_REORDERING}");
    }
    Plan::New(new, vec![(change.clone(), ids)], checks.moving)
}

/// Plans one action that retries dead letters, and then ends the backoff of other events.
pub fn plan_retry_all(failed: Vec<Uuid>, in_backoff: Vec<Uuid>, options: &BulkOptions<'_>) -> Plan {
    let groups = vec![(Change::Retry, failed), (Change::RetryNow, in_backoff)];
    Plan::New(new_action(ActionKind::RetryAll, options), groups, None)
}

/// Plans an action that creates an endpoint's missing deliveries. The audit log records it as a replay.
pub fn plan_backfill(backfill: Backfill, options: &BulkOptions<'_>) -> Plan {
    let mut new = new_action(ActionKind::Change(ChangeKind::Replay), options);
    // No other replay has this text, so none can take the action for its own.
    new.command = format!("backfill {}", options.filter);
    Plan::Backfill(new, backfill)
}

pub(super) fn new_action(kind: ActionKind, options: &BulkOptions<'_>) -> NewAction {
    let mut new = NewAction {
        who: options.who.to_owned(),
        what: kind.name().to_owned(),
        filter: options.filter.to_owned(),
        command: options.command.to_owned(),
        ..NewAction::default()
    };
    new.filter.extend(options.rate.map(|rate| format!(" --rate {rate}")));
    new.interval = interval(options.rate);
    new
}

/// Checks that an unfinished action can be taken over with [`plan_resume`].
pub async fn check_resume(admin: &dyn AdminStore, view: &View, action: &Action) -> anyhow::Result<Checks> {
    let no = action.no;
    ensure!(
        action.can_resume,
        "action {no} cannot be resumed: it is done, was aborted or has expired, or it has no stored selection"
    );
    if ActionKind::of(action) != ActionKind::MOVE {
        return Ok(Checks::default());
    }
    let remaining = moves::remaining(admin, no).await?;
    let (mut moving, warnings) = Move::check(admin, view, Subject::Remaining(no), &remaining).await?;
    moving.allows_reordering = action.filter.ends_with(&format!(" --{ALLOW_REORDERING}"));
    Ok(Checks { warnings, moving: Some(moving) })
}

pub fn plan_resume(no: i64, checks: Checks) -> Plan {
    Plan::Resume(no, checks.moving)
}

/// Checks what an [`abort`] would mean for the order of keys.
pub async fn check_abort(admin: &dyn AdminStore, view: &View, action: &Action) -> anyhow::Result<Checks> {
    let mut checks = Checks::default();
    if ActionKind::of(action) == ActionKind::MOVE && action.can_resume && action.events > 0 {
        checks.moving = Some(Move::check_abort(admin, view, action.no).await?);
    }
    Ok(checks)
}

/// Stops an unfinished action permanently, even while it is running, and keeps its changes. Returns `false` if it had
/// already ended.
pub async fn abort(admin: &dyn AdminStore, no: i64) -> Result<bool, StoreError> {
    admin.action_store().update_action(ActionLease::new(no, 0), &ActionUpdate::Abort).await
}

/// Returns `user@host`, which identifies the operator in the audit log.
pub fn operator_name() -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|user| !user.is_empty()));
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    format!("{user}@{}", rustix::system::uname().nodename().to_string_lossy())
}
