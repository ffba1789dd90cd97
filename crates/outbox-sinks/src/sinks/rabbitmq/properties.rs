//! Sets AMQP properties from the headers that the option `property_headers` names.

use std::collections::BTreeMap;

use lapin::BasicProperties;
use lapin::types::ShortString;
use serde::Deserialize;

use super::address::MAX_NAME_BYTES;
use crate::interface::Message;
use crate::shared::error::{OptionError, Unsendable};

/// Ten years. RabbitMQ closes the channel if a message has a longer expiration.
const MAX_EXPIRATION_MILLIS: u64 = 315_360_000_000;

/// RabbitMQ closes the channel if a message has this `reply_to` and the channel does not consume the replies.
const DIRECT_REPLY_TO: &str = "amq.rabbitmq.reply-to";

/// The name of the header that supplies each property.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub(crate) struct PropertyHeaders(BTreeMap<Property, String>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
enum Property {
    CorrelationId,
    ReplyTo,
    Priority,
    Expiration,
    ContentEncoding,
}

impl PropertyHeaders {
    pub(super) fn validate(&self) -> Result<(), OptionError> {
        let Some((property, _)) = self.0.iter().find(|(_, header)| header.is_empty()) else { return Ok(()) };
        Err(format!("`property_headers.{}` is empty; set it to a header's name", property.name()).into())
    }

    /// Returns the properties that the message's headers set, and an upper bound for their size in bytes.
    pub(super) fn read(&self, message: &Message<'_>) -> Result<(BasicProperties, usize), Unsendable> {
        let (mut properties, mut size) = (BasicProperties::default(), 0);
        for (property, header) in &self.0 {
            let Some((_, value)) = message.headers.iter().rfind(|(name, _)| name == header) else { continue };
            size += 1 + value.len();
            properties = property.set(properties, value).map_err(|problem| {
                format!("header `{header}` cannot set the AMQP property `{}`: {problem}", property.name())
            })?;
        }
        Ok((properties, size))
    }
}

// The derived error would describe the unknown key as a value, without naming its table.
impl TryFrom<String> for Property {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let all =
            [Self::CorrelationId, Self::ReplyTo, Self::Priority, Self::Expiration, Self::ContentEncoding];
        all.into_iter().find(|property| property.name() == name).ok_or_else(|| {
            format!("`property_headers` cannot set `{name}`; use one of {}", all.map(Self::name).join(", "))
        })
    }
}

impl Property {
    fn name(self) -> &'static str {
        match self {
            Self::CorrelationId => "correlation_id",
            Self::ReplyTo => "reply_to",
            Self::Priority => "priority",
            Self::Expiration => "expiration",
            Self::ContentEncoding => "content_encoding",
        }
    }

    /// The errors omit the value, because they are logged.
    fn set(self, properties: BasicProperties, value: &str) -> Result<BasicProperties, String> {
        let text = ShortString::try_new(value).map_err(|_| {
            format!("it has {} bytes, but AMQP allows at most {MAX_NAME_BYTES}; shorten it", value.len())
        })?;
        Ok(match self {
            Self::CorrelationId => properties.with_correlation_id(text),
            Self::ReplyTo if value == DIRECT_REPLY_TO => {
                return Err("direct reply-to would send the reply to the relay; use a queue's name".into());
            }
            Self::ReplyTo => properties.with_reply_to(text),
            Self::Priority => {
                properties.with_priority(value.parse().map_err(|_| "use a whole number from 0 to 255")?)
            }
            Self::Expiration if value.parse().is_ok_and(|millis: u64| millis <= MAX_EXPIRATION_MILLIS) => {
                properties.with_expiration(text)
            }
            Self::Expiration => {
                return Err(format!("use a whole number of milliseconds from 0 to {MAX_EXPIRATION_MILLIS}"));
            }
            Self::ContentEncoding => properties.with_content_encoding(text),
        })
    }
}
