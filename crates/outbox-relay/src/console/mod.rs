//! A page for operators: the same questions and the same changes as on the command line, drawn by the server.

mod actions;
mod auth;
mod charts;
mod done;
mod event;
mod failures;
mod fields;
mod home;
mod json;
mod relays;
mod render;
mod search;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use axum::Router;
use axum::http::header;
use axum::middleware;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use outbox_store::{AdminStore, Store, StoreError};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::config::console::ConsoleSettings;

use crate::operate::view::{Configured, View};
use auth::Auth;
use render::Pages;

/// However many look at it, the database is asked this often.
const VIEW_CACHE_TTL: Duration = Duration::from_secs(2);

/// What all pages use.
pub(crate) struct Console {
    store: Arc<dyn Store>,
    settings: ConsoleSettings,
    configured: Configured,
    pages: Pages,
    auth: Auth,
    view: Mutex<Option<(Instant, Arc<View>)>>,
}

impl Console {
    pub(crate) fn new(store: Arc<dyn Store>, settings: ConsoleSettings, configured: Configured) -> Arc<Self> {
        let (pages, auth) = (Pages::new(), Auth::new(&settings));
        Arc::new(Self { store, settings, configured, pages, auth, view: Mutex::new(None) })
    }

    fn admin(&self) -> Result<&dyn AdminStore, StoreError> {
        self.store
            .operate()
            .ok_or_else(|| StoreError::Unfit("this database has no commands for events".to_owned()))
    }

    /// How everything is, as of a moment ago at most.
    async fn view(&self) -> Result<Arc<View>, StoreError> {
        let mut last = self.view.lock().await;
        if let Some((asked, view)) = &*last
            && asked.elapsed() < VIEW_CACHE_TTL
        {
            return Ok(Arc::clone(view));
        }
        let view = Arc::new(View::of(&*self.store, self.configured.clone()).await?);
        *last = Some((Instant::now(), Arc::clone(&view)));
        Ok(view)
    }

    /// The same for a page that asks for events. While their table is locked only the first page can answer, and says so.
    async fn unlocked_view(&self) -> Result<Arc<View>, Response> {
        let view = self.view().await.map_err(|error| self.error_page(error.into()))?;
        if view.is_locked { Err(Redirect::to("/").into_response()) } else { Ok(view) }
    }

    /// What was seen last is not how it is any more.
    async fn invalidate_view(&self) {
        *self.view.lock().await = None;
    }

    /// Bypasses the cache, for safety checks.
    async fn fresh_view(&self) -> Result<Arc<View>, StoreError> {
        self.invalidate_view().await;
        self.view().await
    }
}

/// Answers until `shutdown`.
///
/// # Errors
/// When the listener breaks.
pub(crate) async fn serve(
    listener: TcpListener,
    console: Arc<Console>,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let store = Arc::clone(&console.store);
    let server = axum::serve(listener, router(console));
    let ended = tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        ended = server => ended.context("the console's listener broke"),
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
        .route("/events", get(search::page))
        .route("/event/{id}", get(event::page))
        .route("/ask", get(actions::ask))
        .route("/do", post(actions::act))
        .route("/done/{action}", get(done::page))
        .layer(middleware::from_fn_with_state(Arc::clone(&console), auth::check))
        .route("/login", get(async || Redirect::to("/")).post(auth::login))
        .route("/style.css", file("text/css; charset=utf-8", include_str!("pages/style.css")))
        .route("/app.js", file("text/javascript; charset=utf-8", include_str!("pages/app.js")))
        .layer(middleware::map_response(auth::headers))
        .with_state(console)
}

fn asset(kind: &'static str, text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "max-age=300")], text).into_response()
}
