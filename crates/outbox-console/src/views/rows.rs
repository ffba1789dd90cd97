//! Summarizes an event for lists: its state, the first line of its error, and the start of its payload.

use outbox_admin::format::{capitalized, counted, duration, since};
use outbox_admin::input::filter::{own_key, state_label};
use outbox_admin::status::view::View;
use outbox_admin::why::job_details::hide_result;
use outbox_store::stored_error::StoredError;
use outbox_store::{EventState, Phase, StoredEvent, StoredPayload};
use serde::Serialize;
use time::OffsetDateTime;

use outbox_admin::vocabulary::Vocabulary;

/// A list shows only the size of a larger payload, because the databases cannot read just its start.
pub(crate) const MAX_PREVIEWED_BYTES: u32 = 32 * 1024;

/// The length of a payload's preview.
const PREVIEW_CHARS: usize = 64;

/// An event as the lists show it.
#[derive(Serialize)]
pub(crate) struct Row {
    icon: &'static str,
    cls: &'static str,
    state: String,
    id: String,
    queue: String,
    #[serde(rename = "type")]
    event_type: String,
    key: Option<String>,
    tenant: Option<String>,
    payload: Option<String>,
    text: String,
    at: i64,
}

impl Row {
    pub(crate) fn of(
        shows_results: bool,
        view: &View,
        event: &StoredEvent,
        payload: Option<&StoredPayload>,
    ) -> Self {
        let event = &mut event.clone();
        if !shows_results && view.jobs.contains_key(&event.queue) {
            hide_result(event);
        }
        let ((icon, cls), words) = (icon(event.state), Vocabulary::of(view, [&event.queue]));
        let phase = event.phase(OffsetDateTime::now_utc()).filter(|phase| *phase != Phase::Running);
        Self {
            icon,
            cls,
            state: words.reword(phase.map_or(state_label(event), Phase::name)),
            id: event.id.to_string(),
            queue: event.queue.clone(),
            event_type: type_name(event),
            key: own_key(event),
            tenant: event.tenant.clone(),
            payload: payload.map(preview),
            text: describe(event, words),
            at: event.at().unix_timestamp(),
        }
    }
}

pub(crate) fn type_name(event: &StoredEvent) -> String {
    event.event_type.clone().unwrap_or_else(|| "(no type)".to_owned())
}

/// Returns the icon and CSS colour class for a state.
pub(crate) fn icon(state: EventState) -> (&'static str, &'static str) {
    match state {
        EventState::Delivered => ("ok", "ok"),
        EventState::Failed => ("bad", "bad"),
        EventState::Discarded => ("hand", "mid"),
        _ => ("wait", "mid"),
    }
}

/// Splits a stored error into its summary, which is the first line, and the output or stack trace that follows.
pub(crate) fn split_error(error: &str) -> (&str, &str) {
    let (summary, output) = error.split_once('\n').unwrap_or((error, ""));
    (summary.trim_end(), output.trim_start_matches(['\r', '\n']).trim_end())
}

/// Returns why a relay snoozed an event. The reason for a job's snooze is only in its history.
pub(crate) fn snooze_cause(event: &StoredEvent) -> &str {
    let error = event.last_error.as_deref().unwrap_or_default();
    if StoredError::parse(error) == StoredError::Snoozed { "" } else { split_error(error).0 }
}

/// Joins a label and its detail with a colon, unless the detail is empty.
pub(crate) fn labelled(label: &str, detail: &str) -> String {
    if detail.is_empty() { label.to_owned() } else { format!("{label}: {detail}") }
}

/// Describes an event's state on one line.
pub(crate) fn describe(event: &StoredEvent, words: Vocabulary) -> String {
    let error = split_error(event.last_error.as_deref().unwrap_or_default()).0;
    let now = OffsetDateTime::now_utc();
    let wait = duration(since(event.due_at.unwrap_or(now), now));
    match (event.state, event.phase(now)) {
        (EventState::Delivered, _) => {
            labelled(&words.reword("Delivered"), event.receipt.as_deref().unwrap_or_default())
        }
        (EventState::Discarded, _) => format!("{} by an operator", capitalized(state_label(event))),
        (_, None) => error.to_owned(),
        (_, Some(Phase::Running)) => words.reword("In flight"),
        (_, Some(Phase::Snoozed)) if event.is_in_line() => "Waiting for its turn at the endpoint".to_owned(),
        (_, Some(Phase::Snoozed)) => labelled(&format!("Snoozed, due in {wait}"), snooze_cause(event)),
        (_, Some(Phase::Retrying)) => labelled(&format!("Next retry in {wait}"), error),
        (_, Some(Phase::Delayed)) => format!("Due in {wait}"),
        (_, Some(Phase::Ready)) if event.is_behind && own_key(event).is_some() => {
            words.reword("Waiting behind earlier events with the same key")
        }
        (_, Some(Phase::Ready)) if event.is_snoozed => labelled("Due after a snooze", snooze_cause(event)),
        (_, Some(Phase::Ready)) if !error.is_empty() => labelled("Due for a retry", error),
        (_, Some(Phase::Ready)) if words == Vocabulary::Job => "Waiting for a worker".to_owned(),
        (_, Some(Phase::Ready)) => "Waiting".to_owned(),
    }
}

/// Returns the start of a payload on one line, or its size if it is binary or large.
fn preview(payload: &StoredPayload) -> String {
    let bytes = match payload {
        StoredPayload::Bytes(bytes) => bytes,
        StoredPayload::TooLarge(size) => return format!("({} KiB)", size / 1024),
    };
    let text = std::str::from_utf8(bytes).unwrap_or("\0");
    let mut chars = text.split_whitespace().flat_map(|word| [" ", word]).skip(1).flat_map(str::chars);
    let start: String = chars.by_ref().take(PREVIEW_CHARS).collect();
    if start.contains(char::is_control) {
        return format!("(binary, {})", counted(bytes.len() as u64, "byte"));
    }
    if chars.next().is_some() { start + "…" } else { start }
}
