//! Distinguishes CloudEvents attributes from other message headers.
//!
//! Each sink encodes the attributes according to its own protocol binding, and leaves the application's
//! headers unchanged.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::interface::Message;

/// The prefix of attribute headers in CloudEvents binary mode.
const ATTRIBUTE_PREFIX: &str = "ce-";

/// The header that identifies CloudEvents binary mode. An application header with the same name is never
/// mistaken for this marker, because the relay writes its own headers first and rejects conflicting ones.
const CLOUDEVENT_MARKER: &str = "ce-specversion";
/// The header that identifies the `raw` envelope, the message format that does not use CloudEvents.
const RAW_ENVELOPE_MARKER: &str = "outbox-id";

pub(crate) const CONTENT_TYPE: &str = "content-type";

/// The characters to percent-encode in attribute values: `"`, `%` and everything outside visible ASCII.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');

/// The role of a message header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Header<'a> {
    /// A CloudEvents attribute, named without the `ce-` prefix.
    Attribute(&'a str),
    /// The media type of the body.
    ContentType,
    /// Any other header, with its full name.
    Other(&'a str),
}

impl Message<'_> {
    /// Returns whether the message is a CloudEvent in binary mode.
    ///
    /// Returns `false` for a message in the `raw` envelope format, even if the application has set a
    /// `ce-specversion` header.
    #[must_use]
    pub fn is_cloudevent(&self) -> bool {
        let mut names = self.headers.iter().map(|(name, _)| &**name);
        names.find(|name| [CLOUDEVENT_MARKER, RAW_ENVELOPE_MARKER].contains(name)) == Some(CLOUDEVENT_MARKER)
    }

    /// Returns the role and value of each header, in order.
    ///
    /// Headers that start with `ce-` are attributes only if the message is a CloudEvent in binary mode.
    pub fn parts(&self) -> impl Iterator<Item = (Header<'_>, &str)> {
        let is_cloudevent = self.is_cloudevent();
        self.headers.iter().map(move |(name, value)| {
            let header = match name.strip_prefix(ATTRIBUTE_PREFIX) {
                Some(attribute) if is_cloudevent => Header::Attribute(attribute),
                _ if name == CONTENT_TYPE => Header::ContentType,
                _ => Header::Other(name),
            };
            (header, &**value)
        })
    }
}

/// Percent-encodes an attribute value, as the CloudEvents bindings for HTTP and NATS require.
pub(crate) fn attribute_value(value: &str) -> Cow<'_, str> {
    utf8_percent_encode(value, ENCODED).into()
}

#[cfg(test)]
mod tests {
    use outbox_store::Event;

    use super::*;

    #[test]
    fn only_a_cloudevent_has_attributes() {
        let event = Event::bare(1, "1");
        let parts = |headers: &[(&'static str, &'static str)]| {
            let message = Message::to(&event, "orders", headers);
            message.parts().map(|(header, value)| format!("{header:?}={value}")).collect::<Vec<_>>()
        };
        let given = [("ce-specversion", "1.0"), ("content-type", "a/b"), ("tenant", "ce-x")];
        assert_eq!(
            parts(&given),
            [r#"Attribute("specversion")=1.0"#, "ContentType=a/b", r#"Other("tenant")=ce-x"#]
        );
        let own = [("outbox-id", "1"), ("ce-specversion", "1.0")];
        assert_eq!(parts(&own), [r#"Other("outbox-id")=1"#, r#"Other("ce-specversion")=1.0"#]);
        assert_eq!(parts(&[("content-type", "application/cloudevents+json")]).len(), 1);
    }

    #[test]
    fn an_attribute_is_visible_ascii() {
        assert_eq!(attribute_value("a-b/c"), "a-b/c");
        assert_eq!(attribute_value("ä \"1\" 5%\n"), "%C3%A4%20%221%22%205%25%0A");
    }
}
