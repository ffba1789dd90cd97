//! Describes a bulk action and its result, for both the CLI and the web console.

use outbox_store::{Action, ActionState, Change, ChangeKind, EventFilter};

use crate::action_kind::{ActionKind, ScheduleAction};
use crate::command_line::CommandLine;
use crate::format::{capitalized, events, number};
use crate::limit_text;
use crate::vocabulary::Vocabulary;

const UNDO_PREFIX: &str = "undo ";

/// Returns the text that identifies the undo of an action in the audit log.
pub(super) fn undo_filter(no: i64) -> String {
    format!("{UNDO_PREFIX}{no}")
}

/// If `action` is an undo, returns the number of the action that it undoes.
pub fn undone_action(action: &Action) -> Option<i64> {
    let is_undo =
        matches!(ActionKind::of(action), ActionKind::Change(ChangeKind::Restore | ChangeKind::Move));
    action.filter.strip_prefix(UNDO_PREFIX).filter(|_| is_undo)?.parse().ok()
}

/// Returns whether the action is of a kind that can be undone.
pub fn can_undo(action: &Action) -> bool {
    ActionKind::of(action).can_undo()
}

/// Describes a proposed change, such as `Cancel 50 events`.
pub fn proposed_change(change: ChangeKind, count: u64) -> String {
    match change {
        ChangeKind::Copy if count == 1 => "Replay 1 event with a new id".to_owned(),
        ChangeKind::Copy => format!("Replay {} with new ids", events(count)),
        ChangeKind::RetryNow => format!("Retry {} now", events(count)),
        _ => format!("{} {}", capitalized(change.recorded().name()), events(count)),
    }
}

fn completed_change(change: ChangeKind, count: u64) -> String {
    let events = events(count);
    match change {
        ChangeKind::Retry | ChangeKind::Replay => format!("Queued {events} for {}", change.name()),
        ChangeKind::Copy if count == 1 => "Queued 1 event for replay with a new id".to_owned(),
        ChangeKind::Copy => format!("Queued {events} for replay with new ids"),
        ChangeKind::RetryNow => format!("Ended the backoff of {events}"),
        ChangeKind::Release => format!("Released {events}"),
        ChangeKind::Discard => format!("Discarded {events}"),
        ChangeKind::Cancel | ChangeKind::CancelRunning => format!("Cancelled {events}"),
        ChangeKind::Restore => format!("Restored {events}"),
        ChangeKind::Move => format!("Moved {events}"),
    }
}

/// Describes what the action has changed, such as `Cancelled 50 events`.
pub fn summary(action: &Action) -> String {
    let count = events(action.events);
    let change = match ActionKind::of(action) {
        // A key is released whole, so a relay can claim some of its events before their batch.
        ActionKind::Change(change @ ChangeKind::Release) => {
            return completed_change(change, action.events + action.skipped);
        }
        ActionKind::Change(change) => change,
        ActionKind::RetryAll => ChangeKind::Retry,
        ActionKind::ForgetTenant => return format!("Removed tenant {}", action.filter),
        ActionKind::Pause => return format!("Paused {}", action.filter),
        ActionKind::Resume => return format!("Resumed {}", action.filter),
        ActionKind::Forget => return format!("Removed queue {}", action.filter),
        ActionKind::Schedule(ScheduleAction::Run) => {
            return format!("Enqueued a run of schedule {}", action.filter);
        }
        ActionKind::Schedule(ScheduleAction::Pause) => return format!("Paused schedule {}", action.filter),
        ActionKind::Schedule(ScheduleAction::Resume) => return format!("Resumed schedule {}", action.filter),
        ActionKind::AdvanceSeq => return "Advanced the seq counter".to_owned(),
        ActionKind::Limit => {
            return format!("Changed the limits of {}", limit_text::recorded(action).unwrap_or_default().0);
        }
        ActionKind::Policy | ActionKind::Unknown => return format!("{}: {count}", action.what),
    };
    let Some(no) = undone_action(action) else { return completed_change(change, action.events) };
    let effect =
        if change == ChangeKind::Move { format!("moved {count} back") } else { format!("restored {count}") };
    match shortfall(action, Vocabulary::Event) {
        None => format!("Undid action {no}: {effect}"),
        Some(_) if action.events == 0 => format!("Action {no} was not undone"),
        Some(_) => format!("Partly undid action {no}: {effect}"),
    }
}

