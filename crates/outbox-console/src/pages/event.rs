//! The event page, which shows one event's state, history, payload and copies, and other events with the same key.

use axum::extract::Path;
use axum::http::StatusCode;
use minijinja::value::Serde;
use minijinja::{HtmlEscape, Value};
use outbox_admin::command_line::CommandLine;
use outbox_admin::copies::{Copies, ListedCopy};
use outbox_admin::format::{number, timestamp};
use outbox_admin::input::filter::own_key;
use outbox_admin::why::explain::EventDetails;
use outbox_admin::why::job_details::merged_into;
use outbox_store::{ChangeKind, EventState, Payload, StoredEvent};
use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use crate::request::ConsoleRequest;
use crate::views::history::steps;
use crate::views::json::{MAX_DISPLAY_BYTES, highlight};
use crate::views::render::{Banner, PageError, PageResult, context};
use crate::views::rows::{Row, icon, split_error, type_name};
use outbox_admin::vocabulary::Vocabulary;

pub(crate) async fn page(console: ConsoleRequest, Path(id): Path<String>) -> PageResult {
    let missing = || {
        let banner = Banner::new(
            "look",
            "No event or job has this id.",
            "It was never committed, or it has been deleted.",
        );
        console.error_page(PageError::Request(StatusCode::NOT_FOUND, banner))
    };
    let id = Uuid::parse_str(&id).map_err(|_| missing())?;
    let view = console.unlocked_view().await?;
    let admin = console.store.admin();
    let mut found = EventDetails::of(admin, &view, id)
        .await
        .map_err(|error| console.error_page(error.into()))?
        .ok_or_else(missing)?;
    if !console.settings.payloads {
        found.hide_results(&view);
    }
    let copies = Copies::of(&*console.store, &view, &found.history)
        .await
        .map_err(|error| console.error_page(error.into()))?;
    let copy_row = |copy: &ListedCopy| context! { endpoint => copy.endpoint, row => Row::of(console.settings.payloads, &view, &copy.event, None) };
    let (words, key) = (Vocabulary::of(&view, [&found.history.event.queue]), own_key(&found.history.event));
    let story = steps(&found, words);
    let latest_output = story.iter().rposition(|step| !step.output.is_empty()).map(|index| index + 1);
    let story = Value::from(Serde(story));
    // Only the history shows the output that follows an error's first line.
    let event = &mut found.history.event;
    event.last_error = event.last_error.as_deref().map(|error| split_error(error).0.to_owned());
    // A job without a key has no earlier job to wait for.
    event.is_behind &= key.is_some();
    let (why, event) = (found.why(&view), &found.history.event);
    let banner = Banner::new(icon(event.state).0, why.title.clone(), why.text.clone());
    let chain: Vec<Row> =
        found.key.iter().map(|other| Row::of(console.settings.payloads, &view, other, None)).collect();
    let job = found.job(&view);
    let values = context! {
        id => id.to_string(),
        noun => words,
        buttons => buttons(event, found.history.run.is_some(), words),
        command => why.command.filter(|command| *command != CommandLine::new("show").operand(id).to_string()),
        story,
        latest_output,
        payload => payload(&found.history.payload, found.history.content_type.as_deref(), console.settings.payloads),
        key,
        tenant => event.tenant,
        chain,
        chain_note => found.key_note(),
        copies => copies.listed.iter().map(copy_row).collect::<Vec<_>>(),
        copy_notes => copies.notes,
        merged_into => merged_into(event).map(|id| id.to_string()),
        origin => copies.origin.map(|id| id.to_string()),
        endpoint => copies.endpoint,
        job => job.map(|job| job.facts()),
        facts => facts(&found, words),
        headers => headers(found.history.headers.as_deref(), console.settings.payloads),
        hides_values => !console.settings.payloads,
        audit_entries => found.history.actions,
    };
    let equivalent = CommandLine::new("show").operand(id).flag("payload", console.settings.payloads);
    Ok(console.page("event.html", "", &equivalent, &banner, &view, values))
}

