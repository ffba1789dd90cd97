//! The sink that posts each event to a customer's endpoint, which is a row in `outbox_endpoints`.
//!
//! Endpoints are unrelated receivers, so their results are never compared, and a failed request uses an attempt. The rows
//! are read for each batch, so that a change needs no restart.
//!
//! A delivery that its endpoint cannot take now joins the endpoint's [line](outbox_store::lines). [`limiter`] decides that from the
//! requests in flight ([`connections`]) and the endpoint's [`health`]. [`waker`] wakes the deliveries that [`lines`] chooses.
//! While an endpoint rejects deliveries, [`event_types`] decides which ones go next. While the queue is at
//! its rate limit, [`shares`] divides that rate among tenants. [`proxy`] and [`reachability`] find the
//! failures on the relay's own side.

mod clients;
mod connections;
mod event_types;
mod health;
mod limiter;
mod lines;
mod options;
mod proxy;
mod publish;
mod reachability;
mod shares;
mod target;
mod waker;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::routing::DisableRule;
use outbox_store::{QueuePolicy, Store, StoreError};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use self::clients::Clients;
use self::limiter::Limiter;
use self::lines::ServedQueue;
pub use self::options::EndpointOptions;
use self::proxy::Proxy;
use self::reachability::Reachability;
use self::waker::Waker;
use crate::interface::{InternalSink, LineWaker, Message, Progress, Report, SendError, SendMode};
use crate::shared::secrets::reload::Reloading;

struct Endpoints {
    options: EndpointOptions,
    clients: Reloading<Clients>,
    limiter: Arc<Limiter>,
    proxy: Option<Proxy>,
    reachability: Mutex<Reachability>,
    store: Arc<dyn Store>,
}

impl Endpoints {
    /// Runs the sink's statements without rows, which shows a missing table or privilege.
    async fn try_statements(&self) -> Result<(), StoreError> {
        let store = self.store.routing();
        store.endpoints(Vec::new()).await?;
        store.record_endpoint_results(Vec::new(), None).await.map(drop)
    }
}

#[async_trait]
impl InternalSink for Endpoints {
    fn kind(&self) -> &'static str {
        "endpoints"
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.send_all(batch, progress).await
    }

    fn send_mode(&self) -> SendMode {
        SendMode::Requests(self.options.concurrency as usize)
    }

    fn is_slow(&self, _queue: &str, destination: &str) -> bool {
        self.limiter.state().connections.is_slow(destination)
    }

    fn reports_causes(&self) -> bool {
        true
    }

    fn line_waker(
        &self,
        queue: &QueuePolicy,
        max_pause: Duration,
        is_drain: bool,
    ) -> Option<Box<dyn LineWaker>> {
        self.limiter.state().connections.max_pauses.insert(queue.name.clone(), max_pause);
        let disable = self
            .options
            .disable_after
            .map(|after| DisableRule { after, max_gap: after.saturating_add(max_pause) });
        let served = ServedQueue { name: queue.name.clone(), batch: queue.batch.max(1), is_drain };
        Some(Box::new(Waker::new(Arc::clone(&self.limiter), Arc::clone(&self.store), served, disable)))
    }

    fn network_fault(&self) -> Option<(Duration, String)> {
        self.reachability.lock().fault()
    }

    async fn check_health(&self, _deadline: Instant) -> Result<String, SendError> {
        // `outbox check` may run on a host that has no access to the proxy.
        self.try_statements().await.map_err(SendError::outage)?;
        Ok("can read and update outbox_endpoints".to_owned())
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        self.check_health(deadline).await?;
        let Some(proxy) = &self.proxy else { return Ok(()) };
        let checked = timeout_at(deadline, proxy.check()).await;
        checked.unwrap_or_else(|_| Err(proxy.error("timed out"))).map_err(SendError::outage)
    }
}
