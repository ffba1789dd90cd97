//! Converts a message to AMQP 0.9.1 properties and a body.

use std::borrow::Cow;

use bytes::Bytes;
use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable, LongString, ShortString};
use outbox_store::STORE_HEADER;

use super::address::{Address, MAX_NAME_BYTES};
use super::properties::PropertyHeaders;
use crate::interface::{Header, Message};
use crate::shared::error::Unsendable;

/// The header that distinguishes a tombstone from an empty payload. Applications cannot set it, because the
/// `outbox-` prefix is reserved.
const TOMBSTONE: &str = "outbox-tombstone";

/// The prefix for CloudEvents attributes in the AMQP binding.
const CLOUDEVENTS_PREFIX: &str = "cloudEvents_";

/// The bytes that a frame adds to its payload.
const FRAME_OVERHEAD: usize = 8;

/// Space allowed for the fixed-size fields of a content header, such as the class, body size, flags and
/// message ID.
const FIXED_PROPERTIES_BYTES: usize = 96;

/// Headers that RabbitMQ interprets as additional routing keys.
const ROUTING_HEADERS: [&str; 2] = ["CC", "BCC"];

/// The delivery mode that lets a message in a durable queue survive a broker restart.
const PERSISTENT: u8 = 2;

/// One message, ready to be published.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) address: Address,
    /// The event ID, which identifies the message if the server returns it as unroutable.
    pub(super) message_id: ShortString,
    pub(super) properties: BasicProperties,
    pub(super) body: Bytes,
    /// Whether the message has a `CC` or `BCC` header. RabbitMQ rejects such a message by closing the
    /// channel, because these headers must be arrays and the sink sends strings.
    pub(super) expects_rejection: bool,
}

impl Outgoing {
    /// Builds the AMQP message. `frame_max` is the connection's maximum frame size.
    ///
    /// # Errors
    /// Returns an error if the destination is invalid or the message exceeds an AMQP limit. Sending such a
    /// message would close the whole connection.
    pub(super) fn new(
        message: &Message<'_>,
        exchange: &str,
        property_headers: &PropertyHeaders,
        frame_max: usize,
    ) -> Result<Self, Unsendable> {
        let destination = message.destination.as_deref().unwrap_or_default();
        let address = Address::parse(destination, exchange)?;
        let message_id = short("message id", &message.qualified_id())?;
        let seconds = u64::try_from(message.event.created_at.unix_timestamp()).unwrap_or_default();
        let (properties, mut size) = property_headers.read(message)?;
        let mut properties = properties
            .with_delivery_mode(PERSISTENT)
            .with_message_id(message_id.clone())
            .with_timestamp(seconds);
        size += FRAME_OVERHEAD + FIXED_PROPERTIES_BYTES + message.header(STORE_HEADER).map_or(0, str::len);
        if let Some(kind) =
            message.event.event_type.as_deref().and_then(|kind| ShortString::try_new(kind).ok())
        {
            size += kind.as_str().len();
            properties = properties.with_type(kind);
        }
        let mut headers = FieldTable::default();
        for (header, value) in message.parts() {
            let name = match header {
                Header::ContentType => {
                    size += value.len();
                    properties = properties.with_content_type(short("content type", value)?);
                    continue;
                }
                Header::Attribute(name) => Cow::Owned(format!("{CLOUDEVENTS_PREFIX}{name}")),
                Header::Other(name) => name.into(),
            };
            size += name.len() + value.len() + 6;
            headers.insert(short("header name", &name)?, text(value));
        }
        if message.body.is_none() {
            size += TOMBSTONE.len() + "true".len() + 6;
            headers.insert(TOMBSTONE.into(), text("true"));
        }
        if size > frame_max {
            return Err(format!(
                "the headers are about {size} bytes, but RabbitMQ's `frame_max` is {frame_max}; make the headers \
                 smaller"
            )
            .into());
        }
        let body = message.body.clone().unwrap_or_default();
        let expects_rejection = ROUTING_HEADERS.iter().any(|name| headers.contains_key(name));
        Ok(Self {
            address,
            message_id,
            properties: properties.with_headers(headers),
            body,
            expects_rejection,
        })
    }
}

fn text(value: &str) -> AMQPValue {
    AMQPValue::LongString(LongString::from(value))
}

fn short(what: &str, value: &str) -> Result<ShortString, Unsendable> {
    Ok(ShortString::try_new(value).map_err(|_| {
        format!("a {what} has {} bytes, but AMQP allows at most {MAX_NAME_BYTES}; shorten it", value.len())
    })?)
}

#[cfg(test)]
mod tests {
    use outbox_store::Event;

    use super::*;

    #[test]
    fn the_message_id_starts_with_the_name_of_the_store() {
        let event = Event::bare(1, "1");
        let message = Message::to(&event, "orders", &[(STORE_HEADER, "eu-1")]);
        let id = Outgoing::new(&message, "events", &PropertyHeaders::default(), 4096)
            .unwrap()
            .properties
            .message_id()
            .clone();
        assert_eq!(id.unwrap().as_str(), format!("eu-1:{}", event.id));
    }
}
