//! Describes the result of a bulk action from its audit log entry, for both the CLI and the web console.

use outbox_store::{Action, ActionState};

use super::format::{completed_action, events, number};
use crate::command::CommandLine;

const UNDO_PREFIX: &str = "undo ";

/// Returns the text that identifies the undo of an action in the audit log.
pub(super) fn undo_filter(no: i64) -> String {
    format!("{UNDO_PREFIX}{no}")
}

/// If `action` is an undo, returns the number of the action that it undoes.
pub(crate) fn undone_action(action: &Action) -> Option<i64> {
    let is_undo = matches!(action.what.as_str(), "restore" | "move");
    action.filter.strip_prefix(UNDO_PREFIX).filter(|_| is_undo)?.parse().ok()
}

/// Returns whether the action is of a kind that can be undone.
pub(crate) fn can_undo(action: &Action) -> bool {
    matches!(action.what.as_str(), "discard" | "cancel" | "move")
}

/// Says what the action has changed, such as `Cancelled 50 events`.
pub(crate) fn summary(action: &Action) -> String {
    if action.what == "advance-seq" {
        return "Advanced the seq counter".to_owned();
    }
    let Some(no) = undone_action(action) else { return completed_action(&action.what, action.events) };
    let count = events(action.events);
    let effect =
        if action.what == "move" { format!("moved {count} back") } else { format!("restored {count}") };
    match shortfall(action) {
        None => format!("Undid action {no}: {effect}"),
        Some(_) if action.events == 0 => format!("Action {no} was not undone"),
        Some(_) => format!("Partly undid action {no}: {effect}"),
    }
}

/// Explains why the action has not changed every selected event. Returns `None` if it is complete.
pub(crate) fn shortfall(action: &Action) -> Option<String> {
    let no = action.no;
    let unfinished = match action.state {
        ActionState::Done => None,
        ActionState::Running => {
            Some(format!("action {no} is still running in another process {}", progress(action)))
        }
        _ if !action.can_resume => Some(format!("action {no} was aborted {}", progress(action))),
        ActionState::Failed => Some(format!(
            "action {no} failed {}: {}",
            resume_hint(action),
            action.error.as_deref().unwrap_or_default()
        )),
        _ => Some(format!("action {no} was interrupted {}", resume_hint(action))),
    };
    let problems: Vec<String> = unfinished.into_iter().chain(skipped(action)).collect();
    (!problems.is_empty()).then(|| problems.join("; "))
}

/// Says how far an unfinished action got, and how to finish it.
pub(super) fn resume_hint(action: &Action) -> String {
    format!(
        "{} (to finish it, run `{}`)",
        progress(action),
        CommandLine::new("actions resume").operand(action.no)
    )
}

fn progress(action: &Action) -> String {
    format!(
        "after {} of {}",
        number(action.events + action.skipped),
        events(action.total.unwrap_or_default())
    )
}

/// Explains why events were skipped, if any were.
pub(crate) fn skipped(action: &Action) -> Option<String> {
    let reason = match action.what.as_str() {
        _ if action.skipped == 0 => return None,
        _ if undone_action(action).is_some() => {
            "had been delivered, deleted or changed again since the original action"
        }
        // An event whose backoff has ended by itself needs nothing more.
        "retry-now" => return None,
        "cancel" => "were already delivered or in flight, or had been changed by another action",
        "move" => "were in flight, or had been delivered, deleted or changed by another action",
        _ => "had been deleted, or changed by another action",
    };
    Some(format!(
        "skipped {} of {}, which {reason}",
        number(action.skipped),
        events(action.total.unwrap_or_default())
    ))
}
