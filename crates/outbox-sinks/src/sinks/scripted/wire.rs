//! The wire format between the scripted sink and its controller.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::interface::{ErrorKind, Message, SendResult};

/// One message as a relay sent it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The request number. The controller's reply carries the same number.
    pub number: u64,
    /// The relay that sent the message.
    pub relay: String,
    /// The queue that the event was claimed from.
    pub queue: String,
    /// The event's id.
    pub id: Uuid,
    /// The event's sequence number.
    pub seq: i64,
    /// First half of the ordering key.
    pub aggregate_type: String,
    /// Second half of the ordering key.
    pub aggregate_id: String,
    /// The event's type.
    pub event_type: Option<String>,
    /// The number of failed attempts before this one.
    pub retry_count: u32,
    /// The number of times a lease expired while this event was in flight.
    pub lost_count: u32,
    /// The message's destination.
    pub destination: Option<String>,
    /// The message's headers.
    pub headers: Vec<(String, String)>,
    /// The body in base64; `None` for a tombstone.
    pub body_base64: Option<String>,
}

impl Delivery {
    /// Returns the event's ordering key.
    #[must_use]
    pub fn key(&self) -> (&str, &str) {
        (&self.aggregate_type, &self.aggregate_id)
    }

    /// Returns the decoded body, or `None` for a tombstone.
    ///
    /// # Panics
    /// Panics if `body_base64` is not valid base64.
    #[must_use]
    pub fn body(&self) -> Option<Vec<u8>> {
        self.body_base64.as_ref().map(|text| STANDARD.decode(text).expect("the sink writes base64"))
    }
}

/// The result that a script chooses for a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Delivered and acknowledged.
    Ack,
    /// Delivered, and acknowledged after this delay.
    AckAfter(Duration),
    /// Delivered, but the reply is held until the test calls [`super::Controller::answer_held`].
    Hold,
    /// Delivered, but the acknowledgement is lost.
    Lose,
    /// Not delivered, and no reply is sent.
    Ignore,
    /// Rejected for an unknown cause.
    Nack(String),
    /// Rejected because the sink is unavailable.
    Refuse(String),
    /// Rejected because the message can never be delivered.
    Reject(String),
    /// Rejected because the destination does not exist.
    Miss(String),
    /// Delivered, but the connection is closed without a reply.
    Cut,
}

impl Reply {
    /// Returns whether the message counts as delivered.
    #[must_use]
    pub fn delivers(&self) -> bool {
        matches!(self, Self::Ack | Self::AckAfter(_) | Self::Hold | Self::Lose | Self::Cut)
    }

    /// Returns the result that the sink reports, or `None` if this variant sends no reply.
    pub(super) fn result(&self) -> Option<SendResult> {
        let refused = |kind, error: &String| Some(SendResult::refused(kind, error));
        match self {
            Self::Ack | Self::AckAfter(_) => {
                Some(SendResult::Accepted { receipt: Some("scripted".to_owned()) })
            }
            Self::Nack(error) => refused(ErrorKind::Unclear, error),
            Self::Refuse(error) => refused(ErrorKind::Sink, error),
            Self::Reject(error) => refused(ErrorKind::Message, error),
            Self::Miss(error) => refused(ErrorKind::Place, error),
            Self::Hold | Self::Lose | Self::Ignore | Self::Cut => None,
        }
    }
}

/// The controller's reply to the [`Delivery`] with the same number.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WireReply {
    pub(super) number: u64,
    pub(super) reply: Reply,
}

pub(super) fn delivery(relay: &str, message: &Message<'_>) -> Delivery {
    let event = message.event;
    Delivery {
        number: 0,
        relay: relay.to_owned(),
        queue: message.queue.to_owned(),
        id: event.id,
        seq: event.seq,
        aggregate_type: event.aggregate_type.clone(),
        aggregate_id: event.aggregate_id.clone(),
        event_type: event.event_type.clone(),
        retry_count: event.retry_count,
        lost_count: event.lost_count,
        destination: message.destination.as_deref().map(str::to_owned),
        headers: message.headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
        body_base64: message.body.as_ref().map(|body| STANDARD.encode(body)),
    }
}
