//! Diagnoses operator actions that have not finished.

use outbox_store::{Action, ActionState, QueueStats};

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::action_kind::ActionKind;
use crate::command_line::CommandLine;
use crate::format::{duration, events, number, sentence, since};
use crate::status::view::View;

/// Reports the actions that stopped before they had processed all of their events.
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
        let resume = CommandLine::new("actions resume").operand(action.no);
        Reason::new(ReasonCode::UnfinishedAction, Severity::NeedsAttention, title, text).command(&resume)
    };
    view.unfinished.iter().filter(|action| action.state != ActionState::Running).map(reason).collect()
}

/// Explains a queue's delay with a running cancel, which holds the queues of its events until it has finished.
pub(super) fn running_cancel(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let is_cancel = |action: &&Action| {
        action.state == ActionState::Running && ActionKind::of(action) == ActionKind::CANCEL
    };
    let action = view.unfinished.iter().find(is_cancel).filter(|_| view.held.contains(&queue.queue))?;
    let title = format!("Queue {name:?} is held by a running cancel");
    let text = format!("{} Delivery continues when the cancel ends.", progress(view, action));
    Some(
        Reason::new(ReasonCode::ActionRunning, Severity::Notice, title, text)
            .of(queue)
            .command(&CommandLine::new("actions")),
    )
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
