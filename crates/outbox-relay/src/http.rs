//! Serves `/livez`, `/readyz` and `/metrics` at `http.listen`.
//!
//! The handlers return the state that the relay last recorded. They never contact the database or a sink.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use outbox_runtime::process::status::without_removed_series;
use rustix::io::Errno;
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
    let full = |name: &str| Matcher::Full(name.to_owned());
    PrometheusBuilder::new()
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
    let bound = match TcpListener::bind(address).await {
        Err(error) => match ipv4_fallback(address, &error) {
            Some(address) => TcpListener::bind(address).await,
            None => Err(error),
        },
        bound => bound,
    };
    bound.with_context(|| format!("cannot listen on {key} = {address:?}: choose another address, or \"off\""))
}

/// Returns the IPv4 wildcard address if binding `[::]` failed because the system does not support IPv6.
fn ipv4_fallback(address: &str, error: &io::Error) -> Option<String> {
    let port = address.strip_prefix("[::]:")?;
    let unknown = error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error());
    unknown.then(|| format!("0.0.0.0:{port}"))
}

/// Serves the health and metrics endpoints until `shutdown` is cancelled.
///
/// # Errors
/// Returns an error if the listener fails.
pub async fn serve(
    listener: TcpListener,
    health: Arc<Health>,
    metrics: PrometheusHandle,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let routes = Router::new()
        .route("/livez", get(async |State(health): State<Arc<Health>>| livez(&health.snapshot())))
        .route("/readyz", get(async |State(health): State<Arc<Health>>| readyz(&health.snapshot())))
        .with_state(health);
    serve_with_metrics(listener, routes, metrics, shutdown).await
}

/// Like [`serve`], but serves only `/metrics`.
pub(crate) async fn serve_metrics(
    listener: TcpListener,
    metrics: PrometheusHandle,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    serve_with_metrics(listener, Router::new(), metrics, shutdown).await
}

async fn serve_with_metrics(
    listener: TcpListener,
    routes: Router,
    metrics: PrometheusHandle,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let render = get(async |State(metrics): State<PrometheusHandle>| exposition(&metrics));
    let server = axum::serve(listener, routes.route("/metrics", render.with_state(metrics.clone())));
    tokio::select! {
        // Do not wait for open connections, because a health checker could otherwise delay shutdown.
        () = shutdown.cancelled() => Ok(()),
        () = upkeep(&metrics) => Ok(()),
        ended = server => ended.context("the HTTP listener failed"),
    }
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

fn readyz(snapshot: &Snapshot) -> Response {
    let body = serde_json::json!({
        "ready": snapshot.is_ready(),
        "store": snapshot.store,
        "sinks": snapshot.sinks,
    });
    json(snapshot.is_ready(), &body)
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

    #[test]
    fn the_ipv6_wildcard_falls_back_to_ipv4() {
        let unknown = io::Error::from(Errno::AFNOSUPPORT);
        assert_eq!(ipv4_fallback("[::]:9464", &unknown).as_deref(), Some("0.0.0.0:9464"));
        assert_eq!(ipv4_fallback("[::1]:9464", &unknown), None);
        assert_eq!(ipv4_fallback("[::]:9464", &io::Error::from(Errno::ADDRINUSE)), None);
    }
}
