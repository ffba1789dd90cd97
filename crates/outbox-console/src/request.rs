//! The console as one request sees it: the path prefix and user name from the proxy, and the page layout.

use std::convert::Infallible;
use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use minijinja::Value;
use outbox_admin::actions::bulk::operator_name;
use outbox_admin::command_line::CommandLine;
use outbox_admin::command_line::context::add_to_message;
use outbox_admin::status::view::View;
use outbox_store::StoreError;
use time::OffsetDateTime;

use super::auth::header_text;
use super::render::{Banner, PageError, context, html};
use super::settings::parse_base_path;
use super::state::Console;

const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// Longer user names are truncated.
const MAX_USER_CHARS: usize = 200;

/// The shared [`Console`], together with the details of one request.
///
/// Rust code uses paths from the console's root, such as `/events`. [`Self::redirect`] and the templates
/// prepend the base path.
#[derive(Clone)]
pub(super) struct ConsoleRequest {
    console: Arc<Console>,
    /// The path under which the browser reaches the console, without a trailing slash. Empty at the root.
    pub(super) base: String,
    user: Option<String>,
}

impl FromRequestParts<Arc<Console>> for ConsoleRequest {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, console: &Arc<Console>) -> Result<Self, Infallible> {
        let settings = &console.settings;
        let forwarded = || parse_base_path(header_text(&parts.headers, &FORWARDED_PREFIX));
        Ok(Self {
            console: Arc::clone(console),
            base: settings.base_path.as_deref().or_else(forwarded).unwrap_or_default().to_owned(),
            user: settings.user_header.as_ref().and_then(|name| user_name(&parts.headers, name)),
        })
    }
}

/// Reads the user's name. If the header is repeated, the last value is the one that the proxy added.
fn user_name(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    let value = String::from_utf8_lossy(headers.get_all(name).iter().next_back()?.as_bytes());
    let user: String = value.trim().chars().filter(|c| !c.is_control()).take(MAX_USER_CHARS).collect();
    (!user.is_empty()).then_some(user)
}

impl Deref for ConsoleRequest {
    type Target = Console;

    fn deref(&self) -> &Console {
        &self.console
    }
}

impl ConsoleRequest {
    /// Returns the name that the audit log records for this request's actions.
    pub(super) fn operator(&self) -> String {
        match &self.user {
            Some(user) => format!("{user} (console)"),
            None => format!("console of {}", operator_name()),
        }
    }

    /// Redirects to a page of the console.
    pub(super) fn redirect(&self, path: &str) -> Response {
        Redirect::to(&format!("{}{path}", self.base)).into_response()
    }

    /// Returns the base path for templates. It has been validated, so it needs no escaping.
    pub(super) fn base_value(&self) -> Value {
        Value::from_safe_string(self.base.clone())
    }

    /// Returns the status snapshot if the outbox tables are not locked. Otherwise, redirects to the overview
    /// page, which explains the lock. Call this before querying events.
    pub(super) async fn unlocked_view(&self) -> Result<Arc<View>, Response> {
        let view = self.view().await.map_err(|error| self.error_page(error.into()))?;
        if view.is_locked { Err(self.redirect("/")) } else { Ok(view) }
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
            base => self.base_value(),
            user => self.user,
            page,
            equivalent,
            banner,
            failed,
            now => OffsetDateTime::now_utc().unix_timestamp(),
            has_endpoints => self.has_endpoints(),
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

    /// Renders the page for an unknown URL. It shows no data, so it needs no authentication.
    pub(super) fn not_found(&self) -> Response {
        let banner =
            Banner::new("look", "Page not found.", "Check the address, or open one of the pages above.");
        // Omit the equivalent command, because it contains this process's `--config` and `--set` options.
        let now = OffsetDateTime::now_utc().unix_timestamp();
        let values = context! { title => banner.title, banner, now, base => self.base_value() };
        (StatusCode::NOT_FOUND, html(self.pages.render("message.html", values))).into_response()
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
