//! The texts with a special meaning in stored errors, such as `last_error`. SQL and other releases match them, so they
//! must not change.

/// The `last_error` of an event that became a dead letter because its claims expired too often.
pub const MAX_RETRIES_EXCEEDED: &str = "Max retries exceeded without ACK";

/// The prefix of `last_error` for an event that was postponed because its sink is unavailable.
pub const SINK_IS_DOWN: &str = "the sink is down";

/// The start of the `last_error` of an event that waits because of a mistake in its queue's settings.
pub const INVALID_CONFIGURATION: &str = "invalid configuration: ";

/// The `last_error` of a delivery that is in a [line](crate::lines), or was woken from one.
pub const WAITING_FOR_ENDPOINT: &str = "waiting for its endpoint";

/// The start of the `last_error` of a failed probe. Its backoff ends when the endpoint is repaired.
pub const ENDPOINT_IS_FAILING: &str = "the endpoint is failing";

/// The start of the error in the heartbeat of a sink for endpoints whose proxy is unavailable.
pub const PROXY_IS_DOWN: &str = "cannot use the proxy";

/// The `last_error` of a running job, unless it already has an error.
pub const STARTED: &str = "no answer yet";

/// The `last_error` of a job that its worker has snoozed.
pub const SNOOZED: &str = "snoozed by the worker";

/// The reason for the snooze of a job whose run a shutdown has interrupted. The clients send the same text.
pub const INTERRUPTED: &str = "the worker shut down before the job finished";

/// The start of the reason that the clients send when they snooze a job because they have no handler for its type.
pub const NO_HANDLER: &str = "no handler for job type";

/// The meaning of a stored error. Match on this instead of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredError<'a> {
    SinkIsDown { cause: &'a str },
    InvalidConfiguration { mistake: &'a str },
    WaitingForEndpoint,
    ProxyIsDown,
    Started,
    Snoozed,
    Interrupted,
    Other,
}

impl<'a> StoredError<'a> {
    /// Returns the meaning of `text`. Only SQL matches the constants that have no variant.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        if let Some(rest) = text.strip_prefix(SINK_IS_DOWN) {
            return Self::SinkIsDown { cause: rest.trim_start_matches([':', ' ']) };
        }
        if let Some(mistake) = text.strip_prefix(INVALID_CONFIGURATION) {
            return Self::InvalidConfiguration { mistake };
        }
        match text {
            WAITING_FOR_ENDPOINT => Self::WaitingForEndpoint,
            STARTED => Self::Started,
            SNOOZED => Self::Snoozed,
            INTERRUPTED => Self::Interrupted,
            _ if text.starts_with(PROXY_IS_DOWN) => Self::ProxyIsDown,
            _ => Self::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::StoredError::{self, *};

    #[test]
    fn the_texts_of_earlier_releases_keep_their_meaning() {
        for (text, meaning) in [
            ("the sink is down", SinkIsDown { cause: "" }),
            ("the sink is down: HTTP 503", SinkIsDown { cause: "HTTP 503" }),
            ("invalid configuration: no topic", InvalidConfiguration { mistake: "no topic" }),
            ("waiting for its endpoint", WaitingForEndpoint),
            ("cannot use the proxy proxy:3128: timed out", ProxyIsDown),
            ("no answer yet", Started),
            ("snoozed by the worker", Snoozed),
            ("the worker shut down before the job finished", Interrupted),
            ("no answer yet from the bank", Other),
            ("HTTP 500: the sink is down", Other),
        ] {
            assert_eq!(StoredError::parse(text), meaning, "{text}");
        }
    }
}
