//! Names the types of events and jobs, because an operator acts on types instead of ids.

use uuid::Uuid;

use crate::command_line::CommandLine;
use crate::status::view::View;
use crate::wrap::shortened;

/// Longer types are shortened in a reason.
const MAX_TYPE_CHARS: usize = 80;

pub(super) fn type_name(event_type: &str) -> String {
    shortened(event_type, MAX_TYPE_CHARS)
}

/// Returns a sentence with a leading space, such as ` The oldest has the type bulk_update.`, if the row has a type.
pub(super) fn describe_type(view: &View, subject: &str, id: Option<Uuid>) -> String {
    let event_type = id.and_then(|id| view.examples.get(&id)?.event_type.as_ref());
    event_type.map(|name| format!(" {subject} has the type {}.", type_name(name))).unwrap_or_default()
}

/// Returns a sentence with a leading space that points to the types, keys and errors of all waiting work.
pub(super) fn suggest_backlog(queue: &str) -> String {
    format!(" To see what is waiting, run `{}`.", CommandLine::new("backlog").operand(queue))
}

/// Returns sentences with a leading space about what a queue's backlog consists of.
pub(super) fn describe_contents(view: &View, queue: &str) -> String {
    let oldest = view.survey.queues.get(queue).and_then(|progress| progress.oldest_waiting(true)?.id);
    describe_type(view, "The oldest", oldest) + &suggest_backlog(queue)
}
