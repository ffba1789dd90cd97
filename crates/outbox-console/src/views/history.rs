//! Builds the history on an event's page, with the error and output of each failed attempt.

use outbox_admin::format::timestamp;
use outbox_admin::why::explain::EventDetails;
use outbox_store::EventState;
use outbox_store::stored_error::StoredError;
use serde::Serialize;
use time::OffsetDateTime;

use super::rows::{describe, icon, labelled, snooze_cause, split_error};
use outbox_admin::vocabulary::Vocabulary;

/// One step in an event's history.
#[derive(Serialize)]
pub(crate) struct Step<'a> {
    /// The time of a snooze is not known.
    at: Option<i64>,
    icon: &'static str,
    cls: &'static str,
    text: String,
    /// The output or stack trace. Empty if there is none.
    pub(crate) output: &'a str,
}

impl<'a> Step<'a> {
    fn new(at: OffsetDateTime, icon: &'static str, text: String, output: &'a str) -> Self {
        Self { at: Some(at.unix_timestamp()), icon, cls: "mid", text, output }
    }
}

/// Returns the steps, oldest first.
pub(crate) fn steps(found: &EventDetails, words: Vocabulary) -> Vec<Step<'_>> {
    let (history, event) = (&found.history, &found.history.event);
    let mut steps = vec![Step::new(event.created_at, "new", "Enqueued".to_owned(), "")];
    // Count backwards, because old attempts are deleted, and an operator's retry resets the count.
    for (index, attempt) in history.tries.iter().enumerate() {
        let later = history.tries.len() - 1 - index;
        let worker =
            history.worker_of_try(index).map(|name| format!(" on worker {name}")).unwrap_or_default();
        let label = match (words, (event.retry_count as usize).saturating_sub(later)) {
            (Vocabulary::Event, _) => "Delivery error".to_owned(),
            (Vocabulary::Job, 0) => format!("Earlier attempt failed{worker}"),
            (Vocabulary::Job, number) => format!("Attempt {number} failed{worker}"),
        };
        let (summary, output) = split_error(&attempt.error);
        steps.push(Step::new(attempt.at, "bad", labelled(&label, summary), output));
    }
    for delivery in &history.deliveries {
        let text = labelled(&words.reword("Delivered"), delivery.receipt.as_deref().unwrap_or_default());
        steps.push(Step::new(delivery.at, "ok", text, ""));
    }
    // The last error has no attempt if leases were lost, or if the attempts have been deleted.
    let listed = history.tries.last().map(|last| split_error(&last.error).0);
    let is_listed = |error: &&str| listed == Some(split_error(error).0);
    let (summary, output) =
        split_error(event.last_error.as_deref().filter(|error| !is_listed(error)).unwrap_or_default());
    if let Some(at) = event.settled_at {
        let restore = found.restored_by();
        let (icon, cls) = if restore.is_some() { ("hand", "mid") } else { icon(event.state) };
        let label = restore.map_or_else(
            || "Failed".to_owned(),
            |action| format!("Restored as a dead letter by {}", action.who),
        );
        let (text, output) = match event.state {
            EventState::Failed => (labelled(&label, summary), output),
            _ => (describe(event, words), ""),
        };
        steps.push(Step { cls, ..Step::new(at, icon, text, output) });
    }
    steps.sort_by_key(|step| step.at);
    if event.state == EventState::Waiting && event.is_snoozed {
        let reason = history.snooze_reason.as_deref().unwrap_or_else(|| snooze_cause(event));
        let label = match event.due_at.filter(|_| !event.is_in_line()) {
            _ if StoredError::parse(reason) == StoredError::Interrupted => "Interrupted".to_owned(),
            Some(due) => format!("Snoozed until {}", timestamp(due)),
            None => "Snoozed".to_owned(),
        };
        steps.push(Step { at: None, icon: "wait", cls: "mid", text: labelled(&label, reason), output: "" });
    } else if event.state == EventState::Waiting && history.tries.is_empty() && !summary.is_empty() {
        steps.push(Step { at: None, icon: "bad", cls: "mid", text: labelled("Last error", summary), output });
    }
    steps
}
