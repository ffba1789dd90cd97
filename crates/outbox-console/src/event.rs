//! The event page, which shows one event's state, history and payload, and other events with the same key.

use axum::extract::Path;
use axum::http::StatusCode;
use minijinja::{Value, context};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{number, timestamp};
use outbox_admin::why::explain::EventDetails;
use outbox_store::{ChangeKind, EventState, Payload, StoredEvent};
use serde::Serialize;
use time::OffsetDateTime;
use uuid::Uuid;

use super::json::{MAX_DISPLAY_BYTES, highlight, push_escaped};
use super::render::{Banner, PageError, PageResult};
use super::request::ConsoleRequest;
use super::search::{icon, text, type_name};

pub(super) async fn page(console: ConsoleRequest, Path(id): Path<String>) -> PageResult {
    let missing = || {
        let banner =
            Banner::new("look", "Event not found.", "It was never committed, or it has been deleted.");
        console.error_page(PageError::Request(StatusCode::NOT_FOUND, banner))
    };
    let id = Uuid::parse_str(&id).map_err(|_| missing())?;
    let view = console.unlocked_view().await?;
    let admin = console.admin().map_err(|error| console.error_page(error.into()))?;
    let found = EventDetails::of(admin, &view, id)
        .await
        .map_err(|error| console.error_page(error.into()))?
        .ok_or_else(missing)?;
    let (why, event) = (found.why(&view), &found.history.event);
    let banner = Banner::new(icon(event.state).0, why.title.clone(), why.text.clone());
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    let chain: Vec<Link> = found.key.iter().map(|other| Link::of(other, id)).collect();
    let job = found.job(&view);
    let values = context! {
        buttons => buttons(event, found.history.run.is_some()),
        command => why.command,
        story => history_entries(&found, job.is_some()),
        payload => payload(&found.history.payload, found.history.content_type.as_deref(), console.settings.payloads),
        key => event.key(),
        chain,
        chain_note => found.key_note(),
        job => job.map(|job| job.facts()),
        facts => facts(&found),
        headers => headers(found.history.headers.as_deref(), console.settings.payloads),
        hides_values => !console.settings.payloads,
        audit_entries => found.history.actions,
    };
    let equivalent = CommandLine::new("show").operand(id).flag("payload", console.settings.payloads);
    Ok(console.page("event.html", "", &equivalent, &banner, failed, values))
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

fn buttons(event: &StoredEvent, is_running_job: bool) -> Vec<Button> {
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
                    confirmed("Cancel event", ChangeKind::Cancel),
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

#[derive(Serialize)]
struct HistoryEntry {
    at: i64,
    icon: &'static str,
    cls: &'static str,
    text: String,
}

fn history_entries(found: &EventDetails, is_job: bool) -> Vec<HistoryEntry> {
    let event = &found.history.event;
    let mut history = vec![HistoryEntry {
        at: event.created_at.unix_timestamp(),
        icon: "new",
        cls: "mid",
        text: "Enqueued".to_owned(),
    }];
    for one in &found.history.tries {
        history.push(HistoryEntry {
            at: one.at.unix_timestamp(),
            icon: "bad",
            cls: "mid",
            text: format!("{}: {}", if is_job { "Attempt failed" } else { "Delivery error" }, one.error),
        });
    }
    for delivery in &found.history.deliveries {
        let receipt = delivery.receipt.as_deref().filter(|receipt| !receipt.is_empty());
        let text = receipt.map_or_else(|| "Delivered".to_owned(), |receipt| format!("Delivered: {receipt}"));
        history.push(HistoryEntry { at: delivery.at.unix_timestamp(), icon: "ok", cls: "mid", text });
    }
    if let Some(at) = event.settled_at {
        let (icon, cls) = icon(event.state);
        let text = match event.state {
            EventState::Failed => "Failed".to_owned(),
            _ => text(event),
        };
        history.push(HistoryEntry { at: at.unix_timestamp(), icon, cls, text });
    }
    history.sort_by_key(|one| one.at);
    history
}

/// An entry in the list of events with the same key.
#[derive(Serialize)]
struct Link {
    here: bool,
    icon: &'static str,
    cls: &'static str,
    state: &'static str,
    id: String,
    #[serde(rename = "type")]
    event_type: String,
    text: String,
}

impl Link {
    fn of(event: &StoredEvent, here: Uuid) -> Self {
        let (icon, cls) = icon(event.state);
        Self {
            here: event.id == here,
            icon,
            cls,
            state: outbox_admin::input::filter::state_label(event),
            id: event.id.to_string(),
            event_type: type_name(event),
            text: text(event),
        }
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
        _ => {
            let mut html = String::new();
            push_escaped(shown, &mut html);
            html
        }
    };
    context! { about => format!("{size}, {kind}{cut}"), html => Value::from_safe_string(html) }
}

fn facts(found: &EventDetails) -> Vec<(&'static str, String)> {
    let (history, event) = (&found.history, &found.history.event);
    let mut facts = vec![
        ("Queue", event.queue.clone()),
        ("Type", type_name(event)),
        ("Key", event.key()),
        ("ID", event.id.to_string()),
        ("Seq", event.seq.to_string()),
        ("Enqueued", timestamp(event.created_at)),
        ("Failed attempts", number(event.retry_count.into())),
    ];
    facts.extend(history.destination.clone().map(|value| ("Destination", value)));
    facts.extend(event.receipt.clone().map(|value| ("Receipt", value)));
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
