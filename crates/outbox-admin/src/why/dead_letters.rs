//! Reports a queue's dead letters, with their error and type.

use outbox_runtime::stalls::Symptom;
use outbox_store::QueueStats;

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use super::stall::dead_letter_advice;
use super::types::type_name;
use super::worker::failing_host;
use crate::command_line::CommandLine;
use crate::format::{counted, sentence};
use crate::status::groups::Group;
use crate::status::view::View;
use crate::wrap::shortened;

/// Longer errors are shortened in a reason.
const MAX_ERROR_CHARS: usize = 300;

/// Events that wait behind a dead letter are reported separately.
pub(super) fn failed(view: &View, queue: &QueueStats) -> Option<Reason> {
    (queue.failed > 0).then(|| {
        let (name, noun) = (queue.queue.as_str(), view.noun(&queue.queue));
        let title = format!("{} in queue {name:?}", count_failed(view, queue));
        let mut text =
            format!("{}Review the errors, then retry or discard the {noun}s.", describe_errors(view, name));
        let advice = view.survey.stall(name, Symptom::DeadLetters).map(dead_letter_advice);
        text.extend(advice.into_iter().chain(failing_host(view, name)).map(|advice| format!(" {advice}")));
        let command = CommandLine::new("failed groups").option("queue", name);
        Reason::new(ReasonCode::Failed, Severity::Notice, title, text).holding(name, 0).command(&command)
    })
}

/// Starts a sentence with the number of the queue's dead letters, as in `3 failed jobs`.
pub(super) fn count_failed(view: &View, queue: &QueueStats) -> String {
    let at_least = if view.is_undercounted(&queue.queue) { "At least " } else { "" };
    format!("{at_least}{}", counted(queue.failed, &format!("failed {}", view.noun(&queue.queue))))
}

/// Returns sentences with a trailing space about the queue's largest group of dead letters, and about the newest.
pub(super) fn describe_errors(view: &View, queue: &str) -> String {
    let Some(all) = view.dead_letters.get(queue) else { return String::new() };
    let describe = |group: &Group| {
        let error =
            group.error.lines().find(|line| !line.trim().is_empty()).unwrap_or("no error was recorded");
        let event_type = group
            .event_type
            .as_deref()
            .map_or_else(|| "no type".to_owned(), |name| format!("the type {}", type_name(name)));
        format!("{event_type} and this error: {} ", sentence(&shortened(error, MAX_ERROR_CHARS)))
    };
    match (&all.groups[..], all.newest()) {
        ([only], _) if !only.is_estimate => {
            format!("{} {}", if only.count == 1 { "It has" } else { "They have" }, describe(only))
        }
        ([largest, ..], Some(newest)) => {
            let newest =
                (newest.group_id != largest.group_id).then(|| format!("The newest has {}", describe(newest)));
            format!(
                "The largest group ({}) has {}{}",
                largest.figure(),
                describe(largest),
                newest.unwrap_or_default()
            )
        }
        _ => String::new(),
    }
}
