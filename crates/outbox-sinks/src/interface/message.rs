//! The message that the relay passes to a sink.

use std::borrow::Cow;

use bytes::Bytes;
use outbox_store::Event;
use time::OffsetDateTime;

/// An event that has been routed and encoded for a sink.
#[derive(Clone, Debug)]
#[expect(clippy::exhaustive_structs, reason = "applications write or match it in full")]
pub struct Message<'a> {
    /// The outbox row that this message was built from.
    pub event: &'a Event,
    /// The queue that the event was claimed from.
    pub queue: &'a str,
    /// The topic, routing key, stream or subject. `None` if neither the event nor its queue sets one.
    pub destination: Option<Cow<'a, str>>,
    /// The relay's metadata headers and the application's headers, in sending order.
    pub headers: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    /// The body; `None` for a tombstone.
    pub body: Option<Bytes>,
    /// When the event was claimed. This comes from the database clock, because the relay's clock may be
    /// wrong.
    pub claimed_at: OffsetDateTime,
}

impl Message<'_> {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(own, _)| own == name).map(|(_, value)| &**value)
    }

    /// Returns the event's id, after the store's name if it has one. Different databases can have events with the same id.
    pub(crate) fn qualified_id(&self) -> String {
        match self.header(outbox_store::STORE_HEADER) {
            Some(store) => format!("{store}:{}", self.event.id),
            None => self.event.id.to_string(),
        }
    }

    /// Returns the id by which a broker drops duplicates. Each replay gets its own, or it would be dropped like a retry.
    pub(crate) fn deduplication_id(&self) -> String {
        match self.header(outbox_store::REPLAY_HEADER) {
            Some(replay) => format!("{}:{replay}", self.qualified_id()),
            None => self.qualified_id(),
        }
    }
}

#[cfg(test)]
impl<'a> Message<'a> {
    /// Creates a message without a destination, headers or a body.
    pub(crate) fn bare(event: &'a Event) -> Self {
        let claimed_at = event.created_at;
        Self { event, queue: "default", destination: None, headers: Vec::new(), body: None, claimed_at }
    }

    pub(crate) fn to(event: &'a Event, destination: &'a str, headers: &[(&'a str, &'a str)]) -> Self {
        let headers = headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        Self { destination: Some(destination.into()), headers, ..Self::bare(event) }
    }
}