#[derive(Serialize)]
struct Button {
    label: &'static str,
    /// The equivalent command. `None` if the confirmation page asks for more input.
    command: Option<CommandLine>,
    fields: Vec<(&'static str, String)>,
    /// The URL of the confirmation page, if the action needs one.
    ask: Option<String>,
}

fn buttons(event: &StoredEvent, is_running_job: bool, words: Vocabulary) -> Vec<Button> {
    let id = event.id;
    let button = |label, what: ChangeKind| Button {
        label,
        command: Some(CommandLine::for_change(what).option("id", id)),
        fields: vec![("what", what.name().to_owned()), ("id", id.to_string())],
        ask: None,
    };
    let confirmed = |label, what: ChangeKind| Button {
        ask: Some(format!("/ask?what={}&id={id}", what.name())),
        ..button(label, what)
    };
    let with_options = |label, what| Button { command: None, ..confirmed(label, what) };
    match event.state {
        EventState::Failed => {
            vec![
                button("Retry", ChangeKind::Retry),
                button("Discard", ChangeKind::Discard),
                with_options("Move", ChangeKind::Move),
            ]
        }
        EventState::Waiting => {
            let is_in_backoff = event.due_at > Some(OffsetDateTime::now_utc()) && event.last_error.is_some();
            let retry = is_in_backoff.then(|| button("Retry now", ChangeKind::RetryNow));
            retry
                .into_iter()
                .chain([
                    confirmed(
                        if words == Vocabulary::Job { "Cancel job" } else { "Cancel event" },
                        ChangeKind::Cancel,
                    ),
                    with_options("Move", ChangeKind::Move),
                ])
                .collect()
        }
        EventState::InFlight if is_running_job => {
            vec![confirmed("Cancel running job", ChangeKind::CancelRunning)]
        }
        EventState::Discarded => vec![button("Restore", ChangeKind::Restore)],
        EventState::Delivered => vec![confirmed("Replay", ChangeKind::Replay)],
        _ => Vec::new(),
    }
}

fn payload(payload: &Payload, content_type: Option<&str>, is_shown: bool) -> Value {
    let bytes = payload.bytes().map_or(&[][..], |bytes| &bytes[..]);
    let size = match bytes.len() {
        1 => "1 byte".to_owned(),
        count => format!("{} bytes", number(count as u64)),
    };
    let Some(kind) = content_type.or(payload.default_content_type()) else {
        return context! { about => "None (tombstone)" };
    };
    if !is_shown {
        return context! { about => format!("Hidden by console.payloads = false, {size}") };
    }
    let text = String::from_utf8_lossy(bytes);
    let shown = &text[..text.floor_char_boundary(MAX_DISPLAY_BYTES)];
    let cut = if shown.len() < text.len() { ", truncated" } else { "" };
    let html = match payload {
        Payload::Json(_) if cut.is_empty() => highlight(shown),
        _ => HtmlEscape(shown).to_string(),
    };
    context! { about => format!("{size}, {kind}{cut}"), html => Value::from_safe_string(html) }
}

fn facts(found: &EventDetails, words: Vocabulary) -> Vec<(&'static str, String)> {
    let (history, event) = (&found.history, &found.history.event);
    let mut facts = vec![("Queue", event.queue.clone()), ("Type", type_name(event))];
    facts.extend(own_key(event).map(|key| ("Key", key)));
    facts.extend([
        ("ID", event.id.to_string()),
        ("Seq", event.seq.to_string()),
        ("Enqueued", timestamp(event.created_at)),
        ("Failed attempts", number(event.retry_count.into())),
    ]);
    facts.extend(history.destination.clone().map(|value| ("Destination", value)));
    let is_result = words == Vocabulary::Job && event.state == EventState::Delivered;
    let receipt = event.receipt.clone().filter(|_| merged_into(event).is_none());
    let receipt =
        receipt.or_else(|| found.is_result_hidden.then(|| "Hidden by console.payloads = false".to_owned()));
    facts.extend(receipt.map(|value| (if is_result { "Result" } else { "Receipt" }, value)));
    facts
}

/// Parses the headers into name-value pairs. Returns the raw text if it is not a JSON object. Headers can be
/// as sensitive as payloads, so their values are omitted unless `shows_values` is set.
fn headers(text: Option<&str>, shows_values: bool) -> Vec<(String, Option<String>)> {
    let Some(text) = text else { return Vec::new() };
    let pairs = match serde_json::from_str(text) {
        Ok(serde_json::Value::Object(headers)) => headers
            .into_iter()
            .map(|(name, value)| (name, value.as_str().map_or_else(|| value.to_string(), str::to_owned)))
            .collect(),
        _ => vec![("Invalid headers".to_owned(), text.to_owned())],
    };
    pairs.into_iter().map(|(name, value)| (name, shows_values.then_some(value))).collect()
}
