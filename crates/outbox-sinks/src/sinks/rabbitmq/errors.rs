//! Classifies and formats RabbitMQ channel and connection errors.

use lapin::protocol::AMQPErrorKind;

use super::address::Address;
use crate::interface::{ErrorKind, SendResult};

const CONTENT_TOO_LARGE: u16 = 311;
const ACCESS_REFUSED: u16 = 403;
const NOT_FOUND: u16 = 404;
const PRECONDITION_FAILED: u16 = 406;

/// Converts a channel or connection error to a [`SendResult`].
///
/// When a shared channel fails, each of its messages is resent on a separate channel. A channel error that
/// reaches this function therefore concerns a single message.
pub(super) fn send_result(address: &Address, error: &lapin::Error) -> SendResult {
    match error_kind(error) {
        ErrorKind::Sink => SendResult::refused(ErrorKind::Sink, describe(error)),
        kind => SendResult::refused(kind, format!("{address}: {}", describe(error))),
    }
}

/// Returns whether the error means that the exchange or queue does not exist.
pub(super) fn is_missing(error: &lapin::Error) -> bool {
    closed_by(error) == Some(NOT_FOUND)
}

/// Returns whether the user lacks a permission on the exchange or queue.
pub(super) fn is_denied(error: &lapin::Error) -> bool {
    closed_by(error) == Some(ACCESS_REFUSED)
}

/// Returns whether an error from opening a connection means that the server rejected the credentials.
pub(super) fn is_authentication_failure(error: &lapin::Error) -> bool {
    matches!(error.kind(), lapin::ErrorKind::ProtocolError(error) if error.get_id() == ACCESS_REFUSED)
}

fn error_kind(error: &lapin::Error) -> ErrorKind {
    match closed_by(error) {
        Some(NOT_FOUND | ACCESS_REFUSED) => ErrorKind::Place,
        // The message exceeds `max_message_size`, or a header that RabbitMQ interprets is invalid.
        Some(PRECONDITION_FAILED | CONTENT_TOO_LARGE) => ErrorKind::Message,
        Some(_) => ErrorKind::Unclear,
        None => ErrorKind::Sink,
    }
}

/// Returns the reply code if the server closed only the channel, and `None` for any other error.
fn closed_by(error: &lapin::Error) -> Option<u16> {
    match error.kind() {
        lapin::ErrorKind::ProtocolError(error) if matches!(error.kind(), AMQPErrorKind::Soft(_)) => {
            Some(error.get_id())
        }
        _ => None,
    }
}

/// Formats the error on one line, including the server's reply text if there is one.
pub(super) fn describe(error: &lapin::Error) -> String {
    match error.kind() {
        lapin::ErrorKind::ProtocolError(error) => {
            let (code, text) = (error.get_id(), error.get_message().as_str());
            format!("RabbitMQ returned {code} {text}")
        }
        lapin::ErrorKind::IOError(error) => format!("the connection to RabbitMQ was lost: {error}"),
        lapin::ErrorKind::InvalidChannelState(..) | lapin::ErrorKind::InvalidConnectionState(_) => {
            "the connection to RabbitMQ was lost".to_owned()
        }
        _ => format!("the connection to RabbitMQ was lost: {error}"),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use lapin::protocol::AMQPError;

    use super::*;

    pub(crate) fn closed(code: u16, text: &str) -> lapin::Error {
        lapin::ErrorKind::ProtocolError(AMQPError::from_id(code, text.into()).unwrap()).into()
    }

    #[test]
    fn reply_codes_map_to_error_kinds() {
        let address = Address::parse("created", "orders").unwrap();
        for (code, expected) in [
            (404, ErrorKind::Place),
            (403, ErrorKind::Place),
            (406, ErrorKind::Message),
            (311, ErrorKind::Message),
            (405, ErrorKind::Unclear),
            (320, ErrorKind::Sink),
            (501, ErrorKind::Sink),
            (530, ErrorKind::Sink),
            (541, ErrorKind::Sink),
        ] {
            let error = closed(code, "SOMETHING - happened");
            let SendResult::Refused(refusal) = send_result(&address, &error) else { panic!("{code}") };
            assert_eq!(refusal.about, expected, "{code}");
            let suffix = format!("RabbitMQ returned {code} SOMETHING - happened");
            assert!(refusal.error.ends_with(&suffix), "{}", refusal.error);
            assert_eq!(refusal.error.starts_with("/exchanges/orders/"), expected != ErrorKind::Sink);
        }
        let lost = lapin::Error::from(std::io::Error::from(std::io::ErrorKind::ConnectionReset));
        assert_eq!(error_kind(&lost), ErrorKind::Sink);
    }
}
