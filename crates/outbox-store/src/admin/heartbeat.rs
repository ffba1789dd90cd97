//! Relay heartbeats, which show operators which relays are running.

use std::time::Duration;

use time::OffsetDateTime;

/// The status that a relay periodically writes to the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayHeartbeat {
    /// The relay's name.
    pub relay: String,
    /// The relay's version. `None` if the relay has claimed events but has written no heartbeat.
    pub version: Option<String>,
    /// The host that the relay runs on.
    pub host: String,
    /// When the relay started.
    pub started_at: OffsetDateTime,
    /// The time since the last heartbeat, by the database clock.
    pub silent_for: Duration,
    /// Whether the relay has shut down cleanly.
    pub has_stopped: bool,
    /// The status of the relay's queues and sinks, as JSON.
    pub report: String,
}

/// A relay that has sent no heartbeat for this long is assumed to have crashed or hung. Relays send a
/// heartbeat every 10 seconds.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(30);

impl RelayHeartbeat {
    /// Returns `true` if the relay has not shut down and its last heartbeat is less than 30 seconds old.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        !self.has_stopped && self.silent_for < HEARTBEAT_TIMEOUT
    }

    /// Creates the heartbeat of a running relay, with no version and an empty report.
    #[must_use]
    pub fn new(relay: String, host: String, started_at: OffsetDateTime) -> Self {
        let (silent_for, report) = (Duration::ZERO, "{}".to_owned());
        Self { relay, version: None, host, started_at, silent_for, has_stopped: false, report }
    }
}
