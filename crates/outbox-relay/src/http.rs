//! Serves `/livez`, `/readyz` and `/metrics` at `http.listen`.
//!
//! The handlers return the state that the relay last recorded. They never contact the database or a sink.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use outbox_runtime::http_server::{self, Limits};
use outbox_runtime::process::without_removed_series;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::health::{Health, Snapshot};

/// Histogram buckets for event latency, in seconds. Latency is normally milliseconds, but can reach hours
/// after an outage.
const EVENT_BUCKETS: [f64; 21] = [
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 60.0, 120.0,
    300.0, 900.0, 3600.0, 86_400.0,
];

/// Histogram buckets for the duration of sends and of database round trips, in seconds.
const STATEMENT_BUCKETS: [f64; 15] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0];

/// How often buffered histogram samples are aggregated. This bounds memory use if metrics are never scraped.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Installs the global Prometheus metrics recorder.
///
/// # Errors
/// Returns an error if the process already has a recorder.
pub fn install_recorder() -> anyhow::Result<PrometheusHandle> {
    install_recorder_for(None)
}

/// Like [`install_recorder`], and adds the label `store` to every metric if the store has a name.
pub(crate) fn install_recorder_for(store_name: Option<&str>) -> anyhow::Result<PrometheusHandle> {
    let mut builder = PrometheusBuilder::new();
    if let Some(name) = store_name {
        builder = builder.add_global_label("store", name);
    }
    let full = |name: &str| Matcher::Full(name.to_owned());
    builder
        .set_buckets_for_metric(full("outbox_end_to_end_seconds"), &EVENT_BUCKETS)?
        .set_buckets_for_metric(full("outbox_wait_seconds"), &EVENT_BUCKETS)?
        .set_buckets_for_metric(full("outbox_job_wait_seconds"), &EVENT_BUCKETS)?
        .set_buckets_for_metric(full("outbox_job_duration_seconds"), &EVENT_BUCKETS)?
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &STATEMENT_BUCKETS)?
        .install_recorder()
        .context("cannot install the metrics recorder")
}

/// Binds a listener to `address`. On a system without IPv6, `[::]` falls back to `0.0.0.0`.
///
/// # Errors
/// Returns an error if the address is invalid or cannot be bound.
pub async fn bind(address: &str) -> anyhow::Result<TcpListener> {
    bind_as("http.listen", address).await
}

/// Like [`bind`], but errors refer to the setting named by `key` instead of `http.listen`.
pub(crate) async fn bind_as(key: &str, address: &str) -> anyhow::Result<TcpListener> {
    let bound = http_server::bind(address).await;
    bound.with_context(|| format!("cannot listen on {key} = {address:?}: choose another address, or \"off\""))
}

/// Serves the health and metrics endpoints until `shutdown` is cancelled.
///
/// # Errors
/// Currently never fails. If a connection cannot be accepted, the error is logged and the server tries again.
pub async fn serve(
    listener: TcpListener,
    health: Arc<Health>,
    metrics: PrometheusHandle,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let render = get(async |State(metrics): State<PrometheusHandle>| exposition(&metrics));
    let routes = Router::new()
        .route("/livez", get(async |State(health): State<Arc<Health>>| livez(&health.snapshot())))
        .route("/readyz", get(async |State(health): State<Arc<Health>>| readyz(&health)))
        .route("/metrics", render.with_state(metrics.clone()))
        .with_state(health);
    tokio::select! {
        // Do not wait for open connections, because a health checker could otherwise delay shutdown.
        () = shutdown.cancelled() => {}
        () = upkeep(&metrics) => {}
        () = http_server::serve(listener, routes, Limits::health(), CancellationToken::new()) => {}
    }
    Ok(())
}

async fn upkeep(metrics: &PrometheusHandle) {
    let mut ticks = tokio::time::interval(UPKEEP_INTERVAL);
    let process = metrics_process::Collector::default();
    process.describe();
    loop {
        ticks.tick().await;
        process.collect();
        metrics.run_upkeep();
    }
}

fn livez(snapshot: &Snapshot) -> Response {
    json(snapshot.is_live(), &serde_json::json!({ "live": snapshot.is_live(), "loops": snapshot.loops }))
}

fn readyz(health: &Health) -> Response {
    let (snapshot, worker_api) = (health.snapshot(), health.worker_api());
    let is_ready = snapshot.is_ready() && worker_api.as_ref().is_none_or(|api| api.up);
    let mut body = serde_json::json!({ "ready": is_ready, "store": snapshot.store, "sinks": snapshot.sinks });
    if let Some(worker_api) = worker_api {
        body["worker_api"] = serde_json::json!(worker_api);
    }
    json(is_ready, &body)
}

fn json(is_healthy: bool, body: &impl Serialize) -> Response {
    let status = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    match serde_json::to_string(body) {
        Ok(text) => (status, [(header::CONTENT_TYPE, "application/json")], text + "\n").into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

fn exposition(metrics: &PrometheusHandle) -> Response {
    let text = without_removed_series(&metrics.render());
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_scrape_omits_the_series_of_removed_queues() {
        let recorder = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, || {
            crate::metrics::unserved("empty", 0);
            crate::metrics::remove_unserved("gone");
        });
        let body =
            axum::body::to_bytes(exposition(&recorder.handle()).into_body(), usize::MAX).await.unwrap();
        let text = String::from_utf8_lossy(&body);
        assert!(text.contains("outbox_unserved{queue=\"empty\"} 0\n") && !text.contains("gone"), "{text}");
    }
}
