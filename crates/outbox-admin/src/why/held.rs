//! Reports held events, which wait until an application or an operator releases them.

use outbox_runtime::stalls::{Stall, Symptom};
use outbox_store::{ChangeKind, StoredEvent};
use uuid::Uuid;

use super::code::ReasonCode;
use super::reason::{Explanation, Reason, Severity};
use crate::command_line::CommandLine;
use crate::format::counted_are;
use crate::input::filter::key_text;
use crate::status::view::View;

const CAUSE: &str = "available_at is infinity, because an application has set that value, or after a partial restore. To hold work without this report, set a distant time before the year 9000.";

/// Returns the report about a queue's held events. It is a notice until they count as a stall.
pub(super) fn held_events(view: &View, queue: &str) -> Option<Reason> {
    let held = view.held_events.get(queue)?;
    let (oldest, count) = (held.first()?.id, held.len() as u64);
    let is_stalled = view.survey.stalls_of(queue).any(|stall| is_about_held_event(view, stall));
    let severity = if is_stalled { Severity::NeedsAttention } else { Severity::Notice };
    let title =
        format!("Queue {queue:?}: {} held and cannot be claimed", counted_are(count, view.noun(queue)));
    let text = format!(
        "The oldest is {oldest}. Its {CAUSE} If you want to release it, run the command below. `{}` releases the whole queue.",
        CommandLine::for_change(ChangeKind::Release).option("queue", queue)
    );
    let reason = Reason::new(ReasonCode::NoProgress, severity, title, text);
    Some(reason.holding(queue, count).command(&release_command(view, queue, oldest)?))
}

/// Returns whether [`held_events`] reports this stall.
pub(super) fn is_about_held_event(view: &View, stall: &Stall) -> bool {
    let mut held = view.held_events.get(&stall.queue).into_iter().flatten();
    stall.symptom == Symptom::Stranded && held.any(|event| Some(event.id) == stall.row.id)
}

/// Explains an event if it is held.
pub(super) fn why_held(view: &View, event: &StoredEvent, name: &str) -> Option<Explanation> {
    let command = release_command(view, &event.queue, event.id)?.to_string();
    Some(Explanation {
        title: format!("{name} is held until you release it"),
        text: format!("Its {CAUSE}"),
        command: Some(command),
    })
}

/// Returns the narrowest command that releases an event, or `None` if the event is not held.
fn release_command(view: &View, queue: &str, id: Uuid) -> Option<CommandLine> {
    let held = view.held_events.get(queue)?;
    let key = &held.iter().find(|event| event.id == id)?.ordering_key;
    let is_shared = held.iter().any(|other| other.id != id && other.ordering_key == *key);
    Some(match key {
        Some(key) if is_shared => key_command(queue, key),
        _ => CommandLine::for_change(ChangeKind::Release).option("id", id),
    })
}

/// Returns the command that releases all held events of a key.
pub(crate) fn key_command(queue: &str, key: &(String, String)) -> CommandLine {
    CommandLine::for_change(ChangeKind::Release).option("queue", queue).option("key", key_text(key))
}
