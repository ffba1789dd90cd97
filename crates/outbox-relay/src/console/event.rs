//! One event's whole story.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use minijinja::{Value, context};
use outbox_store::{EventState, Payload};
use serde::Serialize;
use uuid::Uuid;

use super::Console;
use super::draw::{Answer, Drawn, Trouble};
use super::json::{MOST, escaped, marked};
use super::search::{icon, text, type_name};
use crate::command::CommandLine;
use crate::operate::story::Story;
use crate::operate::words::{moment, number};

pub(super) async fn page(State(console): State<Arc<Console>>, Path(id): Path<String>) -> Drawn {
    let missing = || {
        let answer = Answer::new(
            "look",
            "There is no such event.",
            "It was never written, or it is not kept any more.",
        );
        console.trouble(Trouble::Reader(StatusCode::NOT_FOUND, answer))
    };
    let id = Uuid::parse_str(&id).map_err(|_| missing())?;
    let view = console.answering().await?;
    let operate = console.operate().map_err(|error| console.trouble(error.into()))?;
    let found =
        Story::of(operate, id).await.map_err(|error| console.trouble(error.into()))?.ok_or_else(missing)?;
    let (why, event) = (found.why(&view), &found.story.event);
    let answer = Answer::new(icon(event.state).0, why.title.clone(), why.text.clone());
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    let chain: Vec<Link> = found.key.iter().map(|other| Link::of(other, id)).collect();
    let values = context! {
        buttons => buttons(event.state, id),
        command => why.command,
        story => happened(&found),
        payload => payload(&found.story.payload, found.story.content_type.as_deref(), console.settings.payloads),
        key => event.key(),
        chain,
        facts => facts(&found),
        headers => headers(found.story.headers.as_deref()),
    };
    let same = CommandLine::new("show").operand(id).flag("payload", console.settings.payloads);
    Ok(console.page("event.html", "", &same, &answer, failed, values))
}

#[derive(Serialize)]
struct Button {
    label: &'static str,
    command: CommandLine,
    fields: Vec<(&'static str, String)>,
    /// Asks first.
    ask: Option<String>,
}

fn buttons(state: EventState, id: Uuid) -> Vec<Button> {
    let button = |label, what: &str| Button {
        label,
        command: CommandLine::for_action(what).option("id", id),
        fields: vec![("what", what.to_owned()), ("id", id.to_string())],
        ask: None,
    };
    match state {
        EventState::Failed => {
            vec![button("Try it again", "retry"), button("Discard it", "discard")]
        }
        EventState::Waiting => {
            let ask = Some(format!("/ask?what=cancel&id={id}"));
            vec![Button { ask, ..button("Do not send it", "cancel") }]
        }
        EventState::Discarded => vec![button("Restore it", "restore")],
        EventState::Delivered => vec![button("Send it again", "replay")],
        _ => Vec::new(),
    }
}

#[derive(Serialize)]
struct Happened {
    at: i64,
    icon: &'static str,
    cls: &'static str,
    text: String,
}

fn happened(found: &Story) -> Vec<Happened> {
    let event = &found.story.event;
    let mut story = vec![Happened {
        at: event.created_at.unix_timestamp(),
        icon: "new",
        cls: "mid",
        text: "Written by the application".to_owned(),
    }];
    for one in &found.story.tries {
        story.push(Happened {
            at: one.at.unix_timestamp(),
            icon: "bad",
            cls: "mid",
            text: format!("Refused: {}", one.error),
        });
    }
    if let Some(at) = event.settled_at {
        let (icon, cls) = icon(event.state);
        let text = match event.state {
            EventState::Failed => "Given up".to_owned(),
            _ => text(event),
        };
        story.push(Happened { at: at.unix_timestamp(), icon, cls, text });
    }
    story.sort_by_key(|one| one.at);
    story
}

/// One event of the key.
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
    fn of(event: &outbox_store::StoredEvent, here: Uuid) -> Self {
        let (icon, cls) = icon(event.state);
        Self {
            here: event.id == here,
            icon,
            cls,
            state: crate::operate::filter::state_name(event.state),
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
        return context! { about => "none: a tombstone" };
    };
    if !is_shown {
        return context! { about => format!("Hidden by console.payloads = false, {size}") };
    }
    let text = String::from_utf8_lossy(bytes);
    let shown = &text[..text.floor_char_boundary(MOST)];
    let cut = if shown.len() < text.len() { ", the beginning" } else { "" };
    let html = match payload {
        Payload::Json(_) if cut.is_empty() => marked(shown),
        _ => {
            let mut html = String::new();
            escaped(shown, &mut html);
            html
        }
    };
    context! { about => format!("{size}, {kind}{cut}"), html => Value::from_safe_string(html) }
}

fn facts(found: &Story) -> Vec<(&'static str, String)> {
    let (story, event) = (&found.story, &found.story.event);
    let mut facts = vec![
        ("Queue", event.queue.clone()),
        ("Id", event.id.to_string()),
        ("Number", event.seq.to_string()),
        ("Written", moment(event.created_at)),
        ("Tries", format!("{} charged to it", event.retry_count)),
    ];
    facts.extend(story.destination.clone().map(|value| ("Destination", value)));
    facts.extend(event.receipt.clone().map(|value| ("Receipt", value)));
    let actions: Vec<String> = story.actions.iter().map(ToString::to_string).collect();
    facts.extend((!actions.is_empty()).then(|| ("By hand", format!("action {}", actions.join(", ")))));
    facts
}

/// A JSON object of strings, or what stands there instead.
fn headers(text: Option<&str>) -> Vec<(String, String)> {
    let Some(text) = text else { return Vec::new() };
    match serde_json::from_str(text) {
        Ok(serde_json::Value::Object(headers)) => headers
            .into_iter()
            .map(|(name, value)| (name, value.as_str().map_or_else(|| value.to_string(), str::to_owned)))
            .collect(),
        _ => vec![("not readable".to_owned(), text.to_owned())],
    }
}
