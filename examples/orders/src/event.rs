//! Event types shared by the service and the consumer.

use anyhow::{Context, Result};
use processed_events::EventMeta;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The type of the event whose payload is [`OrderPlaced`].
pub(crate) const ORDER_PLACED: &str = "OrderPlaced";

/// The payload of an `OrderPlaced` event. The account id is sent as the event's aggregate id.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct OrderPlaced {
    pub(crate) order_id: Uuid,
    pub(crate) amount_cents: i64,
}

/// A received event, independent of the broker.
#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) meta: EventMeta,
    pub(crate) payload: Vec<u8>,
}

impl Event {
    /// Parses the payload as an order. Returns `None` for other event types.
    pub(crate) fn order_placed(&self) -> Result<Option<OrderPlaced>> {
        if self.meta.event_type.as_deref() != Some(ORDER_PLACED) {
            return Ok(None);
        }
        let parsed = serde_json::from_slice(&self.payload);
        parsed.map(Some).with_context(|| format!("cannot parse event {} as {ORDER_PLACED}", self.meta.id))
    }
}
