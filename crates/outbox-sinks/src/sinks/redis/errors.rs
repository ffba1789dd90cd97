//! Classifies and formats Redis error replies.

use ::redis::ServerError;

use crate::interface::{ErrorKind, SendResult};
use crate::shared::error::Unreachable;

/// Errors that prevent all writes to the server.
const SINK_ERRORS: &[&str] =
    &["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM", "READONLY"];

/// Errors for missing or wrong credentials.
pub(super) const AUTHENTICATION_ERRORS: &[&str] = &["NOAUTH", "WRONGPASS"];

/// Errors that affect one stream. `MOVED`, `ASK` and `TRYAGAIN` mean that the stream is on another cluster
/// node.
const DESTINATION_ERRORS: &[&str] = &["ASK", "CROSSSLOT", "MOVED", "TRYAGAIN", "WRONGTYPE"];

/// The text that precedes the underlying error in an `EXECABORT` reply.
const DISCARDED_PREFIX: &str = "Transaction discarded because of: ";

/// Converts the error from an `XADD` or its transaction to a [`SendResult`].
pub(super) fn refused(stream: &str, error: &ServerError) -> SendResult {
    let text = text(error);
    let text = text.split_once(DISCARDED_PREFIX).map_or(text.as_str(), |(_, reason)| reason);
    let (code, details) = text.split_once(' ').unwrap_or((text, ""));
    let kind = error_kind(code, details);
    let error = match (kind, code) {
        (ErrorKind::Place, "MOVED" | "ASK" | "TRYAGAIN" | "CROSSSLOT") => {
            format!(
                "stream `{stream}`: {text}; the stream is on another cluster node, and this sink only \
                 writes to one node"
            )
        }
        (ErrorKind::Place, "WRONGTYPE") => format!("`{stream}` is not a stream: {text}"),
        (ErrorKind::Sink | ErrorKind::Authentication, _) => text.to_owned(),
        _ => format!("stream `{stream}`: {text}"),
    };
    SendResult::refused(kind, error)
}

/// Converts the error from a command that counts or awaits replicas, and needs the ACL rule `permission`.
pub(super) fn replicas_unknown(error: &ServerError, permission: &str) -> Unreachable {
    let text = text(error);
    match error.code() {
        code if AUTHENTICATION_ERRORS.contains(&code) => Unreachable::authentication(text),
        code if SINK_ERRORS.contains(&code) => text.into(),
        _ => format!(
            "cannot wait for the server's replicas, so a failover could lose events: {text}; grant `{permission}`, \
             or set `wait_replicas = 0` to accept that risk"
        )
        .into(),
    }
}

fn error_kind(code: &str, details: &str) -> ErrorKind {
    match code {
        "NOPERM" if details.contains("command") => ErrorKind::Sink,
        "NOPERM" => ErrorKind::Place,
        code if AUTHENTICATION_ERRORS.contains(&code) => ErrorKind::Authentication,
        code if SINK_ERRORS.contains(&code) => ErrorKind::Sink,
        code if DESTINATION_ERRORS.contains(&code) => ErrorKind::Place,
        _ if details.starts_with("Elements are too large") => ErrorKind::Message,
        _ => ErrorKind::Unclear,
    }
}

/// Formats the error on one line. Removes the arguments that Redis quotes for an unknown command, because
/// they can contain the payload.
pub(super) fn text(error: &ServerError) -> String {
    let details = error.details().unwrap_or_default();
    let details = details.split(", with args beginning with").next().unwrap_or_default();
    format!("{} {details}", error.code()).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use ::redis::{Value, parse_redis_value};

    use super::*;
    use crate::interface::SendError;

    fn error(line: &str) -> ServerError {
        match parse_redis_value(format!("-{line}\r\n").as_bytes()) {
            Ok(Value::ServerError(error)) => error,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn server_errors_map_to_error_kinds() {
        for (line, expected) in [
            ("WRONGTYPE Operation against a key holding the wrong kind of value", ErrorKind::Place),
            ("NOPERM No permissions to access a key", ErrorKind::Place),
            ("NOPERM this user has no permissions to access the 'x' key", ErrorKind::Place),
            ("MOVED 3999 127.0.0.1:6381", ErrorKind::Place),
            ("TRYAGAIN Multiple keys request during rehashing of slot", ErrorKind::Place),
            ("NOPERM this user has no permissions to run the 'xadd' command", ErrorKind::Sink),
            ("NOAUTH Authentication required.", ErrorKind::Authentication),
            ("WRONGPASS invalid username-password pair or user is disabled.", ErrorKind::Authentication),
            ("OOM command not allowed when used memory > 'maxmemory'.", ErrorKind::Sink),
            ("READONLY You can't write against a read only replica.", ErrorKind::Sink),
            (
                "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
                ErrorKind::Sink,
            ),
            ("LOADING Redis is loading the dataset in memory", ErrorKind::Sink),
            ("CLUSTERDOWN The cluster is down", ErrorKind::Sink),
            ("NOREPLICAS Not enough good replicas to write.", ErrorKind::Sink),
            ("MISCONF Errors writing to the AOF file: No space left on device", ErrorKind::Sink),
            ("BUSY Redis is busy running a script.", ErrorKind::Sink),
            ("ERR Elements are too large to be stored", ErrorKind::Message),
            ("ERR something new", ErrorKind::Unclear),
            (
                "EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.",
                ErrorKind::Sink,
            ),
            ("EXECABORT Transaction discarded because of previous errors.", ErrorKind::Unclear),
        ] {
            let SendResult::Refused(SendError { about, error, .. }) = refused("orders", &error(line)) else {
                panic!("{line}")
            };
            assert_eq!(about, expected, "{line}");
            let is_sink_wide = matches!(about, ErrorKind::Sink | ErrorKind::Authentication);
            assert_eq!(error.contains("`orders`"), !is_sink_wide, "{error}");
        }
    }

    #[test]
    fn an_unknown_command_is_not_quoted_with_its_arguments() {
        let line = "ERR unknown command 'XADD', with args beginning with: 'orders' '*' 'payload' 'hunter2' ";
        assert_eq!(text(&error(line)), "ERR unknown command 'XADD'");
    }
}
