//! Signing in and out, and the middleware that protects all other pages.

use std::collections::HashMap;

use axum::extract::{Form, FromRequest, Query, Request};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{AppendHeaders, IntoResponse, Response};

use super::question::Params;
use crate::auth::Denied;
use crate::auth::throttle::QUEUE_TIMEOUT;
use crate::request::{ConsoleRequest, is_local_path};
use crate::token::AccessToken;
use crate::views::render;
use crate::views::render::{Banner, PageError, context};

/// Rejects unauthenticated requests and cross-origin POST requests.
pub(crate) async fn require_access(console: ConsoleRequest, request: Request, next: Next) -> Response {
    let (headers, is_post) = (request.headers(), request.method() == Method::POST);
    if let Err(denied) = console.auth.authenticate(headers).await {
        if !is_post {
            return denial(
                &console,
                &denied,
                request.uri().path_and_query().map_or("/", |page| page.as_str()),
            );
        }
        // A redirect cannot repeat a form, so it leads to the form's confirmation page.
        let form = Form::from_request(request, &()).await.ok().map(|Form(pairs)| Params::new(pairs));
        let form = form.filter(|form| !form.get("what").is_empty());
        return denial(
            &console,
            &denied,
            &form
                .and_then(|form| form.short_address().or_else(|| form.back()))
                .unwrap_or_else(|| "/".to_owned()),
        );
    }
    if is_post && let Err(text) = console.auth.check_origin(headers) {
        return console.error_page(PageError::Request(
            StatusCode::FORBIDDEN,
            Banner::new("hand", "Nothing was changed.", text),
        ));
    }
    next.run(request).await
}

/// Verifies the submitted token and sets the session cookie.
pub(crate) async fn submit(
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
pub(crate) async fn follow_link(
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
    match console.auth.sign_in(token.trim(), &console.base, headers).await {
        Ok(cookies) => redirect_with(console, cookies, next),
        Err(Denied::NotSignedIn) => login_page(console, StatusCode::FORBIDDEN, Some("Invalid token."), next),
        Err(denied) => denial(console, &denied, next),
    }
}

pub(crate) async fn sign_out(console: ConsoleRequest, headers: HeaderMap) -> Response {
    match console.auth.sign_out(&console.base, &headers) {
        Ok(cookies) => redirect_with(&console, cookies, "/"),
        Err(denied) => denial(&console, &denied, "/"),
    }
}

fn redirect_with(console: &ConsoleRequest, cookies: Vec<String>, next: &str) -> Response {
    (AppendHeaders(cookies.into_iter().map(|cookie| (header::SET_COOKIE, cookie))), console.redirect(next))
        .into_response()
}

/// Renders the sign-in form with the reason for the denial.
fn denial(console: &ConsoleRequest, denied: &Denied, next: &str) -> Response {
    match denied {
        Denied::NotSignedIn => login_page(console, StatusCode::UNAUTHORIZED, None, next),
        Denied::SessionEnded => {
            let text = "Your session has expired, or it belongs to another token. Sign in again.";
            login_page(console, StatusCode::UNAUTHORIZED, Some(text), next)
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
    let page = console.pages.render(
        "login.html",
        context! { base => console.base_value(), error, next, has_link, is_action => console.is_action },
    );
    (status, render::html(page)).into_response()
}
