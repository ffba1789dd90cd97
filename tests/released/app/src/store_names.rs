//! Reads the name of an event's database, using only the API released at 5e9f2d13.

use processed_events::EventMeta;

use crate::{tell, Result};

const ID: &str = "01980000-0000-7000-8000-000000000001";

pub fn run() -> Result {
    let headers = [
        ("outbox-id", ID),
        ("outbox-seq", "42"),
        ("outbox-queue", "default"),
        ("outbox-aggregate-type", "Order"),
        ("outbox-aggregate-id", "101"),
        ("outbox-created-at", "2026-01-02T03:04:05.678Z"),
    ];
    let unnamed = EventMeta::from_kafka(headers)?;
    eq!(unnamed.store.clone(), None::<String>);
    eq!(unnamed.qualified_id(), ID);
    eq!(unnamed.qualified_aggregate_type(), "Order");

    let named = EventMeta::from_kafka(headers.into_iter().chain([("outbox-store", "eu")]))?;
    eq!(named.store.as_deref(), Some("eu"));
    eq!(named.qualified_id(), format!("eu:{ID}"));
    eq!(named.qualified_aggregate_type(), "eu:Order");
    Ok(())
}
