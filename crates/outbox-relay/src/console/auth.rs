//! Who may see the page, and that a change comes from it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Form, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use minijinja::context;
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;

use super::{Console, render};
use crate::config::console::{ConsoleSettings, is_own_name};

const COOKIE_NAME: &str = "outbox_console";

/// Only what comes from here is loaded, sent or framed.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Drawn at the start, and never told.
pub(super) struct Auth {
    secret: [u8; 32],
    needs_token: bool,
    hosts: Vec<String>,
    /// Who guesses a token waits, one after the other.
    failure_lock: Mutex<()>,
}

impl Auth {
    pub(super) fn new(settings: &ConsoleSettings) -> Self {
        Self {
            secret: rand::random(),
            needs_token: settings.token_file.is_some(),
            hosts: settings.hosts.clone(),
            failure_lock: Mutex::new(()),
        }
    }

    fn sign(&self, purpose: &str, text: &str) -> String {
        let mut hash = Sha256::new();
        for part in [&self.secret[..], purpose.as_bytes(), b"\0", text.as_bytes()] {
            hash.update(part);
        }
        hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Stands in each form: who has it has read a page.
    pub(super) fn csrf_token(&self) -> String {
        self.sign("page", "")
    }

    pub(super) fn is_csrf_token(&self, token: &str) -> bool {
        // Compared by their hashes, which tell nothing by the time it takes.
        self.sign("compared", token) == self.sign("compared", &self.csrf_token())
    }

    /// A page that another site has led the browser to by a name of its own is not shown to it.
    fn is_known_host(&self, headers: &HeaderMap) -> bool {
        let host = text(headers, &header::HOST);
        let name =
            if host.ends_with(']') { host } else { host.rsplit_once(':').map_or(host, |(name, _)| name) };
        self.needs_token || is_own_name(name)
    }

    /// A change must come from a page of this very address, or of the proxy's.
    fn is_same_origin(&self, headers: &HeaderMap) -> bool {
        let (origin, host) = (text(headers, &header::ORIGIN), text(headers, &header::HOST));
        let site = headers.get("sec-fetch-site").and_then(|value| value.to_str().ok());
        let Some((_, authority)) = origin.split_once("://") else { return false };
        let is_here = |known: &str| authority.eq_ignore_ascii_case(known);
        site.is_none_or(|site| site == "same-origin")
            && (is_here(host) || self.hosts.iter().any(|known| is_here(known)))
    }

    async fn delay_failure(&self) {
        let _one_at_a_time = self.failure_lock.lock().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn text<'h>(headers: &'h HeaderMap, name: &HeaderName) -> &'h str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

impl Console {
    /// The token that the file has now.
    fn token(&self) -> Option<String> {
        let file = self.settings.token_file.as_ref()?;
        let token = std::fs::read_to_string(file).unwrap_or_default();
        Some(token.trim().to_owned())
    }

    /// A cookie's value: good until the token changes, or the process ends.
    fn session(&self, token: &str) -> String {
        self.auth.sign("session", token)
    }

    fn is_authenticated(&self, headers: &HeaderMap) -> bool {
        let Some(token) = self.token() else { return true };
        if token.is_empty() {
            return false;
        }
        let bearer = text(headers, &header::AUTHORIZATION).strip_prefix("Bearer ").unwrap_or_default();
        let cookies = text(headers, &header::COOKIE);
        let cookie =
            cookies.split(';').find_map(|one| one.trim().strip_prefix(COOKIE_NAME)?.strip_prefix('='));
        let session = self.session(&token);
        self.session(bearer) == session || cookie == Some(session.as_str())
    }
}

/// Lets those in who may come.
pub(super) async fn check(State(console): State<Arc<Console>>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    if !console.auth.is_known_host(headers) {
        let text = format!(
            "This page is not served under the name {:?}. If a proxy does that, add the name to console.hosts.",
            text(headers, &header::HOST)
        );
        return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
    }
    if !console.is_authenticated(headers) {
        if headers.contains_key(header::AUTHORIZATION) {
            console.auth.delay_failure().await;
        }
        let next = request.uri().path_and_query().map_or("/", |page| page.as_str()).to_owned();
        return login_page(&console, StatusCode::UNAUTHORIZED, &next);
    }
    if request.method() == Method::POST && !console.auth.is_same_origin(headers) {
        return (StatusCode::FORBIDDEN, "This request does not come from a page of the console.")
            .into_response();
    }
    next.run(request).await
}

/// `next` is the page that was asked for.
fn login_page(console: &Console, status: StatusCode, next: &str) -> Response {
    let page =
        console.pages.render("login.html", context! { wrong => status == StatusCode::FORBIDDEN, next });
    (status, render::html(page)).into_response()
}

/// Takes a token, and gives a cookie for it.
pub(super) async fn login(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    Form(fields): Form<HashMap<String, String>>,
) -> Response {
    let given = fields.get("token").map(|token| token.trim()).unwrap_or_default();
    let token = console.token().unwrap_or_default();
    // Only a page of ours.
    let is_page = |next: &&String| next.starts_with('/') && !next.starts_with("//") && !next.contains('\\');
    let next = fields.get("next").filter(is_page).map_or("/", String::as_str);
    if !console.auth.is_known_host(&headers)
        || !console.auth.is_same_origin(&headers)
        || token.is_empty()
        || console.session(given) != console.session(&token)
    {
        console.auth.delay_failure().await;
        return login_page(&console, StatusCode::FORBIDDEN, next);
    }
    let cookie = format!("{COOKIE_NAME}={}; Path=/; HttpOnly; SameSite=Lax", console.session(&token));
    ([(header::SET_COOKIE, cookie)], Redirect::to(next)).into_response()
}

/// What every answer says to the browser.
pub(super) async fn headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    let mut set = |name: &'static str, value: &'static str| {
        headers.entry(HeaderName::from_static(name)).or_insert(HeaderValue::from_static(value));
    };
    set("content-security-policy", CONTENT_SECURITY_POLICY);
    set("x-content-type-options", "nosniff");
    set("referrer-policy", "same-origin");
    set("cache-control", "no-store");
    response
}
