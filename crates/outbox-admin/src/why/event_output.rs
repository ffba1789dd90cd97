//! The details of one event, as JSON and as a list of fields.

use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_store::{EventState, StoredEvent, UNSET_FIELDS_HEADER};
use serde_json::{Map, Value, json};

use super::explain::EventDetails;
use super::job_details::merged_into;
use crate::command_line::CommandLine;
use crate::format::timestamp;
use crate::input::filter::state_label;
use crate::status::view::View;

/// Removes the header that contains values of the payload.
pub fn remove_payload_header(found: &mut EventDetails) {
    let stored = &mut found.history.headers;
    let mut headers: Map<String, Value> =
        stored.as_deref().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    if headers.remove(UNSET_FIELDS_HEADER).is_some() {
        *stored = (!headers.is_empty()).then(|| Value::Object(headers).to_string());
    }
}

/// Returns everything but the payload. The keys are stable across releases.
pub fn json(found: &EventDetails, view: &View) -> Value {
    let history = &found.history;
    let mut value = json!({
        "event": history.event,
        "why": found.why(view),
        "headers": history.headers.as_deref().map(|text| serde_json::from_str(text).unwrap_or_else(|_| json!(text))),
        "content_type": history.content_type,
        "destination": history.destination,
        "payload_bytes": history.payload.len(),
        "tries": history.tries,
        "actions": history.actions,
        "deliveries": history.deliveries,
        "key": found.key,
        "key_is_complete": found.is_key_complete,
    });
    if let Some(job) = found.job(view) {
        value["job"] = job.as_json();
        for index in 0..history.tries.len() {
            value["tries"][index]["worker"] = json!(history.worker_of_try(index));
        }
    }
    value
}

/// Returns the name and value of each field. The further lines of an error are rows without a name.
pub fn facts(found: &EventDetails, view: &View) -> Vec<[String; 2]> {
    let (history, event) = (&found.history, &found.history.event);
    let mut facts = vec![
        ["id", &event.id.to_string()].map(str::to_owned),
        ["queue", &event.queue].map(str::to_owned),
        ["key", &event.key()].map(str::to_owned),
        ["seq", &event.seq.to_string()].map(str::to_owned),
        ["enqueued", &timestamp(event.created_at)].map(str::to_owned),
    ];
    let is_job = found.job(view).is_some();
    facts.retain(|[name, _]| name != "key" || event.aggregate_type != KEYLESS_JOB_TYPE);
    let mut fact = |name: &str, value: Option<&str>| {
        facts.extend(value.map(|value| [name.to_owned(), value.to_owned()]));
    };
    fact("tenant", event.tenant.as_deref());
    fact("type", event.event_type.as_deref());
    fact("destination", history.destination.as_deref());
    fact(
        if is_job && event.state == EventState::Delivered { "result" } else { "receipt" },
        event.receipt.as_deref(),
    );
    fact("headers", history.headers.as_deref());
    for (name, value) in found.job(view).map(|job| job.facts()).unwrap_or_default() {
        fact(&name.to_lowercase(), Some(&value));
    }
    for (index, one) in history.tries.iter().enumerate() {
        let mut lines = one.error.lines();
        fact("error", Some(&format!("{}  {}", timestamp(one.at), lines.next().unwrap_or_default())));
        fact("", history.worker_of_try(index).map(|worker| format!("on worker {worker}")).as_deref());
        // The bar keeps a job's output from imitating a field.
        lines.for_each(|line| fact("", Some(&format!("| {}", line.replace('\t', "    ")))));
    }
    for one in &history.deliveries {
        fact(
            if is_job { "completed before" } else { "delivered before" },
            Some(&format!("{}  {}", timestamp(one.at), one.receipt.as_deref().unwrap_or_default())),
        );
    }
    for action in &history.actions {
        fact("action", Some(&format!("{action} (see `{}`)", CommandLine::new("actions"))));
    }
    facts
}

/// Returns the headings and rows of the table of all events with the same key.
pub fn key_table(found: &EventDetails, view: &View) -> ([&'static str; 4], Vec<[String; 4]>) {
    let is_job = found.job(view).is_some();
    let row = |other: &StoredEvent| {
        let state = match other.state {
            EventState::Delivered if merged_into(other).is_some() => "merged",
            EventState::Delivered if is_job => "completed",
            EventState::InFlight if is_job => "running",
            _ => state_label(other),
        };
        let id = match other.id == found.history.event.id {
            true => format!("{} this {}", other.id, found.terms(view).noun),
            false => other.id.to_string(),
        };
        [
            other.event_type.clone().unwrap_or_else(|| "-".to_owned()),
            state.to_owned(),
            timestamp(other.at()),
            id,
        ]
    };
    let title = if is_job { "JOBS WITH THIS KEY" } else { "EVENTS WITH THIS KEY" };
    ([title, "STATE", "TIME", "ID"], found.key.iter().map(row).collect())
}
