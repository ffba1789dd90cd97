//! The details of one event, as JSON and as a list of fields.

use serde_json::{Value, json};

use super::explain::EventDetails;
use crate::command_line::CommandLine;
use crate::format::timestamp;
use crate::status::view::View;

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
    }
    value
}

/// Returns the name and value of each field.
pub fn facts(found: &EventDetails, view: &View) -> Vec<[String; 2]> {
    let (history, event) = (&found.history, &found.history.event);
    let mut facts = vec![
        ["id", &event.id.to_string()].map(str::to_owned),
        ["queue", &event.queue].map(str::to_owned),
        ["key", &event.key()].map(str::to_owned),
        ["seq", &event.seq.to_string()].map(str::to_owned),
        ["enqueued", &timestamp(event.created_at)].map(str::to_owned),
    ];
    let mut fact = |name: &str, value: Option<&str>| {
        facts.extend(value.map(|value| [name.to_owned(), value.to_owned()]));
    };
    fact("type", event.event_type.as_deref());
    fact("destination", history.destination.as_deref());
    fact("receipt", event.receipt.as_deref());
    fact("headers", history.headers.as_deref());
    for (name, value) in found.job(view).map(|job| job.facts()).unwrap_or_default() {
        fact(&name.to_lowercase(), Some(&value));
    }
    for one in &history.tries {
        fact("error", Some(&format!("{}  {}", timestamp(one.at), one.error)));
    }
    for one in &history.deliveries {
        fact(
            "delivered before",
            Some(&format!("{}  {}", timestamp(one.at), one.receipt.as_deref().unwrap_or_default())),
        );
    }
    for action in &history.actions {
        fact("action", Some(&format!("{action} (see `{}`)", CommandLine::new("actions"))));
    }
    facts
}
