//! `type = "http"`: each event is a POST to one URL, signed as Standard Webhooks asks for.
//!
//! At most one event of a key is on its way at a time, so a key's order needs nothing from the receiver. Only a 2xx
//! counts; `errors` says what else comes, or does not come, is about. Redirects are not followed, and addresses that
//! are not public are refused where the connection is made, so that a name cannot lead to one later.

mod check;
mod concurrency;
mod config;
mod connection;
mod errors;
mod message;
mod publish;
mod resolver;
mod sign;

use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;

pub use config::Config;

use crate::reload::Renewed;
use crate::{Answer, Message, Progress, Report, Scope, Sink, classify};
use concurrency::Pace;
use connection::Endpoint;

/// Posts events to a URL.
struct Http {
    endpoint: Renewed<Endpoint>,
    request_timeout: Duration,
    concurrency: usize,
    pace: Pace,
}

#[async_trait]
impl Sink for Http {
    fn kind(&self) -> &'static str {
        "http"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Answer> {
        classify::answers(batch, self.deliver(batch, &Progress::new(deadline)).await)
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send_all(batch, progress).await
    }

    /// Wherever the receiver sends an event on to, the place that answers is the URL.
    fn place(&self, message: &Message<'_>) -> Scope {
        if message.destination.is_some() { Scope::Destination } else { Scope::Sink }
    }

    async fn check(&self, deadline: Instant) -> Result<String, String> {
        Ok(check::look(&self.endpoint.get(), deadline).await?)
    }

    async fn reach(&self, deadline: Instant) -> Result<(), String> {
        Ok(check::reach(&self.endpoint.get(), deadline).await?)
    }

    async fn close(&self) {}
}
