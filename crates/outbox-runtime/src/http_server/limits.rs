//! The timeouts and the connection limit of each listener.

use std::time::Duration;

use rustix::process::{Resource, getrlimit};

use crate::process::open_files::OPEN_FILE_LIMIT;

/// The limits of one listener. Together, the listeners use at most 11/16 of the process's file descriptors, which leaves
/// the rest for the database, sinks and commands.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The listener's name in logs.
    pub(super) name: &'static str,
    pub(super) connections: usize,
    /// The time for the headers of a connection's first request.
    pub(super) header_timeout: Duration,
    /// The time for a request's body.
    pub(super) body_timeout: Duration,
    /// The time for reading a response and sending the headers of the next request.
    pub(super) idle_timeout: Duration,
}

impl Limits {
    /// Returns the limits for `/livez`, `/readyz` and `/metrics`.
    #[must_use]
    pub fn health() -> Self {
        Self::with_share("health and metrics", 16)
    }

    /// Returns the limits for the web console.
    #[must_use]
    pub fn console() -> Self {
        Self::with_share("web console", 8)
    }

    /// Returns the limits for the worker API.
    #[must_use]
    pub fn worker_api() -> Self {
        Self::with_share("worker API", 2)
    }

    fn with_share(name: &'static str, divisor: u64) -> Self {
        let open_files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX).min(OPEN_FILE_LIMIT);
        Self {
            name,
            connections: usize::try_from(open_files / divisor).unwrap_or(usize::MAX).max(1),
            header_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
            // Proxies commonly reuse a connection for 60 or 90 seconds, and should be the side that closes it.
            idle_timeout: Duration::from_secs(120),
        }
    }
}
