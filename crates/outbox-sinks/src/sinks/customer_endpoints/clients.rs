//! The HTTP clients that all endpoints share. They keep a bounded number of connections open.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::Client;
use rustix::process::{Resource, getrlimit};
use tokio::time::Instant;

use crate::shared::error::OptionError;
use crate::sinks::http::Config;
use crate::sinks::http::connection::{IDLE_TIMEOUT, client};

/// The pool gets the limit on open files divided by this number. The client can open more connections than it uses, so that limit
/// must leave room.
const OPEN_FILES_DIVISOR: u64 = 4;

/// The pool's size under a high limit on open files. Each connection also needs memory.
const MAX_POOLED_CONNECTIONS: u64 = 2560;

/// The time by which the pool has closed an idle connection. It looks for those once per timeout.
const MAX_IDLE_TIME: Duration = IDLE_TIMEOUT.saturating_mul(2);

const PRUNE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Clients {
    pooled: Client,
    /// Opens a new connection for each request.
    pub(super) unpooled: Client,
    usage: Mutex<PoolUsage>,
}

/// Counts the pool's connections, because the client limits them only per origin.
struct PoolUsage {
    /// How many more connections the pool may open.
    room: u64,
    /// The times at which each origin's connections became idle. Like the pool, a request takes the last one.
    idle: HashMap<String, Vec<Instant>>,
    pruned_at: Instant,
}

/// Permits one request with the pool. Its connection counts as idle once this is dropped.
pub(super) struct Pooled<'c> {
    clients: &'c Clients,
    origin: &'c str,
}

impl Clients {
    pub(super) fn new(config: &Config, name: &str) -> Result<Self, OptionError> {
        Self::with_open_files(config, name, getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
    }

    fn with_open_files(config: &Config, name: &str, open_files: u64) -> Result<Self, OptionError> {
        let (url, room) = (config.target()?, MAX_POOLED_CONNECTIONS.min(open_files / OPEN_FILES_DIVISOR));
        Ok(Self {
            pooled: client(config, name, &url, config.concurrency as usize)?,
            unpooled: client(config, name, &url, 0)?,
            usage: Mutex::new(PoolUsage { room, idle: HashMap::new(), pruned_at: Instant::now() }),
        })
    }

    /// Permits a request with the pool, if that has an idle connection to the origin or room for another.
    pub(super) fn pooled<'c>(&'c self, origin: &'c str) -> Option<Pooled<'c>> {
        let mut usage = self.usage.lock();
        usage.prune();
        if usage.idle.get_mut(origin).and_then(Vec::pop).is_none() {
            usage.room = usage.room.checked_sub(1)?;
        }
        Some(Pooled { clients: self, origin })
    }
}

impl PoolUsage {
    /// Forgets the connections that the pool has closed.
    fn prune(&mut self) {
        if self.pruned_at.elapsed() < PRUNE_INTERVAL {
            return;
        }
        let now = Instant::now();
        self.idle.retain(|_, times| {
            self.room += times.extract_if(.., |since| now - *since >= MAX_IDLE_TIME).count() as u64;
            !times.is_empty()
        });
        self.pruned_at = now;
    }
}

impl Pooled<'_> {
    pub(super) fn client(&self) -> &Client {
        &self.clients.pooled
    }
}

impl Drop for Pooled<'_> {
    fn drop(&mut self) {
        self.clients.usage.lock().idle.entry(self.origin.to_owned()).or_default().push(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::sinks::customer_endpoints::EndpointOptions;

    fn clients(open_files: u64) -> Clients {
        let config = EndpointOptions::default().config("http://endpoint.invalid");
        Clients::with_open_files(&config, "customers", open_files).unwrap()
    }

    /// Returns how many of 5,000 simultaneous requests to one origin use the pool.
    fn burst(clients: &Clients, origin: &str) -> usize {
        Vec::from_iter((0..5000).filter_map(|_| clients.pooled(origin))).len()
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_on_open_files_bounds_the_pool_however_many_origins_share_it() {
        for (open_files, expected) in [(1024, 256), (10_240, 2560), (u64::MAX, 2560)] {
            let many = clients(open_files);
            for _ in 0..2 {
                let pooled = (0..5000).filter(|origin| many.pooled(&origin.to_string()).is_some());
                assert_eq!(pooled.count(), expected);
            }
            assert_eq!(burst(&clients(open_files), "a"), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_origin_keeps_only_the_connections_that_it_still_uses() {
        let clients = clients(1024);
        assert_eq!(burst(&clients, "a"), 256);
        let _in_flight = clients.pooled("a").unwrap();
        advance(MAX_IDLE_TIME / 2).await;
        assert!(clients.pooled("a").is_some() && clients.pooled("b").is_none());
        advance(MAX_IDLE_TIME / 2).await;
        assert_eq!(burst(&clients, "b"), 254);
    }
}
