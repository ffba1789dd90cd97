//! The status that each heartbeat stores for the CLI and the web console. Worker processes write it too, so
//! `outbox-runtime` defines the types.

pub(crate) use outbox_runtime::process::status::*;
use outbox_sinks::ErrorKind;

/// Returns the value of [`SinkReport::error_kind`]. `kind` is `None` if the sink gave no definite response.
///
/// The values are stored in the database and printed by `outbox relays`, so they must not change.
pub(crate) fn error_kind_name(kind: Option<ErrorKind>) -> &'static str {
    match kind {
        None | Some(ErrorKind::Server) => "timeout",
        Some(ErrorKind::Message) => "event",
        Some(ErrorKind::Content) => "content",
        Some(ErrorKind::Access) => "access",
        Some(ErrorKind::Authentication) => "authentication",
        Some(ErrorKind::Place) => "destination",
        Some(ErrorKind::Load | ErrorKind::Throttled) => "load",
        Some(ErrorKind::Sink) => "sink",
        Some(_) => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_error_has_the_class_of_a_timeout() {
        assert_eq!([None, Some(ErrorKind::Server)].map(error_kind_name), ["timeout"; 2]);
    }
}
