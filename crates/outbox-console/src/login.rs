//! The sign-in form, and the middleware that protects all other pages.

use std::collections::HashMap;

use axum::extract::{Form, Query, Request};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::auth::{Denied, expired_cookie, session_cookie};
use super::render;
use super::render::context;
use super::request::ConsoleRequest;
use super::throttle::QUEUE_TIMEOUT;
use super::token::AccessToken;

/// Rejects unauthenticated requests and cross-origin POST requests.
pub(super) async fn require_access(console: ConsoleRequest, request: Request, next: Next) -> Response {
    let (headers, is_post) = (request.headers(), request.method() == Method::POST);
    if let Err(denied) = console.auth.authenticate(headers).await {
        // A submitted form cannot be repeated by a redirect.
        let page = request.uri().path_and_query().filter(|_| !is_post).map_or("/", |page| page.as_str());
        return denial(&console, &denied, page);
    }
    if is_post && let Err(text) = console.auth.check_origin(headers) {
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    next.run(request).await
}

/// Verifies the submitted token and sets the session cookie.
pub(super) async fn submit(
    console: ConsoleRequest,
    headers: HeaderMap,
    Form(fields): Form<HashMap<String, String>>,
) -> Response {
    let next = fields.get("next").map(String::as_str).filter(|next| is_local_path(next)).unwrap_or("/");
    if let Err(text) = console.auth.check_origin(&headers) {
        return login_page(&console, StatusCode::FORBIDDEN, Some(&text), next);
    }
    sign_in(&console, &headers, fields.get("token").map_or("", String::as_str), next).await
}

/// Signs in with the link that `outbox console` has printed. A token from a file must stay out of URLs, which
/// browsers and proxies record.
pub(super) async fn follow_link(
    console: ConsoleRequest,
    headers: HeaderMap,
    Query(fields): Query<HashMap<String, String>>,
) -> Response {
    match (fields.get("token"), &console.settings.token) {
        (Some(token), AccessToken::Generated(_)) => sign_in(&console, &headers, token, "/").await,
        _ => console.redirect("/").into_response(),
    }
}

async fn sign_in(console: &ConsoleRequest, headers: &HeaderMap, token: &str, next: &str) -> Response {
    match console.auth.sign_in(token.trim()).await {
        Ok(session) => {
            let cookie = session_cookie(&session, &console.base, headers);
            ([(header::SET_COOKIE, cookie)], console.redirect(next)).into_response()
        }
        Err(Denied::NotSignedIn) => login_page(console, StatusCode::FORBIDDEN, Some("Invalid token."), next),
        Err(denied) => denial(console, &denied, next),
    }
}

/// Returns whether a redirect to `path` stays on this host. Browsers treat a backslash as a slash, and strip
/// tabs and line breaks, which could turn a path into `//host`.
fn is_local_path(path: &str) -> bool {
    path.starts_with('/') && !path.starts_with("//") && !path.contains(|c: char| c == '\\' || c.is_control())
}

/// Renders the sign-in form with the reason for the denial.
fn denial(console: &ConsoleRequest, denied: &Denied, next: &str) -> Response {
    match denied {
        Denied::NotSignedIn => login_page(console, StatusCode::UNAUTHORIZED, None, next),
        Denied::SessionEnded => {
            let text = "Your session has expired, or the token has changed. Sign in again.";
            // Delete the cookie, so that pages that refresh themselves do not keep the throttle busy.
            let cookie = [(header::SET_COOKIE, expired_cookie(&console.base))];
            (cookie, login_page(console, StatusCode::UNAUTHORIZED, Some(text), next)).into_response()
        }
        Denied::Throttled => {
            let text = "The console is receiving too many invalid tokens. Try again in a few seconds.";
            let retry = [(header::RETRY_AFTER, QUEUE_TIMEOUT.as_secs())];
            (retry, login_page(console, StatusCode::TOO_MANY_REQUESTS, Some(text), next)).into_response()
        }
        Denied::NoToken(error) => {
            tracing::warn!(error, "web console denied a request because its token file is unusable");
            let text =
                "The console cannot read a token from console.token_file. See the server log for details.";
            login_page(console, StatusCode::UNAUTHORIZED, Some(text), next)
        }
    }
}

/// Renders the sign-in form. `next` is the page to open after signing in.
fn login_page(console: &ConsoleRequest, status: StatusCode, error: Option<&str>, next: &str) -> Response {
    let has_link = matches!(console.settings.token, AccessToken::Generated(_));
    let page =
        console.pages.render("login.html", context! { base => console.base_value(), error, next, has_link });
    (status, render::html(page)).into_response()
}
