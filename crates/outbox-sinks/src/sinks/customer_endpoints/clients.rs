//! The HTTP clients that all endpoints share. They keep a bounded number of idle connections.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::Client;
use tokio::time::Instant;

use super::connections::MAX_REQUESTS_PER_ENDPOINT;
use crate::shared::error::OptionError;
use crate::sinks::http::Config;
use crate::sinks::http::connection::{IDLE_TIMEOUT, client};

/// The connection pool limits only the idle connections per host, so only this many hosts may use it.
const MAX_POOLED_ORIGINS: usize = 32;

pub(super) struct Clients {
    pooled: Client,
    /// Opens a new connection for each request.
    pub(super) unpooled: Client,
    /// When each origin last began a request with the pool.
    origins: Mutex<HashMap<String, Instant>>,
    /// The time after the start of a request by which the pool has closed its connection.
    connection_lifetime: Duration,
}

impl Clients {
    pub(super) fn new(config: &Config, name: &str) -> Result<Self, OptionError> {
        let url = config.target()?;
        Ok(Self {
            pooled: client(config, name, &url, MAX_REQUESTS_PER_ENDPOINT)?,
            unpooled: client(config, name, &url, 0)?,
            origins: Mutex::default(),
            // The pool looks for idle connections once per timeout.
            connection_lifetime: config.request_timeout + 2 * IDLE_TIMEOUT,
        })
    }

    /// Returns the client with the pool, if the origin already uses it or there is room for another.
    pub(super) fn pooled(&self, origin: &str) -> Option<&Client> {
        let mut origins = self.origins.lock();
        origins.retain(|_, used_at| used_at.elapsed() < self.connection_lifetime);
        let has_room = origins.len() < MAX_POOLED_ORIGINS || origins.contains_key(origin);
        has_room.then(|| {
            origins.insert(origin.to_owned(), Instant::now());
            &self.pooled
        })
    }
}
