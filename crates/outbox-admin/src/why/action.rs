//! Diagnoses operator actions that have not finished.

use outbox_store::{Action, ActionState, QueueStats};

use super::code::ReasonCode;
use super::reason::{Reason, Remedy, Severity};
use crate::command_line::CommandLine;
use crate::format::{counted_waiting, duration, events, number, sentence, since};
use crate::status::view::View;

/// Reports the actions that stopped before they had processed all of their events. One that holds queues is reported with those.
pub(super) fn unfinished_actions(view: &View) -> Vec<Reason> {
    let reason = |action: &Action| {
        let (ending, error) = match (action.state, &action.error) {
            (ActionState::Failed, Some(error)) => ("failed", format!(" Error: {}", sentence(error))),
            (ActionState::Failed, None) => ("failed", String::new()),
            _ => ("was interrupted", String::new()),
        };
        let title = format!("Action {} ({}) {ending}", action.no, action.what);
        let text = format!(
            "{}{error} Resume the action to process the rest, or leave the rest unchanged with `{}`.",
            progress(view, action),
            CommandLine::new("actions abort").operand(action.no)
        );
        let resume = Remedy::ResumeAction { action: action.no };
        Reason::new(ReasonCode::UnfinishedAction, Severity::NeedsAttention, title, text).remedy(resume)
    };
    let has_no_hold = |action: &&Action| view.holds.iter().all(|hold| hold.action != action.no);
    view.unfinished
        .iter()
        .filter(|action| action.state != ActionState::Running)
        .filter(has_no_hold)
        .map(reason)
        .collect()
}

/// Explains a queue's delay with the cancel or move that holds it.
pub(super) fn held_queue(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let hold = view.holds.iter().filter(|hold| hold.queue == name).min_by_key(|hold| hold.is_running)?;
    let action @ Action { no, what, .. } = view.unfinished.iter().find(|action| action.no == hold.action)?;
    if hold.is_running {
        let title = format!("Queue {name:?} is held by a running {what}");
        let text = format!("{} Delivery continues when the {what} ends.", progress(view, action));
        let reason = Reason::new(ReasonCode::ActionRunning, Severity::Notice, title, text);
        return Some(reason.of(queue).command(&CommandLine::new("actions")));
    }
    let cause = format!(
        "{}{} Delivering now could reorder keys. Finish the move, or move the events back with `{}`.",
        progress(view, action),
        action.error.as_deref().map(|error| format!(" Error: {}", sentence(error))).unwrap_or_default(),
        CommandLine::new("actions undo").operand(no)
    );
    let title = format!("Queue {name:?} is paused by an unfinished move");
    let text = format!("{cause} {}.", counted_waiting(queue.pending + queue.processing, view.noun(name)));
    let reason = Reason::new(ReasonCode::UnfinishedAction, Severity::Stopped, title, text);
    let shared_cause = Some(("An unfinished move has paused its queues".to_owned(), cause));
    Some(Reason { shared_cause, ..reason.of(queue).remedy(Remedy::ResumeAction { action: *no }) })
}

fn progress(view: &View, action: &Action) -> String {
    let changed = match action.total {
        Some(total) => format!("{} of {}", number(action.events), events(total)),
        None => events(action.events),
    };
    format!(
        "Action {} was started {} ago by {} and has changed {changed}.",
        action.no,
        duration(since(view.now, action.at)),
        action.who
    )
}
