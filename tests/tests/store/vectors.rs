//! Checks `outbox-schema` against the test vectors that it shares with the Python and TypeScript clients.

use std::time::Duration;

use outbox_schema::NewEvent;
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
pub(crate) struct Vectors {
    pub(crate) idempotent_ids: Vec<IdCase>,
    limits: Vec<LimitCase>,
}

#[derive(Deserialize)]
pub(crate) struct IdCase {
    pub(crate) queue: String,
    pub(crate) key: String,
    pub(crate) offset: i64,
    pub(crate) id: String,
}

#[derive(Debug, Deserialize)]
struct LimitCase {
    field: String,
    value: Value,
    repeat: Option<usize>,
    error: Option<String>,
}

impl LimitCase {
    fn event(&self) -> NewEvent {
        let text = || self.value.as_str().unwrap().repeat(self.repeat.unwrap_or(1));
        let number = || self.value.as_i64().unwrap();
        let event = NewEvent::new("Order", "101");
        match self.field.as_str() {
            "aggregate_type" => event.aggregate(text(), "101"),
            "aggregate_id" => event.aggregate("Order", text()),
            "event_type" => event.event_type(text()),
            "queue" => event.queue(text()),
            "destination" => event.destination(text()),
            "content_type" => event.content_type(text()),
            "idempotency_key" => event.idempotency_key(text()),
            "header_name" => event.header(text(), "value"),
            "header_value" => event.header("name", text()),
            "header_count" => event.headers((0..number()).map(|index| (format!("h{index}"), ""))),
            "payload_bytes" => event.bytes(text()),
            "payload_string" => event.json(&text()).unwrap(),
            "delay_seconds" => event.delay(Duration::from_secs(number().try_into().unwrap())),
            "max_retries" => event.max_retries(number().try_into().unwrap()),
            "priority" => event.priority(number().try_into().unwrap()),
            field => panic!("unknown field {field}"),
        }
    }
}

pub(crate) fn vectors() -> Vectors {
    serde_json::from_str(include_str!("../../vectors/enqueue.json")).unwrap()
}

#[test]
fn limits_match_the_shared_vectors() {
    for case in vectors().limits {
        let message = case.event().validate().err().map(|error| error.to_string());
        let field = message.as_deref().and_then(|message| message.split(':').next());
        assert_eq!(field, case.error.as_deref(), "{case:?}: {message:?}");
    }
}
