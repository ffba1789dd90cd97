//! Works out the changes that revert an action.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::ensure;
use outbox_store::{Action, AdminStore, Change, ChangeKind, EventFilter, EventState, StoreError};
use uuid::Uuid;

use super::PAGE_SIZE;
use super::outcome::undo_filter;
use super::record::Groups;
use crate::action_kind::ActionKind;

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
