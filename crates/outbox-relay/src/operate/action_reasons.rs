//! Diagnoses operator actions that have not finished.

use outbox_store::{Action, ActionState, QueueStats};

use super::format::{duration, events, number, sentence, since};
use super::reason::{Reason, Severity};
use super::view::View;
use crate::command::CommandLine;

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
        Reason::new("unfinished-action", Severity::NeedsAttention, title, text).command(&resume)
    };
    view.unfinished.iter().filter(|action| action.state != ActionState::Running).map(reason).collect()
}

/// Explains a queue's delay with a running cancel, which holds the queues of its events until it has finished.
pub(super) fn running_cancel(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let own_queue = CommandLine::new("cancel").option("queue", name).recorded();
    let action = view.unfinished.iter().find(|action| {
        let may_select = !action.filter.contains("--queue")
            || format!("{} ", action.filter).contains(&format!("{own_queue} "));
        action.state == ActionState::Running && action.what == "cancel" && may_select
    })?;
    let title = format!("Queue {name:?} may be held by a running cancel (action {})", action.no);
    let text = format!("{} Delivery continues when the action ends.", progress(view, action));
    Some(
        Reason::new("action-running", Severity::Notice, title, text)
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
        "It was started {} ago by {} and has changed {changed}.",
        duration(since(view.now, action.at)),
        action.who
    )
}
