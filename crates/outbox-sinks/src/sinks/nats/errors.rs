//! Parses JetStream publish responses and classifies their errors.

use async_nats::jetstream::{Error, ErrorCode};
use serde::Deserialize;

use crate::interface::{ErrorKind, SendResult};

/// A publish response, with either a stream position or an error. This struct is parsed in one pass, unlike
/// the untagged enum that `async_nats` provides.
#[derive(Debug, Deserialize)]
struct Reply {
    stream: Option<String>,
    seq: Option<u64>,
    #[serde(default)]
    duplicate: bool,
    error: Option<Error>,
}

/// Converts a publish response to a [`SendResult`], and returns whether the message was a duplicate. A duplicate is
/// acknowledged with the position of the original message.
pub(super) fn send_result(subject: &str, payload: &[u8]) -> (SendResult, bool) {
    let reply = serde_json::from_slice(payload);
    let is_duplicate = matches!(reply, Ok(Reply { duplicate: true, seq: Some(1..), .. }));
    let result = match reply {
        Ok(Reply { error: Some(error), .. }) if error.error_code() == DUPLICATE_IN_PROCESS => {
            unstored_id(subject)
        }
        Ok(Reply { error: Some(error), .. }) => {
            let kind = error_kind(error.code(), error.error_code(), &error.to_string());
            SendResult::refused(kind, format!("subject `{subject}`: {error}"))
        }
        Ok(Reply { stream: Some(_), seq: Some(0), .. }) => unstored_id(subject),
        Ok(Reply { stream: Some(stream), seq: Some(seq), .. }) => {
            SendResult::Accepted { receipt: Some(format!("{stream}@{seq}")) }
        }
        _ => SendResult::refused(
            ErrorKind::Unclear,
            format!("subject `{subject}`: the response is not a JetStream acknowledgement"),
        ),
    };
    (result, is_duplicate)
}

/// A replicated stream remembers an id before it stores the message, and some versions keep the id if they then reject
/// the message. A new id would get past that, but could store a duplicate of a message that is still being replicated.
fn unstored_id(subject: &str) -> SendResult {
    let error = format!(
        "subject `{subject}`: the stream has the event's id without a stored message; delivery resumes when it \
         has stored the message, or when its `duplicate_window` ends"
    );
    SendResult::refused(ErrorKind::Place, error)
}

/// Errors caused by one message.
const MESSAGE_ERRORS: &[ErrorCode] =
    &[ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM, ErrorCode::STREAM_HEADER_EXCEEDS_MAXIMUM];

/// Errors that affect one stream.
const DESTINATION_ERRORS: &[ErrorCode] =
    &[ErrorCode::STREAM_NOT_FOUND, ErrorCode::STREAM_OFFLINE, ErrorCode::STREAM_SEALED];

/// Errors that are treated as an outage of the whole sink, such as exhausted storage or a missing cluster
/// leader.
const SINK_ERRORS: &[ErrorCode] = &[
    ErrorCode::ACCOUNT_RESOURCES_EXCEEDED,
    ErrorCode::CLUSTER_NOT_LEADER,
    ErrorCode::INSUFFICIENT_RESOURCES,
    ErrorCode::JETSTREAM_NOT_ENABLED,
    ErrorCode::JETSTREAM_NOT_ENABLED_FOR_ACCOUNT,
    ErrorCode::MEMORY_RESOURCES_EXCEEDED,
    ErrorCode::NO_ACCOUNT,
    ErrorCode::STORAGE_RESOURCES_EXCEEDED,
];

/// Since version 2.11, the server responds with this error instead of the sequence number 0.
const DUPLICATE_IN_PROCESS: ErrorCode = ErrorCode(10158);

fn error_kind(status: usize, code: ErrorCode, text: &str) -> ErrorKind {
    match code {
        code if MESSAGE_ERRORS.contains(&code) => ErrorKind::Message,
        code if DESTINATION_ERRORS.contains(&code) => ErrorKind::Place,
        code if SINK_ERRORS.contains(&code) => ErrorKind::Sink,
        // "maximum messages exceeded" or "maximum bytes exceeded": the stream is full and rejects new
        // messages.
        ErrorCode::STREAM_STORE_FAILED if text.starts_with("maximum ") => ErrorKind::Place,
        ErrorCode::STREAM_STORE_FAILED if text.starts_with("message too large") => ErrorKind::Message,
        ErrorCode::STREAM_STORE_FAILED => ErrorKind::Sink,
        _ if status == 503 || status == 429 => ErrorKind::Sink,
        _ if status == 404 => ErrorKind::Place,
        _ => ErrorKind::Unclear,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::SendError;

    #[test]
    fn receipts_contain_the_stream_and_sequence_number() {
        for json in
            [r#"{"stream":"ORDERS","seq":7}"#, r#"{"stream":"ORDERS","seq":7,"duplicate":true,"domain":"d"}"#]
        {
            assert_eq!(
                send_result("a", json.as_bytes()),
                (SendResult::Accepted { receipt: Some("ORDERS@7".into()) }, json.contains("duplicate"))
            );
        }
    }

    #[test]
    fn an_id_without_a_stored_message_is_neither_accepted_nor_a_duplicate() {
        for json in [
            r#"{"stream":"S","seq":0,"duplicate":true}"#,
            r#"{"error":{"code":409,"err_code":10158,"description":"duplicate message id is in process"},"stream":"S","seq":0}"#,
        ] {
            let (SendResult::Refused(error), false) = send_result("a", json.as_bytes()) else {
                panic!("{json}")
            };
            assert_eq!(error.about, ErrorKind::Place);
            assert!(error.error.contains("`duplicate_window`"), "{error:?}");
        }
    }

    #[test]
    fn server_errors_map_to_error_kinds() {
        let error = |code: u64, err_code: u64, text: &str| {
            format!(
                r#"{{"error":{{"code":{code},"err_code":{err_code},"description":"{text}"}},"stream":"S","seq":0}}"#
            )
        };
        for (json, expected) in [
            (error(400, 10054, "message size exceeds maximum allowed"), ErrorKind::Message),
            (error(400, 10097, "header size exceeds maximum allowed of 64k"), ErrorKind::Message),
            (error(503, 10077, "maximum messages exceeded"), ErrorKind::Place),
            (error(503, 10077, "maximum bytes exceeded"), ErrorKind::Place),
            (error(503, 10077, "message too large"), ErrorKind::Message),
            (error(400, 10109, "invalid operation on sealed stream"), ErrorKind::Place),
            (error(404, 10059, "stream not found"), ErrorKind::Place),
            (error(503, 10077, "write /data/1.blk: no space left on device"), ErrorKind::Sink),
            (error(503, 10023, "insufficient resources"), ErrorKind::Sink),
            (error(500, 10047, "insufficient storage resources available"), ErrorKind::Sink),
            (error(503, 10039, "jetstream not enabled for account"), ErrorKind::Sink),
            (error(429, 10167, "too many requests"), ErrorKind::Sink),
            (error(400, 99999, "something new"), ErrorKind::Unclear),
            ("pong".to_owned(), ErrorKind::Unclear),
        ] {
            let SendResult::Refused(SendError { about, error, .. }) =
                send_result("orders.created", json.as_bytes()).0
            else {
                panic!("{json}")
            };
            assert_eq!(about, expected, "{json}");
            assert!(error.contains("`orders.created`"), "{error}");
        }
    }
}
