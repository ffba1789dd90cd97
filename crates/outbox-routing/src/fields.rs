//! The fields of an event that filters and destination templates can use, and the errors that both report.

use outbox_runtime::hints::closest;
use outbox_store::Event;
use serde::Serialize;

pub const NAMES: &[&str] =
    &["aggregate_id", "aggregate_type", "content_type", "event_type", "id", "queue", "seq"];

/// The values of [`NAMES`] for one event.
#[derive(Clone, Copy, Serialize)]
pub struct Fields<'a> {
    pub id: &'a str,
    pub seq: i64,
    pub queue: &'a str,
    pub aggregate_type: &'a str,
    pub aggregate_id: &'a str,
    pub event_type: &'a str,
    pub content_type: &'a str,
}

impl<'a> Fields<'a> {
    pub const SAMPLE: Self = Self {
        id: "00000000-0000-0000-0000-000000000000",
        seq: 1,
        queue: "default",
        aggregate_type: "Order",
        aggregate_id: "101",
        event_type: "OrderCreated",
        content_type: "application/json",
    };

    #[must_use]
    pub fn of(queue: &'a str, id: &'a str, event: &'a Event) -> Self {
        Self {
            id,
            seq: event.seq,
            queue,
            aggregate_type: &event.aggregate_type,
            aggregate_id: &event.aggregate_id,
            event_type: event.event_type.as_deref().unwrap_or_default(),
            content_type: event
                .content_type
                .as_deref()
                .or(event.payload.default_content_type())
                .unwrap_or_default(),
        }
    }
}

#[must_use]
pub fn unknown_field(source: &str, name: &str, fields: &[&str]) -> String {
    let near = closest(name, fields);
    let suggestion = near.map(|field| format!("; did you mean `{field}`?")).unwrap_or_default();
    format!(
        "\"{source}\" names the unknown field `{name}`; available fields: {}{suggestion}",
        fields.join(", ")
    )
}

#[must_use]
pub fn first_line(error: &minijinja::Error) -> String {
    error.to_string().lines().next().unwrap_or_default().to_owned()
}
