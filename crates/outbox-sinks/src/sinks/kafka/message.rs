//! Builds the timestamp and headers of a Kafka record.

use rdkafka::message::{Header, OwnedHeaders};
use time::OffsetDateTime;

use crate::interface::headers::CONTENT_TYPE;
use crate::interface::{Header as Role, Message};

/// Converts `time` to milliseconds since the Unix epoch.
pub(super) fn millis(time: OffsetDateTime) -> i64 {
    i64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or_default()
}

/// Builds the record headers. CloudEvents attributes get the `ce_` prefix, and other headers are unchanged.
pub(super) fn headers(message: &Message<'_>) -> OwnedHeaders {
    let empty = OwnedHeaders::new_with_capacity(message.headers.len());
    message.parts().fold(empty, |headers, (header, value)| {
        let value = Some(value.as_bytes());
        match header {
            Role::Attribute(name) => headers.insert(Header { key: &format!("ce_{name}"), value }),
            Role::ContentType => headers.insert(Header { key: CONTENT_TYPE, value }),
            Role::Other(name) => headers.insert(Header { key: name, value }),
        }
    })
}