/// Explains why the action has not changed every selected event. Returns `None` if it is complete.
pub fn shortfall(action: &Action, words: Vocabulary) -> Option<String> {
    let no = action.no;
    let unfinished = match action.state {
        ActionState::Done => None,
        ActionState::Running => {
            Some(format!("action {no} is still running in another process {}", progress(action, words)))
        }
        _ if !action.can_resume => Some(format!("action {no} was aborted {}", progress(action, words))),
        ActionState::Failed => Some(format!(
            "action {no} failed {}: {}",
            resume_hint(action, words),
            action.error.as_deref().unwrap_or_default()
        )),
        _ => Some(format!("action {no} was interrupted {}", resume_hint(action, words))),
    };
    let skipped = skipped(action).map(|text| words.reword(&text));
    let problems: Vec<String> = unfinished.into_iter().chain(skipped).collect();
    (!problems.is_empty()).then(|| problems.join("; "))
}

/// Says how far an unfinished action got, and how to finish it.
pub(super) fn resume_hint(action: &Action, words: Vocabulary) -> String {
    format!("{} (to finish it, run `{}`)", progress(action, words), finishing_command(action))
}

/// Returns the command that finishes an action. One without a stored selection is repeated with its recorded times, because a
/// relative time would no longer cover the same events.
pub fn finishing_command(action: &Action) -> CommandLine {
    match action.can_resume {
        true => CommandLine::new("actions resume").operand(action.no),
        false => CommandLine::new(&action.what).with_recorded(&action.filter),
    }
}

fn progress(action: &Action, words: Vocabulary) -> String {
    format!(
        "after {} of {}",
        number(action.events + action.skipped),
        words.count(action.total.unwrap_or_default())
    )
}

/// Explains why events were skipped, if any were.
pub fn skipped(action: &Action) -> Option<String> {
    let reason = match ActionKind::of(action) {
        _ if action.skipped == 0 => return None,
        _ if undone_action(action).is_some() => {
            "were still running, or had been delivered, deleted or changed again since the original action"
        }
        // An event whose backoff has ended by itself, or that was released with its key, needs nothing more.
        ActionKind::Change(ChangeKind::RetryNow | ChangeKind::Release) | ActionKind::RetryAll => return None,
        ActionKind::CANCEL => "were already delivered or in flight, or had been changed by another action",
        ActionKind::MOVE => "were in flight, or had been delivered, deleted or changed by another action",
        ActionKind::Change(ChangeKind::Restore) => {
            "were still running, or had been deleted or changed by another action"
        }
        _ => "had been deleted, or changed by another action",
    };
    let reason = if action.skipped == 1 { reason.replacen("were", "was", 1) } else { reason.to_owned() };
    Some(format!(
        "skipped {} of {}, which {reason}",
        number(action.skipped),
        events(action.total.unwrap_or_default())
    ))
}

/// Names the states of the events that a change applies to.
pub fn required_state(change: ChangeKind) -> &'static str {
    match change {
        ChangeKind::Retry | ChangeKind::Discard => "failed",
        ChangeKind::Cancel => "waiting",
        ChangeKind::CancelRunning => "waiting or running",
        ChangeKind::RetryNow => "waiting for a retry",
        ChangeKind::Release => "held",
        ChangeKind::Restore => "discarded or cancelled",
        ChangeKind::Replay | ChangeKind::Copy => "delivered",
        ChangeKind::Move => "waiting or failed",
    }
}

/// Returns an error message if an event that was given by its id is not among the `selected` ones. Without this check, a
/// mistyped id would go unnoticed.
pub fn missing_ids(
    changes: &[Change],
    filter: &EventFilter,
    selected: u64,
    words: Vocabulary,
) -> Option<String> {
    let named = filter.ids.len() as u64;
    if selected >= named {
        return None;
    }
    let states: Vec<_> = changes.iter().map(|change| required_state(change.kind())).collect();
    let (skipped, named, states) = (number(named - selected), number(named), states.join(" or "));
    let problem = format!(
        "skipped {skipped} of {named} given ids: the event's state must be {states}, and the event must match any other filters"
    );
    Some(format!("{}. Check its state with `{}`", words.reword(&problem), CommandLine::new("show ID")))
}
