//! Token authentication, CSRF protection and security headers for the web console.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;
use cookie::Cookie;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use subtle::ConstantTimeEq;
use time::{Duration, OffsetDateTime};

use super::settings::ConsoleSettings;
use super::throttle::{Throttle, Throttled};
use super::token::AccessToken;

const SESSION_LIFETIME: Duration = Duration::days(7);

/// Maximum number of session cookies that a process remembers as verified.
const MAX_VERIFIED_SESSIONS: usize = 10_000;

const COOKIE_NAME: &str = "outbox_console";

/// Restricts resources and form targets to the console's own origin, and forbids framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The reason why a request is not authenticated.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Denied {
    /// The request has no credentials, or a wrong token.
    NotSignedIn,
    /// The session cookie has expired, or was signed with another token.
    SessionEnded,
    /// The credentials were not checked, because too many wrong ones are arriving.
    Throttled,
    /// The token file has become unreadable or empty. Contains the error message.
    NoToken(String),
}

impl From<Throttled> for Denied {
    fn from(_: Throttled) -> Self {
        Self::Throttled
    }
}

/// Decides whether a request is authenticated and comes from the console's own pages.
///
/// The access token is the HMAC key of session cookies and CSRF tokens, so all replicas that share the token
/// accept them.
pub(super) struct Auth {
    /// The HMAC key for comparing tokens, and for CSRF tokens while the token file is unusable.
    process_key: [u8; 32],
    token: AccessToken,
    hosts: Vec<String>,
    throttle: Throttle,
    /// Anyone can sign a cookie with a guessed token, so new cookies are throttled like tokens. The cookies
    /// in this set bypass the throttle, so that guessing does not slow down users who are signed in.
    verified_sessions: Mutex<HashSet<String>>,
}

impl Auth {
    pub(super) fn new(settings: &ConsoleSettings) -> Self {
        Self {
            process_key: rand::random(),
            token: settings.token.clone(),
            hosts: settings.hosts.clone(),
            throttle: Throttle::new(),
            verified_sessions: Mutex::default(),
        }
    }

    /// Returns the CSRF token. Every form that changes data must include it.
    pub(super) fn csrf_token(&self) -> String {
        let token = self.token().ok();
        sign(token.as_ref().map_or(&self.process_key, |token| token.as_bytes()), "page", "")
    }

    pub(super) fn is_csrf_token(&self, token: &str) -> bool {
        constant_time_eq(token, &self.csrf_token())
    }

