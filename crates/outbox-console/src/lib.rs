//! The web console: server-rendered pages with the same diagnostics and actions as the command line.
//!
//! This crate is internal and has no stable API. Run `outbox console` instead.
#![allow(missing_docs, clippy::exhaustive_structs, reason = "this crate is internal")]

mod auth;
mod forms;
mod pages;
mod request;
mod settings;
mod state;
mod token;
mod views;

use std::sync::Arc;

use axum::Router;
use axum::http::header;
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use outbox_runtime::http_server::{self, Limits};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use forms::{done, login};
use pages::{audit, backlog, endpoints, event, failures, home, jobs, queue, relays, schedule, search};
use request::ConsoleRequest;
pub use settings::{ConsoleSettings, parse_base_path};
pub use state::Console;
pub use token::AccessToken;

/// Serves the console until `shutdown` is cancelled.
pub async fn serve(listener: TcpListener, console: Arc<Console>, shutdown: CancellationToken) {
    let store = Arc::clone(&console.store);
    // Do not wait for requests in progress, because a slow page could otherwise delay shutdown.
    let server = http_server::serve(listener, router(console), Limits::console(), CancellationToken::new());
    shutdown.run_until_cancelled(server).await;
    store.close().await;
}

/// Serves the pages at the root, and also under `console.base_path` if that is set.
fn router(console: Arc<Console>) -> Router {
    match console.settings.base_path.clone() {
        Some(base) => {
            let pages = pages(console);
            Router::new().nest_service(&base, pages.clone()).fallback_service(pages)
        }
        None => pages(console),
    }
}

fn pages(console: Arc<Console>) -> Router {
    let file = |kind: &'static str, text: &'static str| get(async move || asset(kind, text));
    Router::new()
        .route("/", get(home::page))
        .route("/failures", get(failures::page))
        .route("/relays", get(relays::page))
        .route("/jobs", get(jobs::page))
        .route("/queue", get(queue::page))
        .route("/backlog", get(backlog::page))
        .route("/schedule", get(schedule::page))
        .route("/endpoints", get(endpoints::page))
        .route("/events", get(search::page))
        .route("/event/{id}", get(event::page))
        .route("/audit", get(audit::page))
        .route("/ask", get(forms::ask).post(forms::ask))
        .route("/do", post(forms::submit))
        .route("/logout", post(login::sign_out))
        .route("/done/{action}", get(done::page))
        .layer(middleware::from_fn_with_state(Arc::clone(&console), login::require_access))
        .route("/login", get(login::follow_link).post(login::submit))
        .route("/style.css", file("text/css; charset=utf-8", include_str!("templates/style.css")))
        .route("/app.js", file("text/javascript; charset=utf-8", include_str!("templates/app.js")))
        .fallback(async |console: ConsoleRequest| console.not_found())
        .layer(middleware::map_response(auth::headers))
        .with_state(console)
}

fn asset(kind: &'static str, text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "max-age=300")], text).into_response()
}
