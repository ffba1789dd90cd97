//! The sign-in form, and the middleware that protects all other pages.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{Form, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use minijinja::context;

use super::auth::header_text;
use super::render;
use super::state::Console;

/// Rejects unknown hosts, unauthenticated requests and cross-origin POST requests.
pub(super) async fn require_access(
    State(console): State<Arc<Console>>,
    request: Request,
    next: Next,
) -> Response {
    let headers = request.headers();
    if !console.auth.is_known_host(headers) {
        let text = format!(
            "The host {:?} is not allowed. To serve the console through a proxy, add the host to console.hosts and set console.token_file.",
            header_text(headers, &header::HOST)
        );
        return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
    }
    if !console.auth.is_authenticated(headers) {
        if headers.contains_key(header::AUTHORIZATION) {
            console.auth.delay_failure().await;
        }
        let next = request.uri().path_and_query().map_or("/", |page| page.as_str()).to_owned();
        return login_page(&console, StatusCode::UNAUTHORIZED, &next);
    }
    if request.method() == Method::POST && !console.auth.is_same_origin(headers) {
        return (
            StatusCode::FORBIDDEN,
            "Cross-origin request rejected. If you use a proxy, add its host to console.hosts.",
        )
            .into_response();
    }
    next.run(request).await
}

/// Renders the sign-in form. `next` is the page to open after signing in.
fn login_page(console: &Console, status: StatusCode, next: &str) -> Response {
    let page =
        console.pages.render("login.html", context! { wrong => status == StatusCode::FORBIDDEN, next });
    (status, render::html(page)).into_response()
}

/// Verifies the submitted token and sets the session cookie.
pub(super) async fn submit(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    Form(fields): Form<HashMap<String, String>>,
) -> Response {
    let given = fields.get("token").map(|token| token.trim()).unwrap_or_default();
    let token = console.auth.token().unwrap_or_default();
    // Accept only local paths, to prevent an open redirect. Reject control characters too, because browsers
    // strip tabs and line breaks, which could turn a path into `//host`.
    let is_page = |next: &&String| {
        next.starts_with('/')
            && !next.starts_with("//")
            && !next.contains(|c: char| c == '\\' || c.is_control())
    };
    let next = fields.get("next").filter(is_page).map_or("/", String::as_str);
    if !console.auth.is_known_host(&headers)
        || !console.auth.is_same_origin(&headers)
        || token.is_empty()
        || !console.auth.is_same_token(given, &token)
    {
        console.auth.delay_failure().await;
        return login_page(&console, StatusCode::FORBIDDEN, next);
    }
    let cookie = console.auth.session_cookie(&token);
    ([(header::SET_COOKIE, cookie)], Redirect::to(next)).into_response()
}
