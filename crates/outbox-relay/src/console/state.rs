//! The state shared by all request handlers: the store, the cached snapshot and the page layout.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use minijinja::{Value, context};
use outbox_store::{AdminStore, Store, StoreError};
use time::OffsetDateTime;
use tokio::sync::Mutex;

use super::auth::Auth;
use super::render::{Banner, PageError, Pages, html};
use crate::command::CommandLine;
use crate::command::context::add_to_message;
use crate::config::console::ConsoleSettings;
use crate::operate::view::{Configured, View};

/// How long the snapshot of the outbox's status is cached. This limits the load on the database regardless of
/// the number of viewers.
const VIEW_CACHE_TTL: Duration = Duration::from_secs(2);

/// The state that all request handlers share.
pub(crate) struct Console {
    pub(super) store: Arc<dyn Store>,
    pub(super) settings: ConsoleSettings,
    configured: Configured,
    pub(super) pages: Pages,
    pub(super) auth: Auth,
    view: Mutex<Option<(Instant, Arc<View>)>>,
}

impl Console {
    pub(crate) fn new(store: Arc<dyn Store>, settings: ConsoleSettings, configured: Configured) -> Arc<Self> {
        let (pages, auth) = (Pages::new(), Auth::new(&settings));
        Arc::new(Self { store, settings, configured, pages, auth, view: Mutex::new(None) })
    }

    pub(super) fn admin(&self) -> Result<&dyn AdminStore, StoreError> {
        self.store
            .operate()
            .ok_or_else(|| StoreError::Unfit("this store does not support operator commands".to_owned()))
    }

    /// Returns the cached snapshot, reloading it if it has expired.
    pub(super) async fn view(&self) -> Result<Arc<View>, StoreError> {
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

    /// Returns the status snapshot if the outbox tables are not locked. Otherwise, redirects to the overview
    /// page, which explains the lock. Call this before querying events.
    pub(super) async fn unlocked_view(&self) -> Result<Arc<View>, Response> {
        let view = self.view().await.map_err(|error| self.error_page(error.into()))?;
        if view.is_locked { Err(Redirect::to("/").into_response()) } else { Ok(view) }
    }

    /// Clears the cached snapshot, for example after a change.
    pub(super) async fn invalidate_view(&self) {
        *self.view.lock().await = None;
    }

    /// Loads a new status snapshot, for safety checks that must not rely on cached data.
    pub(super) async fn fresh_view(&self) -> Result<Arc<View>, StoreError> {
        self.invalidate_view().await;
        self.view().await
    }

    /// Renders a full page. `page` names the active navigation item, and `equivalent` is the CLI command
    /// shown in the footer.
    pub(super) fn page(
        &self,
        template: &str,
        page: &str,
        equivalent: &CommandLine,
        banner: &Banner,
        failed: u64,
        values: Value,
    ) -> Response {
        let frame = context! {
            title => banner.title,
            page,
            equivalent,
            banner,
            failed,
            now => OffsetDateTime::now_utc().unix_timestamp(),
            actions => self.settings.actions,
            csrf_token => self.auth.csrf_token(),
            ..values
        };
        html(self.pages.render(template, frame))
    }

    /// Renders a page that contains only a banner.
    pub(super) fn message(&self, status: StatusCode, equivalent: &CommandLine, banner: &Banner) -> Response {
        (status, self.page("message.html", "", equivalent, banner, 0, context! {})).into_response()
    }

    /// Renders an error page.
    pub(super) fn error_page(&self, error: PageError) -> Response {
        match error {
            PageError::Store(error) => {
                let title = match &error {
                    StoreError::Unavailable(_) => "The database is unavailable.",
                    StoreError::Conflict(_) => "The database is busy.",
                    _ => "The database rejected the request.",
                };
                let text = "Reload the page to try again, or run the command below for details.";
                let mut banner = Banner::new("bad", title, add_to_message(&error.to_string()));
                banner.lines.push(text.to_owned());
                self.message(StatusCode::SERVICE_UNAVAILABLE, &CommandLine::new("check"), &banner)
            }
            PageError::Request(status, banner) => self.message(status, &CommandLine::new("why"), &banner),
            PageError::Template(error) => html(Err(error)),
        }
    }
}
