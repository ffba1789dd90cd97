//! The sink that posts each event to a customer's endpoint, which is a row in `outbox_endpoints`.
//!
//! Endpoints are unrelated receivers, so their results are never compared, and every failed request uses an attempt. The rows
//! are read for each batch, so that a change needs no restart.

mod clients;
mod limiter;
mod options;
mod publish;
mod target;

use std::sync::Arc;

use async_trait::async_trait;
use outbox_store::{Store, StoreError};
use tokio::time::Instant;

use self::clients::Clients;
use self::limiter::Limiter;
pub use self::options::EndpointOptions;
use crate::answer::answers;
use crate::reload::Reloading;
use crate::{Answer, Message, Progress, Report, SendMode, Sink};

struct Endpoints {
    options: EndpointOptions,
    clients: Reloading<Clients>,
    limiter: Limiter,
    store: Arc<dyn Store>,
}

impl Endpoints {
    /// Runs the sink's statements without rows, which shows a missing table or privilege.
    async fn try_statements(&self) -> Result<(), StoreError> {
        let store = self.store.routing()?;
        store.endpoints(Vec::new()).await?;
        store.record_endpoint_results(Vec::new(), None).await.map(drop)
    }
}

#[async_trait]
impl Sink for Endpoints {
    fn kind(&self) -> &'static str {
        "endpoints"
    }

    fn needs_destination(&self) -> bool {
        false
    }

    async fn publish(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Answer> {
        answers(batch, self.deliver(batch, &Progress::new(deadline)).await)
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send_all(batch, progress).await
    }

    fn send_mode(&self) -> SendMode {
        SendMode::Requests(self.options.concurrency as usize)
    }

    fn is_slow(&self, _queue: &str, destination: &str) -> bool {
        self.limiter.is_slow(destination)
    }

    fn reports_causes(&self) -> bool {
        true
    }

    async fn check(&self, deadline: Instant) -> Result<String, String> {
        self.reach(deadline).await.map(|()| "can read and update outbox_endpoints".to_owned())
    }

    async fn reach(&self, _deadline: Instant) -> Result<(), String> {
        self.try_statements().await.map_err(|error| error.to_string())
    }

    async fn close(&self) {}
}
