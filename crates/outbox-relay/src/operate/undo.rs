//! Undoes a discard, a cancel or a move.

use std::collections::{BTreeMap, HashMap};

use anyhow::{Context, ensure};
use outbox_store::{Action, AdminStore, Change};
use uuid::Uuid;

use super::bulk::{self, BulkOptions, BulkOutcome};
use super::view::View;
use super::{format, moves};
use crate::command::CommandLine;

/// Undoes the action whose id is `no`, and returns the outcome with a one-line summary. Events that a later
/// action has changed are skipped. `warn` is called if the events could be delivered out of order.
pub(crate) async fn undo(
    admin: &dyn AdminStore,
    view: &View,
    no: i64,
    who: &str,
    warn: impl Fn(String),
) -> anyhow::Result<(BulkOutcome, String)> {
    view.require_unlocked()?;
    let actions = admin.actions(u32::MAX).await?;
    let action = actions.iter().find(|action| action.no == no);
    let action =
        action.with_context(|| format!("there is no action {no}: see `{}`", CommandLine::new("actions")))?;
    ensure!(action.undone_at.is_none(), "action {no} has already been undone");
    let what = action.what.as_str();
    ensure!(
        matches!(what, "discard" | "cancel" | "move"),
        "{what} cannot be undone: only discard, cancel and move can"
    );

    let events = admin.events_of(no).await?;
    let in_effect = actions_in_effect(admin, action, &events, &actions).await?;
    let mut done = BulkOutcome { events: 0, skipped: 0, action: no };
    // Group the events by the queue that they move back to. Discarded and cancelled events are grouped under
    // `None`.
    let mut groups: BTreeMap<Option<String>, Vec<Uuid>> = BTreeMap::new();
    for (id, queue) in events {
        match in_effect[&id][..] {
            [] => {} // An earlier, incomplete undo has already reverted this event.
            [only] if only == no => groups.entry((what == "move").then_some(queue)).or_default().push(id),
            _ => done.skipped += 1,
        }
    }
    for (queue, ids) in &groups {
        if let Some(to) = queue
            && let Some(warning) = moves::check_order(admin, view, ids, to).await?
        {
            warn(warning);
        }
    }
    let targets: Vec<String> = groups.keys().flatten().map(|queue| format!("{queue:?}")).collect();
    let options = BulkOptions { who, filter: &recorded_filter(no), rate: None, progress: &|_| {} };
    for (queue, ids) in groups {
        let change = queue.map_or(Change::Restore, |to| Change::Move { to });
        let part = bulk::change(admin, &change, &ids, &options).await?;
        done = BulkOutcome {
            events: done.events + part.events,
            skipped: done.skipped + part.skipped,
            action: part.action,
        };
    }
    // Mark the action as undone only if no event was skipped, so that an incomplete undo can be run again.
    if done.skipped == 0 {
        admin.undone(no).await?;
    }
    let count = format::events(done.events);
    let effect = match targets.is_empty() {
        true => format!("restored {count}"),
        false => format!("moved {count} back to {}", targets.join(", ")),
    };
    let summary = match (done.events, done.skipped) {
        (_, 0) => format!("Undid action {no}: {effect}"),
        (0, _) => format!("Action {no} was not undone"),
        _ => format!("Partly undid action {no}: {effect}"),
    };
    Ok((done, summary))
}

/// Explains why an undo skipped events. Returns `None` if no event was skipped.
pub(crate) fn skipped_note(outcome: &BulkOutcome) -> Option<String> {
    (outcome.skipped > 0).then(|| {
        format!(
            "Skipped {} that had been delivered, deleted or changed again since the original action.",
            format::events(outcome.skipped)
        )
    })
}

/// Returns the text that identifies the undo of an action in the audit log.
fn recorded_filter(no: i64) -> String {
    format!("undo {no}")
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
    let supersedes =
        |later: &Action| first.what != "move" || matches!(later.what.as_str(), "move" | "replay");
    for later in all.iter().rev().filter(|later| later.no > first.no && later.events > 0 && supersedes(later))
    {
        for (id, _) in admin.events_of(later.no).await? {
            if let Some(actions) = in_effect.get_mut(&id)
                && actions.pop_if(|last| later.filter == recorded_filter(*last)).is_none()
            {
                actions.push(later.no);
            }
        }
    }
    Ok(in_effect)
}
