//! Undoes a discard, a cancel or a move.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::{bail, ensure};
use outbox_store::{Action, AdminStore, Change, ChangeKind, EventFilter, EventState, StoreError};
use uuid::Uuid;

use super::bulk::{self, BulkOptions};
use super::outcome::undo_filter;
use super::runner::Plan;
use super::{PAGE_SIZE, moves, restore};
use crate::action_kind::ActionKind;
use crate::command_line::CommandLine;
use crate::limit_text;
use crate::status::view::View;

/// Plans to undo the action whose id is `no`, or to resume an unfinished undo of it. If that action is itself unfinished,
/// it is aborted first. Events that a later action has changed are skipped. Also returns warnings if the events could be
/// delivered out of order, or if a job will be skipped because it is still running.
///
/// The action is marked as undone only if no event is skipped, so that an incomplete undo can be run again.
pub async fn plan(
    admin: &dyn AdminStore,
    view: &View,
    no: i64,
    who: &str,
) -> anyhow::Result<(Plan, Vec<String>)> {
    view.require_unlocked()?;
    let filter = undo_filter(no);
    if let Some(undo) = bulk::unfinished(admin, &filter).await? {
        return bulk::plan_resume(admin, view, &undo).await;
    }
    let action = bulk::find(admin, no).await?;
    ensure!(action.undone_at.is_none(), "action {no} has already been undone");
    if let Some((queue, change)) = limit_text::recorded(&action) {
        let limit = || CommandLine::new("limit").operand(queue);
        bail!(
            "cannot undo action {no}, {change}: set a limit with `{}`, or return to the configured limits with `{}`",
            limit().option("rate", "RATE"),
            limit().flag("reset", true)
        );
    }
    let Some(change) = ActionKind::of(&action).undone_by() else {
        bail!("{} cannot be undone: only discard, cancel and move can", action.what);
    };
    bulk::abort(admin, no).await?;

    let is_move = change == ChangeKind::Move;
    let options = BulkOptions { who, filter: &filter, command: &filter, rate: None };
    let mut undo = bulk::new_action(change, &options);
    let events = admin.events_of(no).await?;
    ensure!(
        action.events == 0 || !events.is_empty(),
        "action {no} cannot be undone: the list of its events was deleted after 90 days"
    );
    let in_effect = actions_in_effect(admin, &action, &events, &admin.actions(u32::MAX).await?).await?;
    // Group the events by the queue that they move back to. Discarded and cancelled events are grouped under
    // `None`.
    let mut groups: BTreeMap<Option<String>, Vec<Uuid>> = BTreeMap::new();
    for (id, queue) in events {
        match in_effect[&id][..] {
            [] => {} // An earlier, incomplete undo has already reverted this event.
            [only] if only == no => groups.entry(is_move.then_some(queue)).or_default().push(id),
            _ => undo.skipped += 1,
        }
    }
    let (mut changes, mut warnings) = (Vec::new(), Vec::new());
    for (queue, ids) in groups {
        match queue {
            Some(to) => {
                warnings.extend(moves::check_order(admin, view, &ids, &to).await?);
                changes.push((Change::Move { to }, ids));
            }
            None => {
                warnings.extend(restore::check_running(admin, &ids).await?);
                changes.extend(restore_or_replay(admin, &action, ids).await?);
            }
        }
    }
    Ok((Plan::New(undo, changes), warnings))
}

/// Splits the events of a cancel or discard into those to replay and those to restore. A cancel returns a replayed event
/// to its earlier delivery, so undoing that is a replay.
async fn restore_or_replay(
    admin: &dyn AdminStore,
    action: &Action,
    ids: Vec<Uuid>,
) -> Result<[(Change, Vec<Uuid>); 2], StoreError> {
    let mut delivered = HashSet::new();
    for page in ids.chunks(PAGE_SIZE as usize) {
        let mut filter = EventFilter::ids(page.to_vec());
        (filter.states, filter.until) = (vec![EventState::Delivered], Some(action.at));
        delivered.extend(admin.ids(&filter).await?);
    }
    let (replay, restore) = ids.into_iter().partition(|id| delivered.contains(id));
    Ok([(Change::Replay, replay), (Change::Restore, restore)])
}

/// Maps each event to the ids of the actions that changed it. Ignores actions that have been undone or are
/// older than `first`. `all` must be sorted newest first.
async fn actions_in_effect(
    admin: &dyn AdminStore,
    first: &Action,
    events: &[(Uuid, String)],
    all: &[Action],
) -> anyhow::Result<HashMap<Uuid, Vec<i64>>> {
    let mut in_effect: HashMap<_, _> = events.iter().map(|(id, _)| (*id, vec![first.no])).collect();
    // When undoing a move, skip an event only if it was later moved again or replayed. A retried or restored
    // event must move back, to stay with the other events that share its key.
    let supersedes = |later: &Action| {
        ActionKind::of(first) != ActionKind::MOVE
            || matches!(ActionKind::of(later), ActionKind::Change(ChangeKind::Move | ChangeKind::Replay))
    };
    for later in all.iter().rev().filter(|later| later.no > first.no && later.events > 0 && supersedes(later))
    {
        for (id, _) in admin.events_of(later.no).await? {
            if let Some(actions) = in_effect.get_mut(&id)
                && actions.pop_if(|last| later.filter == undo_filter(*last)).is_none()
            {
                actions.push(later.no);
            }
        }
    }
    Ok(in_effect)
}
