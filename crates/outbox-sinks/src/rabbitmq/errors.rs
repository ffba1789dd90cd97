//! Classifies and formats RabbitMQ channel and connection errors.

use lapin::ErrorKind;
use lapin::protocol::AMQPErrorKind;

use super::address::Address;
use crate::{Answer, Cause};

const CONTENT_TOO_LARGE: u16 = 311;
const ACCESS_REFUSED: u16 = 403;
const NOT_FOUND: u16 = 404;
const PRECONDITION_FAILED: u16 = 406;

/// Converts a channel or connection error to an [`Answer`].
///
/// When a shared channel fails, each of its messages is resent on a separate channel. A channel error that
/// reaches this function therefore concerns a single message.
pub(super) fn answer(address: &Address, error: &lapin::Error) -> Answer {
    match cause(error) {
        Cause::Sink => Answer::refused(Cause::Sink, describe(error)),
        cause => Answer::refused(cause, format!("{address}: {}", describe(error))),
    }
}

/// Returns whether the error means that the exchange or queue does not exist.
pub(super) fn is_missing(error: &lapin::Error) -> bool {
    closed_by(error) == Some(NOT_FOUND)
}

fn cause(error: &lapin::Error) -> Cause {
    match closed_by(error) {
        Some(NOT_FOUND | ACCESS_REFUSED) => Cause::Destination,
        // The message exceeds `max_message_size`, or a header that RabbitMQ interprets is invalid.
        Some(PRECONDITION_FAILED | CONTENT_TOO_LARGE) => Cause::Message,
        Some(_) => Cause::Unclear,
        None => Cause::Sink,
    }
}

/// Returns the reply code if the server closed only the channel, and `None` for any other error.
fn closed_by(error: &lapin::Error) -> Option<u16> {
    match error.kind() {
        ErrorKind::ProtocolError(error) if matches!(error.kind(), AMQPErrorKind::Soft(_)) => {
            Some(error.get_id())
        }
        _ => None,
    }
}

/// Formats the error on one line, including the server's reply text if there is one.
pub(super) fn describe(error: &lapin::Error) -> String {
    match error.kind() {
        ErrorKind::ProtocolError(error) => {
            let (code, text) = (error.get_id(), error.get_message().as_str());
            format!("RabbitMQ returned {code} {text}")
        }
        ErrorKind::IOError(error) => format!("the connection to RabbitMQ was lost: {error}"),
        ErrorKind::InvalidChannelState(..) | ErrorKind::InvalidConnectionState(_) => {
            "the connection to RabbitMQ was lost".to_owned()
        }
        _ => format!("the connection to RabbitMQ was lost: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use lapin::protocol::AMQPError;

    use super::*;

    fn closed(code: u16, text: &str) -> lapin::Error {
        ErrorKind::ProtocolError(AMQPError::from_id(code, text.into()).unwrap()).into()
    }

    #[test]
    fn reply_codes_map_to_causes() {
        let address = Address::parse("created", "orders").unwrap();
        for (code, expected) in [
            (404, Cause::Destination),
            (403, Cause::Destination),
            (406, Cause::Message),
            (311, Cause::Message),
            (405, Cause::Unclear),
            (320, Cause::Sink),
            (501, Cause::Sink),
            (530, Cause::Sink),
            (541, Cause::Sink),
        ] {
            let error = closed(code, "SOMETHING - happened");
            let Answer::Refused(refusal) = answer(&address, &error) else { panic!("{code}") };
            assert_eq!(refusal.cause, expected, "{code}");
            let suffix = format!("RabbitMQ returned {code} SOMETHING - happened");
            assert!(refusal.error.ends_with(&suffix), "{}", refusal.error);
            assert_eq!(refusal.error.starts_with("/exchanges/orders/"), expected != Cause::Sink);
        }
        let lost = lapin::Error::from(std::io::Error::from(std::io::ErrorKind::ConnectionReset));
        assert_eq!(cause(&lost), Cause::Sink);
    }
}
