//! The search page: lists matching events and links to bulk actions for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::{IntoResponse, Redirect};
use minijinja::context;
use outbox_store::{EventState, FoundEvents, StoredEvent};
use serde::Serialize;
use uuid::Uuid;

use super::fields::{Fields, JobFields};
use super::render::{Banner, PageResult};
use super::state::Console;
use crate::command::CommandLine;
use crate::operate::filter::{state_label, state_name};
use crate::operate::format::{capitalized, events, number, timestamp};
use crate::operate::groups;
use crate::operate::job_details::{hide_markers, is_snoozed};
use crate::operate::view::SEARCH_WINDOW;

/// Maximum number of events shown.
const MAX_EVENTS: u32 = 200;

pub(super) async fn page(
    State(console): State<Arc<Console>>,
    Query(mut params): Query<BTreeMap<String, String>>,
) -> PageResult {
    let words = params.remove("q").map(|words| words.trim().to_owned()).unwrap_or_default();
    if let Ok(id) = Uuid::parse_str(&words) {
        return Ok(Redirect::to(&format!("/event/{id}")).into_response());
    }
    let job_fields = JobFields::from_user_input(&params);
    let mut fields = Fields::from_user_input(params);
    // The search box accepts both keys and event types. Text with a slash is treated as a key.
    match words.contains('/') {
        true => fields.key.clone_from(&words),
        false if !words.is_empty() => fields.event_type.clone_from(&words),
        false => {}
    }
    let filter = fields
        .filter()
        .and_then(|filter| job_fields.narrow(filter))
        .map_err(|error| console.error_page(error))?;
    let view = console.unlocked_view().await?;
    let admin = console.admin().map_err(|error| console.error_page(error.into()))?;
    let mut found = groups::find(admin, &filter, fields.group(), MAX_EVENTS)
        .await
        .map_err(|error| console.error_page(error.into()))?;
    found.events.iter_mut().filter(|event| view.jobs.contains_key(&event.queue)).for_each(hide_markers);
    // A bulk action would ignore the job fields, and so change more events than are listed.
    let asks = if job_fields.is_empty() { asks(&fields, &found.events) } else { Vec::new() };
    let job_fields = (!job_fields.is_empty() || !view.jobs.is_empty()).then_some(job_fields);
    let of_queue = filter.queue.as_ref().and_then(|name| view.queue(name)).map(|queue| {
        let (what, label) = if queue.paused { ("resume", "Resume") } else { ("pause", "Pause") };
        let name = &queue.queue;
        context! {
            label => format!("{label} {name}"),
            command => CommandLine::new(what).operand(name),
            fields => [("what", what), ("queue", name.as_str())],
        }
    });
    let rows: Vec<Row> = found.events.iter().map(Row::of).collect();
    let names: Vec<&str> = view.queues.iter().map(|queue| queue.queue.as_str()).collect();
    let states = EventState::ALL.map(state_name);
    let equivalent = CommandLine::new("list")
        .filter(&filter, fields.group())
        .options("status", filter.states.iter().copied().map(state_name));
    let failed = view.queues.iter().map(|queue| queue.failed).sum();
    let values = context! { events => rows, asks, of_queue, fields, job_fields, names, states, here => "/events", q => words };
    Ok(console.page("events.html", "", &equivalent, &banner(&found), failed, values))
}

fn banner(found: &FoundEvents) -> Banner {
    let count = found.events.len() as u64;
    let window = number(SEARCH_WINDOW.into());
    match (count, found.is_complete) {
        (0, true) => Banner::new(
            "look",
            "No matching events.",
            "Types and keys must match exactly. Payloads are not searched.",
        ),
        (0, false) => Banner::new(
            "look",
            format!("No matches among the latest {window} events of each queue."),
            "Set Since and Until to search older events.",
        ),
        (_, true) => Banner::new("look", format!("{} found.", events(count)), "Newest first."),
        (_, false) if count < MAX_EVENTS.into() => Banner::new(
            "look",
            format!("{} found among the latest {window} events of each queue.", events(count)),
            "Set Since and Until to search older events.",
        ),
        _ => Banner::new(
            "look",
            format!("Showing the latest {}.", events(count)),
            "Narrow the search to see others.",
        ),
    }
}

/// Returns the bulk actions that apply to the results. Each one links to a confirmation page.
fn asks(fields: &Fields, found: &[StoredEvent]) -> Vec<ActionLink> {
    let all = [
        ("retry", "Retry failed events", EventState::Failed),
        ("discard", "Discard failed events", EventState::Failed),
        ("cancel", "Cancel waiting events", EventState::Waiting),
        ("replay", "Replay delivered events", EventState::Delivered),
        ("restore", "Restore discarded and cancelled events", EventState::Discarded),
    ];
    let fits = |state| found.iter().any(|event| event.state == state);
    let ask = |(what, label, _): (&str, &'static str, EventState)| ActionLink {
        label,
        href: fields.url("/ask", &[("what", what.to_owned())]),
    };
    all.into_iter().filter(|(_, _, state)| fits(*state)).map(ask).collect()
}

#[derive(Serialize)]
struct ActionLink {
    label: &'static str,
    href: String,
}

#[derive(Serialize)]
struct Row {
    icon: &'static str,
    cls: &'static str,
    state: &'static str,
    id: String,
    #[serde(rename = "type")]
    event_type: String,
    key: String,
    text: String,
    at: i64,
}

impl Row {
    fn of(event: &StoredEvent) -> Self {
        let (icon, cls) = icon(event.state);
        Self {
            icon,
            cls,
            state: state_label(event),
            id: event.id.to_string(),
            event_type: type_name(event),
            key: event.key(),
            text: text(event),
            at: event.at().unix_timestamp(),
        }
    }
}

pub(super) fn type_name(event: &StoredEvent) -> String {
    event.event_type.clone().unwrap_or_else(|| "(no type)".to_owned())
}

/// Returns the icon and CSS colour class for a state.
pub(super) fn icon(state: EventState) -> (&'static str, &'static str) {
    match state {
        EventState::Delivered => ("ok", "ok"),
        EventState::Failed => ("bad", "bad"),
        EventState::Discarded => ("hand", "mid"),
        _ => ("wait", "mid"),
    }
}

/// Returns a short description of an event's state.
pub(super) fn text(event: &StoredEvent) -> String {
    let receipt = event.receipt.as_deref().unwrap_or_default();
    match event.state {
        EventState::Delivered if receipt.is_empty() => "Delivered".to_owned(),
        EventState::Delivered => format!("Delivered: {receipt}"),
        EventState::Discarded => format!("{} by an operator", capitalized(state_label(event))),
        EventState::InFlight => "In flight".to_owned(),
        EventState::Failed => event.last_error.clone().unwrap_or_default(),
        _ if event.is_behind => "Waiting behind earlier events with the same key".to_owned(),
        _ => match (event.due_at, &event.last_error) {
            (Some(due), _) if is_snoozed(event) => format!("Snoozed until {}", timestamp(due)),
            (Some(due), Some(error)) => format!("Next retry at {}: {error}", timestamp(due)),
            (Some(due), None) => format!("Delayed until {}", timestamp(due)),
            _ => "Waiting".to_owned(),
        },
    }
}
