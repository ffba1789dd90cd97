//! Token authentication, CSRF protection and security headers for the web console.

use std::path::PathBuf;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;
use cookie::Cookie;
use hmac::{Hmac, Mac};
use sha2::Sha256;
use subtle::ConstantTimeEq;
use tokio::sync::Mutex;

use crate::config::console::{ConsoleSettings, is_loopback_host};

const COOKIE_NAME: &str = "outbox_console";

/// Restricts resources and form targets to the console's own origin, and forbids framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Decides whether a request is authenticated and comes from the console's own pages.
pub(super) struct Auth {
    /// The HMAC key for session cookies and CSRF tokens. Each process generates its own key, so other
    /// processes reject these cookies and tokens.
    secret: [u8; 32],
    token_file: Option<PathBuf>,
    hosts: Vec<String>,
    /// A request with a wrong token is delayed while it holds this lock, so the delays of concurrent requests
    /// cannot overlap.
    failure_lock: Mutex<()>,
}

impl Auth {
    pub(super) fn new(settings: &ConsoleSettings) -> Self {
        Self {
            secret: rand::random(),
            token_file: settings.token_file.clone(),
            hosts: settings.hosts.clone(),
            failure_lock: Mutex::new(()),
        }
    }

    /// Returns the HMAC of `text` in hex. `purpose` keeps CSRF tokens and session cookies distinct.
    fn sign(&self, purpose: &str, text: &str) -> String {
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.secret).expect("HMAC accepts keys of any length");
        for part in [purpose.as_bytes(), b"\0", text.as_bytes()] {
            mac.update(part);
        }
        mac.finalize().into_bytes().iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Returns the CSRF token. Every form that changes data must include it.
    pub(super) fn csrf_token(&self) -> String {
        self.sign("page", "")
    }

    pub(super) fn is_csrf_token(&self, token: &str) -> bool {
        constant_time_eq(token, &self.csrf_token())
    }

    /// Returns whether the `Host` header is allowed. If no access token is configured, only loopback names
    /// are allowed, to prevent DNS rebinding.
    pub(super) fn is_known_host(&self, headers: &HeaderMap) -> bool {
        let host = header_text(headers, &header::HOST);
        let name =
            if host.ends_with(']') { host } else { host.rsplit_once(':').map_or(host, |(name, _)| name) };
        self.token_file.is_some() || is_loopback_host(name)
    }

    /// Returns whether the request's origin is the console itself or one of `console.hosts`.
    pub(super) fn is_same_origin(&self, headers: &HeaderMap) -> bool {
        let (origin, host) = (header_text(headers, &header::ORIGIN), header_text(headers, &header::HOST));
        let site = headers.get("sec-fetch-site").and_then(|value| value.to_str().ok());
        let Some((_, authority)) = origin.split_once("://") else { return false };
        let is_here = |known: &str| authority.eq_ignore_ascii_case(known);
        site.is_none_or(|site| site == "same-origin")
            && (is_here(host) || self.hosts.iter().any(|known| is_here(known)))
    }

    pub(super) async fn delay_failure(&self) {
        let _one_at_a_time = self.failure_lock.lock().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }

    /// Reads the token file on every call, so that the token can be rotated without a restart.
    pub(super) fn token(&self) -> Option<String> {
        let file = self.token_file.as_ref()?;
        let token = std::fs::read_to_string(file).unwrap_or_default();
        Some(token.trim().to_owned())
    }

    /// Returns the session cookie's value, which is valid until the token changes or the process exits.
    fn session(&self, token: &str) -> String {
        self.sign("session", token)
    }

    /// Returns the `Set-Cookie` value for a successful sign-in.
    pub(super) fn session_cookie(&self, token: &str) -> String {
        format!("{COOKIE_NAME}={}; Path=/; HttpOnly; SameSite=Lax", self.session(token))
    }

    /// Compares the hashes of two tokens, so that timing does not reveal the expected token's length.
    pub(super) fn is_same_token(&self, given: &str, expected: &str) -> bool {
        constant_time_eq(&self.session(given), &self.session(expected))
    }

    /// Accepts a bearer token or a session cookie. An empty or unreadable token file denies all access.
    pub(super) fn is_authenticated(&self, headers: &HeaderMap) -> bool {
        let Some(token) = self.token() else { return true };
        if token.is_empty() {
            return false;
        }
        let bearer = header_text(headers, &header::AUTHORIZATION).strip_prefix("Bearer ").unwrap_or_default();
        let cookies = header_text(headers, &header::COOKIE);
        let cookie = Cookie::split_parse(cookies).flatten().find(|cookie| cookie.name() == COOKIE_NAME);
        self.is_same_token(bearer, &token)
            || cookie.is_some_and(|cookie| constant_time_eq(cookie.value(), &self.session(&token)))
    }
}

/// Adds the security headers to every response.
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

pub(super) fn header_text<'h>(headers: &'h HeaderMap, name: &HeaderName) -> &'h str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn constant_time_eq(left: &str, right: &str) -> bool {
    left.as_bytes().ct_eq(right.as_bytes()).into()
}
