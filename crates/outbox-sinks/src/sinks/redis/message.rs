//! Validates messages and encodes them as `XADD` commands.

use ::redis::Cmd;

use crate::interface::Message;

/// The entry field that holds the message body. It is omitted for tombstones.
const PAYLOAD: &str = "payload";

/// The approximate size of an `XADD` command, excluding field names and values.
const ENTRY_OVERHEAD_BYTES: usize = 160;

/// The `MAXLEN` trimming applied with each `XADD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Trim {
    pub(super) length: u64,
    pub(super) exact: bool,
}

/// Returns the reason why `message` cannot be stored as a stream entry, or `None` if it is valid.
///
/// Values longer than `max_value_bytes` must be rejected before sending. Otherwise the server closes the
/// connection and does not report which message was too large.
pub(super) fn unsendable(message: &Message<'_>, max_value_bytes: u64) -> Option<String> {
    if message.destination.is_none() {
        return Some("the event has no destination; set `destination` to a stream name".to_owned());
    }
    let too_long = |length: usize| length as u64 > max_value_bytes;
    for (name, value) in &message.headers {
        if name == PAYLOAD {
            return Some(format!(
                "header `{PAYLOAD}` conflicts with the field that holds the payload; rename the header"
            ));
        }
        if too_long(name.len().max(value.len())) {
            return Some(format!(
                "header `{name:.100}` is longer than the server's `proto-max-bulk-len` of {max_value_bytes} bytes"
            ));
        }
    }
    let length = message.body.as_ref().map_or(0, bytes::Bytes::len);
    too_long(length).then(|| {
        format!(
            "too large: the payload is {length} bytes, but the server's `proto-max-bulk-len` is \
             {max_value_bytes}"
        )
    })
}

/// Estimates the encoded size of the entry in bytes.
pub(super) fn size(message: &Message<'_>) -> usize {
    let headers: usize = message.headers.iter().map(|(name, value)| name.len() + value.len() + 16).sum();
    ENTRY_OVERHEAD_BYTES + headers + message.body.as_ref().map_or(0, bytes::Bytes::len)
}

/// Builds `XADD stream [NOMKSTREAM] [MAXLEN [~] n] * field value …`.
pub(super) fn xadd(message: &Message<'_>, create: bool, trim: Option<Trim>) -> Cmd {
    let arguments = 8 + 2 * message.headers.len();
    let mut command = Cmd::with_capacity(arguments, size(message));
    command.arg("XADD").arg(message.destination.as_deref().unwrap_or_default());
    if !create {
        command.arg("NOMKSTREAM");
    }
    if let Some(trim) = trim {
        command.arg("MAXLEN");
        if !trim.exact {
            command.arg("~");
        }
        command.arg(trim.length);
    }
    command.arg("*");
    for (name, value) in &message.headers {
        command.arg(name.as_bytes()).arg(value.as_bytes());
    }
    if let Some(body) = &message.body {
        command.arg(PAYLOAD).arg(&body[..]);
    }
    command
}
