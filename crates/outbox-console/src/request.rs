//! The console as one request sees it: the path prefix and user name from the proxy, and the page layout.

use std::convert::Infallible;
use std::ops::Deref;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use minijinja::Value;
use outbox_admin::actions::bulk::operator_name;
use outbox_admin::command_line::CommandLine;
use outbox_admin::command_line::context::add_to_message;
use outbox_admin::status::view::View;
use outbox_store::StoreError;
use time::OffsetDateTime;

use super::auth::header_text;
use super::settings::parse_base_path;
use super::state::Console;
use super::views::render::{Banner, PageError, context, html};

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
    /// The page of the console that the request came from, unless that is the requested page.
    previous: Option<String>,
    /// Whether the request submits a form that could change something.
    pub(super) is_action: bool,
}

impl FromRequestParts<Arc<Console>> for ConsoleRequest {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, console: &Arc<Console>) -> Result<Self, Infallible> {
        let settings = &console.settings;
        let forwarded = || parse_base_path(header_text(&parts.headers, &FORWARDED_PREFIX));
        let base = settings.base_path.as_deref().or_else(forwarded).unwrap_or_default().to_owned();
        let referrer = header_text(&parts.headers, &header::REFERER).parse::<Uri>().unwrap_or_default();
        let previous = referrer.path_and_query().and_then(|page| page.as_str().strip_prefix(&base));
        Ok(Self {
            console: Arc::clone(console),
            previous: previous.filter(|page| is_local_path(page) && parts.uri != *page).map(str::to_owned),
            is_action: parts.uri.path() == "/do",
            base,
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

/// Returns whether a link to `path` stays on this host. Browsers treat a backslash as a slash, and strip
/// tabs and line breaks, which could turn a path into `//host`.
pub(super) fn is_local_path(path: &str) -> bool {
    path.starts_with('/') && !path.starts_with("//") && !path.contains(|c: char| c == '\\' || c.is_control())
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
        view: &View,
        values: Value,
    ) -> Response {
        let failed = view.queues.iter().any(|queue| queue.failed > 0).then(|| view.failed_count(None));
        let values = context! { page, failed, has_tenants => !view.tenants.is_empty(), ..values };
        self.framed(template, equivalent, banner, values)
    }

    fn framed(&self, template: &str, equivalent: &CommandLine, banner: &Banner, values: Value) -> Response {
        let frame = context! {
            title => banner.title,
            base => self.base_value(),
            user => self.user,
            equivalent,
            banner,
            now => OffsetDateTime::now_utc().unix_timestamp(),
            has_endpoints => self.has_endpoints(),
            actions => self.settings.actions,
            csrf_token => self.auth.csrf_token(),
            ..values
        };
        html(self.pages.render(template, frame))
    }

    /// Renders a page whose filter form has an invalid field, with the user's input in `form`. Any other error gets an error page.
    pub(super) fn form_error(
        &self,
        template: &str,
        page: &str,
        view: &View,
        error: PageError,
        form: Value,
    ) -> Response {
        let PageError::Invalid(invalid) = error else { return self.error_page(error) };
        let (command, banner) = (
            CommandLine::new("why"),
            Banner::new("warn", &invalid.title, "Correct the field, and search again."),
        );
        (invalid.status, self.page(template, page, &command, &banner, view, context! { invalid, ..form }))
            .into_response()
    }

    /// Renders the page for an unknown URL. It shows no data, so it needs no authentication.
    pub(super) fn not_found(&self) -> Response {
        let banner = Banner::new("look", "Page not found.", "Check the address.");
        // Omit the equivalent command, because it contains this process's `--config` and `--set` options.
        let now = OffsetDateTime::now_utc().unix_timestamp();
        let values = context! { title => banner.title, banner, now, base => self.base_value() };
        (StatusCode::NOT_FOUND, html(self.pages.render("message.html", values))).into_response()
    }

    pub(super) fn error_page(&self, error: PageError) -> Response {
        self.error_page_with(error, &[])
    }

    /// Renders an error page with labelled links to the next steps. It also links to the previous page and to the overview.
    pub(super) fn error_page_with(&self, error: PageError, links: &[(&str, String)]) -> Response {
        let (status, command, banner) = match error {
            PageError::Store(error) => {
                let title = match &error {
                    StoreError::Unavailable(_) => "The database is unavailable.",
                    StoreError::Conflict(_) => "The database is busy.",
                    _ => "The database rejected the request.",
                };
                let mut banner = Banner::new("bad", title, add_to_message(&error.to_string()));
                banner.lines.push(format!("For details, run `{}`.", CommandLine::new("check")));
                (StatusCode::SERVICE_UNAVAILABLE, "check", banner)
            }
            PageError::Request(status, banner) => (status, "why", banner),
            PageError::Invalid(invalid) => {
                (invalid.status, "why", Banner::new("warn", invalid.title, invalid.text))
            }
            PageError::Template(error) => return html(Err(error)),
        };
        let mut links = links.to_vec();
        if links.iter().all(|(label, _)| *label != "Back") {
            links.extend(self.previous.clone().filter(|page| page != "/").map(|page| ("Back", page)));
        }
        (status, self.framed("message.html", &CommandLine::new(command), &banner, context! { links }))
            .into_response()
    }
}
