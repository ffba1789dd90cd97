//! The HTTP receiver of a soak test.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use tokio::net::TcpListener;
use tokio::time::sleep;
use uuid::Uuid;

use super::fan_out::DEAD_ENDPOINT;

/// Events of this type get the status 500, which looks like an outage.
pub(super) const REJECTED_TYPE: &str = "Rejected";
pub(super) const REJECTION_TIME: Duration = Duration::from_millis(200);

/// Events for this destination get the status 404.
pub(super) const MISSING_DESTINATION: &str = "missing";

/// An event that a receiver has accepted.
#[derive(Clone, Copy)]
pub(super) struct Arrival {
    pub(super) id: Uuid,
    /// The id of the application's event. It differs from `id` only for a copy.
    pub(super) origin: Uuid,
}

pub(super) struct Webhook {
    pub(super) port: u16,
    /// The average response time.
    latency: Duration,
    /// What precedes the event's id in `webhook-id`.
    id_prefix: String,
    is_down: AtomicBool,
    accepted: Mutex<Vec<(String, Arrival)>>,
}

impl Webhook {
    pub(super) async fn start(latency: Duration, store_name: Option<&str>) -> Result<Arc<Self>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let id_prefix = store_name.map(|name| format!("{name}:")).unwrap_or_default();
        let webhook =
            Arc::new(Self { port, latency, id_prefix, is_down: false.into(), accepted: Mutex::default() });
        let router = Router::new().fallback(respond).layer(DefaultBodyLimit::disable());
        tokio::spawn(axum::serve(listener, router.with_state(Arc::clone(&webhook))).into_future());
        Ok(webhook)
    }

    /// Responds to every request with the status 503 for `duration`.
    pub(super) async fn fail_for(&self, duration: Duration) {
        self.is_down.store(true, Ordering::Relaxed);
        sleep(duration).await;
        self.is_down.store(false, Ordering::Relaxed);
    }

    /// Returns the accepted orders of an endpoint in arrival order. The sink with a fixed URL has the empty name.
    pub(super) fn arrivals(&self, endpoint: &str) -> Vec<Arrival> {
        let accepted = self.accepted.lock().expect("lock poisoned");
        accepted.iter().filter(|(name, _)| name == endpoint).map(|(_, arrival)| *arrival).collect()
    }
}

async fn respond(
    State(webhook): State<Arc<Webhook>>,
    uri: Uri,
    headers: HeaderMap,
    _body: Bytes,
) -> StatusCode {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let endpoint = uri.path().trim_start_matches('/');
    if webhook.is_down.load(Ordering::Relaxed) || endpoint == DEAD_ENDPOINT {
        return StatusCode::SERVICE_UNAVAILABLE;
    }
    if header("outbox-destination") == MISSING_DESTINATION {
        return StatusCode::NOT_FOUND;
    }
    if header("outbox-event-type") == REJECTED_TYPE {
        sleep(REJECTION_TIME).await;
        return StatusCode::INTERNAL_SERVER_ERROR;
    }
    if header("outbox-aggregate-type") == "Order" || !endpoint.is_empty() {
        let id = header("webhook-id").strip_prefix(&webhook.id_prefix).and_then(|id| id.parse().ok());
        let id = id.expect("every event has an id, after the name of its store");
        let arrival = Arrival { id, origin: header("x-outbox-origin").parse().unwrap_or(id) };
        webhook.accepted.lock().expect("lock poisoned").push((endpoint.to_owned(), arrival));
    }
    // Uneven response times make the relay settle its claims in parts.
    sleep(webhook.latency.mul_f64(rand::random_range(0.0..2.0))).await;
    StatusCode::OK
}
