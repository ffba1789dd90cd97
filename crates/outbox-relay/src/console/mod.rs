//! The web console: server-rendered pages with the same diagnostics and actions as the command line.

mod actions;
mod auth;
mod charts;
mod done;
mod event;
mod failures;
mod fields;
mod home;
mod jobs;
mod json;
mod login;
mod relays;
mod render;
mod search;
mod state;

use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use axum::http::header;
use axum::middleware;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

pub(crate) use state::Console;

/// Serves the console until `shutdown` is cancelled.
///
/// # Errors
/// Returns an error if the listener fails.
pub(crate) async fn serve(
    listener: TcpListener,
    console: Arc<Console>,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let store = Arc::clone(&console.store);
    let server = axum::serve(listener, router(console));
    let ended = tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        ended = server => ended.context("the web console's listener failed"),
    };
    store.close().await;
    ended
}

fn router(console: Arc<Console>) -> Router {
    let file = |kind: &'static str, text: &'static str| get(async move || asset(kind, text));
    Router::new()
        .route("/", get(home::page))
        .route("/failures", get(failures::page))
        .route("/relays", get(relays::page))
        .route("/jobs", get(jobs::page))
        .route("/events", get(search::page))
        .route("/event/{id}", get(event::page))
        .route("/ask", get(actions::ask))
        .route("/do", post(actions::act))
        .route("/done/{action}", get(done::page))
        .layer(middleware::from_fn_with_state(Arc::clone(&console), login::require_access))
        .route("/login", get(async || Redirect::to("/")).post(login::submit))
        .route("/style.css", file("text/css; charset=utf-8", include_str!("pages/style.css")))
        .route("/app.js", file("text/javascript; charset=utf-8", include_str!("pages/app.js")))
        .layer(middleware::map_response(auth::headers))
        .with_state(console)
}

fn asset(kind: &'static str, text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "max-age=300")], text).into_response()
}
