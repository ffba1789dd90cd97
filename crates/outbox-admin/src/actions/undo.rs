//! Undoes a discard, a cancel or a move.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::{bail, ensure};
use outbox_store::{
    Action, ActionState, AdminStore, Change, ChangeKind, EventFilter, EventState, StoreError,
};
use uuid::Uuid;

use super::bulk::{self, BulkOptions, Checks};
use super::moves::{Move, Subject};
use super::outcome::{can_undo, undo_filter};
use super::runner::{Groups, Plan};
use super::{PAGE_SIZE, restore};
use crate::action_kind::ActionKind;
use crate::command_line::CommandLine;
use crate::limit_text;
use crate::status::view::View;

/// The undo of an action, which has changed nothing yet.
pub struct Undo {
    /// The action to undo.
    pub action: Action,
    /// The unfinished undo of that action, which is resumed instead of starting another.
    unfinished: Option<i64>,
    groups: Groups,
    skipped: u64,
    pub checks: Checks,
}

impl Undo {
    /// Checks that the action whose id is `no` can be undone.
    pub async fn check(admin: &dyn AdminStore, view: &View, no: i64) -> anyhow::Result<Self> {
        view.require_unlocked()?;
        let action = bulk::find(admin, no).await?;
        if let Some(undo) = bulk::unfinished(admin, &undo_filter(no)).await? {
            let checks = bulk::check_resume(admin, view, &undo).await?;
            return Ok(Self { action, unfinished: Some(undo.no), groups: Vec::new(), skipped: 0, checks });
        }
        ensure!(action.undone_at.is_none(), "action {no} has already been undone");
        if let Some((queue, change)) = limit_text::recorded(&action) {
            let limit = || CommandLine::new("limit").operand(queue);
            bail!(
                "cannot undo action {no}, {change}: set a limit with `{}`, or return to the configured limits with `{}`",
                limit().option("rate", "RATE"),
                limit().flag("reset", true)
            );
        }
        ensure!(can_undo(&action), "{} cannot be undone: only discard, cancel and move can", action.what);
        let ((groups, skipped), mut checks) = (changes(admin, &action).await?, Checks::default());
        if ActionKind::of(&action) == ActionKind::MOVE {
            let (moving, warnings) = Move::check(admin, view, Subject::Undo(no), &groups).await?;
            checks = Checks { warnings, moving: Some(moving) };
        }
        for (_, ids) in groups.iter().filter(|(change, _)| *change == Change::Restore) {
            checks.warnings.extend(restore::check_running(admin, ids).await?);
        }
        Ok(Self { action, unfinished: None, groups, skipped, checks })
    }

    /// Plans the undo on behalf of `who`. An unfinished cancel or discard is aborted first.
    ///
    /// The action is marked as undone only if no event is skipped, so that an incomplete undo can be run again.
    pub async fn plan(mut self, admin: &dyn AdminStore, who: &str) -> anyhow::Result<Plan> {
        if let Some(no) = self.unfinished {
            return Ok(bulk::plan_resume(no, self.checks));
        }
        let (no, is_move) = (self.action.no, self.checks.moving.is_some());
        // The action may have changed more events since the check, even if it has ended by now.
        if !is_move && self.action.state != ActionState::Done {
            bulk::abort(admin, no).await?;
            (self.groups, self.skipped) = changes(admin, &self.action).await?;
        }
        let (filter, change) =
            (&undo_filter(no), if is_move { ChangeKind::Move } else { ChangeKind::Restore });
        let options = BulkOptions { who, filter, command: filter, rate: None };
        let mut undo = bulk::new_action(ActionKind::Change(change), &options);
        undo.skipped = self.skipped;
        Ok(Plan::New(undo, self.groups, self.checks.moving))
    }
}

/// Returns the changes that revert an action, and the number of its events that they skip because a later action has changed them.
pub(super) async fn changes(admin: &dyn AdminStore, action: &Action) -> anyhow::Result<(Groups, u64)> {
    let (no, is_move) = (action.no, ActionKind::of(action) == ActionKind::MOVE);
    let events = admin.events_of(no).await?;
    ensure!(
        action.events == 0 || !events.is_empty(),
        "action {no} cannot be undone: the list of its events was deleted after 90 days"
    );
    let in_effect = actions_in_effect(admin, action, &events, &admin.actions(u32::MAX).await?).await?;
    // Group the events by the queue that they move back to. Discarded and cancelled events are grouped under
    // `None`.
    let (mut groups, mut skipped) = (BTreeMap::<Option<String>, Vec<Uuid>>::new(), 0);
    for (id, queue) in events {
        match in_effect[&id][..] {
            [] => {} // An earlier, incomplete undo has already reverted this event.
            [only] if only == no => groups.entry(is_move.then_some(queue)).or_default().push(id),
            _ => skipped += 1,
        }
    }
    let mut changes = Vec::new();
    for (queue, ids) in groups {
        match queue {
            Some(to) => changes.push((Change::Move { to }, ids)),
            None => changes.extend(restore_or_replay(admin, action, ids).await?),
        }
    }
    Ok((changes, skipped))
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