    /// Checks that the request's origin is the console itself or one of `console.hosts`.
    pub(super) fn check_origin(&self, headers: &HeaderMap) -> Result<(), String> {
        let (origin, host) = (header_text(headers, &header::ORIGIN), header_text(headers, &header::HOST));
        if headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin") {
            return Err("Cross-origin request rejected: another site submitted this form.".to_owned());
        }
        let Some((_, authority)) = origin.split_once("://") else {
            return Err("Cross-origin request rejected: the request has no usable Origin header. If you use a proxy, let it forward that header.".to_owned());
        };
        let is_here = |known: &str| authority.eq_ignore_ascii_case(known);
        if is_here(host) || self.hosts.iter().any(|known| is_here(known)) {
            return Ok(());
        }
        Err(format!(
            "Cross-origin request rejected: {origin} is not listed in console.hosts. If that is the address of your proxy, add {authority:?} to console.hosts. An entry must include the port if the address has one."
        ))
    }

    fn token(&self) -> Result<String, Denied> {
        self.token.read().map_err(Denied::NoToken)
    }

    /// Accepts a session cookie or a bearer token. An empty or unreadable token file denies all access.
    pub(super) async fn authenticate(&self, headers: &HeaderMap) -> Result<(), Denied> {
        let token = self.token()?;
        let session = session_of(headers);
        if let Some(session) = &session
            && self.is_valid_session(session, &token).await?
        {
            return Ok(());
        }
        if let Some(bearer) = header_text(headers, &header::AUTHORIZATION).strip_prefix("Bearer ")
            && self.is_token(bearer, &token).await?
        {
            return Ok(());
        }
        Err(if session.is_some() { Denied::SessionEnded } else { Denied::NotSignedIn })
    }

    /// Verifies a submitted token, and returns the value of a new session cookie.
    pub(super) async fn sign_in(&self, given: &str) -> Result<String, Denied> {
        let token = self.token()?;
        if !self.is_token(given, &token).await? {
            return Err(Denied::NotSignedIn);
        }
        let session = new_session(&token, OffsetDateTime::now_utc() + SESSION_LIFETIME);
        self.remember(&session);
        Ok(session)
    }

    /// Compares the hashes of two tokens, so that timing does not reveal the expected token's length.
    async fn is_token(&self, given: &str, token: &str) -> Result<bool, Throttled> {
        let hash = |text| sign(&self.process_key, "token", text);
        let is_valid = self.throttle.check(|| constant_time_eq(&hash(given), &hash(token))).await?;
        // The throttle also limits the rate of this warning.
        if !is_valid {
            tracing::warn!("the web console rejected a token");
        }
        Ok(is_valid)
    }

    async fn is_valid_session(&self, session: &str, token: &str) -> Result<bool, Throttled> {
        let Some((claims, signature)) = session.rsplit_once('.') else { return Ok(false) };
        let expires = claims.split_once('.').and_then(|(expires, _)| expires.parse::<i64>().ok());
        if expires.is_none_or(|expires| expires <= OffsetDateTime::now_utc().unix_timestamp()) {
            return Ok(false);
        }
        let is_signed = || constant_time_eq(signature, &sign(token.as_bytes(), "session", claims));
        if self.verified_sessions().contains(session) {
            return Ok(is_signed());
        }
        let is_valid = self.throttle.check(is_signed).await?;
        if is_valid {
            self.remember(session);
        }
        Ok(is_valid)
    }

    fn remember(&self, session: &str) {
        let mut verified = self.verified_sessions();
        if verified.len() >= MAX_VERIFIED_SESSIONS {
            verified.clear();
        }
        verified.insert(session.to_owned());
    }

    fn verified_sessions(&self) -> MutexGuard<'_, HashSet<String>> {
        self.verified_sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the HMAC of `text` in hex. `purpose` keeps CSRF tokens and session cookies distinct.
fn sign(key: &[u8], purpose: &str, text: &str) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    for part in [purpose.as_bytes(), b"\0", text.as_bytes()] {
        mac.update(part);
    }
    mac.finalize().into_bytes().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a cookie value of the form `EXPIRY.NONCE.SIGNATURE`. The nonce prevents anyone from deriving an
/// already verified cookie from a guessed token.
fn new_session(token: &str, expires: OffsetDateTime) -> String {
    let claims = format!("{}.{:032x}", expires.unix_timestamp(), rand::random::<u128>());
    format!("{claims}.{}", sign(token.as_bytes(), "session", &claims))
}

/// Returns the request's session cookie. Browsers send the cookie with the most specific path first.
fn session_of(headers: &HeaderMap) -> Option<String> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
    let cookie = lines.flat_map(Cookie::split_parse).flatten().find(|cookie| cookie.name() == COOKIE_NAME)?;
    Some(cookie.value().to_owned())
}

/// Returns the `Set-Cookie` value that starts a session. The browser's `Origin` header shows whether it
/// reached the proxy over TLS.
pub(super) fn session_cookie(session: &str, base: &str, headers: &HeaderMap) -> String {
    let secure = if header_text(headers, &header::ORIGIN).starts_with("https://") { "; Secure" } else { "" };
    format!("{COOKIE_NAME}={session}; Path={base}/; HttpOnly; SameSite=Lax{secure}")
}

/// Returns the `Set-Cookie` value that deletes the session cookie.
pub(super) fn expired_cookie(base: &str) -> String {
    format!("{COOKIE_NAME}=; Path={base}/; Max-Age=0")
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

#[cfg(test)]
mod tests {
    use super::*;

    fn auth() -> Auth {
        Auth::new(&ConsoleSettings::default())
    }

    #[tokio::test]
    async fn a_session_expires_and_cannot_be_extended() {
        let (auth, now) = (auth(), OffsetDateTime::now_utc());
        let (current, expired) =
            (new_session("t", now + Duration::HOUR), new_session("t", now - Duration::HOUR));
        assert_eq!(auth.is_valid_session(&current, "t").await, Ok(true));
        assert_eq!(auth.is_valid_session(&expired, "t").await, Ok(false));
        assert_eq!(auth.is_valid_session(&format!("9{expired}"), "t").await, Ok(false));
    }
}
