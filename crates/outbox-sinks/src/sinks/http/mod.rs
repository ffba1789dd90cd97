//! The `http` sink, which posts each event to one URL and signs it according to Standard Webhooks.
//!
//! In an ordered queue, one event per key is in flight, so ordering needs no support from the receiver. Only a 2xx
//! response counts as delivered. The `errors` module classifies all other results. Redirects are not
//! followed. Non-public addresses are blocked on every connect, so a later DNS change cannot bypass the
//! check.

mod check;
pub(super) mod config;
pub(super) mod connection;
pub(super) mod errors;
pub(super) mod message;
pub(super) mod publish;
mod resolver;
mod sign;

use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;

pub(crate) use config::Config;

use crate::interface::{InternalSink, Message, Progress, Report, Scope, SendError, SendMode};
use crate::shared::error::OptionError;
use crate::shared::secrets::reload::Reloading;
use crate::shared::sending::requests::{self, ConcurrencyLimiter};
use connection::Endpoint;

/// Posts events to a URL.
struct Http {
    endpoint: Reloading<Endpoint>,
    request_timeout: Duration,
    concurrency: usize,
    limiter: ConcurrencyLimiter,
}

impl Http {
    fn new(name: &str, config: &Config) -> Result<Self, OptionError> {
        let concurrency = config.concurrency as usize;
        Ok(Self {
            endpoint: Reloading::new(name, config, Endpoint::new)?,
            request_timeout: config.request_timeout,
            concurrency,
            limiter: ConcurrencyLimiter::new(concurrency),
        })
    }
}

#[async_trait]
impl InternalSink for Http {
    fn kind(&self) -> &'static str {
        "http"
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send_all(batch, progress).await
    }

    fn place(&self, message: &Message<'_>) -> Scope {
        requests::scope(message)
    }

    fn send_mode(&self) -> SendMode {
        SendMode::Requests(self.concurrency)
    }

    fn is_slow(&self, queue: &str, destination: &str) -> bool {
        self.limiter.is_slow(queue, destination)
    }

    fn validate_destination(&self, destination: &str) -> Result<(), String> {
        Ok(message::destination_value(destination).map(drop)?)
    }

    fn validate_headers(&self, message: &Message<'_>) -> Result<(), String> {
        Ok(self.endpoint.get().template.validate_headers(message)?)
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        check::health(&self.endpoint.get(), deadline).await
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        Ok(check::reach(&self.endpoint.get(), deadline).await?)
    }
}
