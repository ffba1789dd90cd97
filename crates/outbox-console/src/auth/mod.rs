//! Token authentication, CSRF protection and security headers for the web console.

pub(super) mod throttle;

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;
use cookie::Cookie;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use subtle::ConstantTimeEq;
use time::{Duration, OffsetDateTime};

use self::throttle::{Throttle, Throttled};
use crate::settings::ConsoleSettings;
use crate::token::AccessToken;

const SESSION_LIFETIME: Duration = Duration::days(7);

/// Maximum number of session cookies that a process remembers as verified.
const MAX_VERIFIED_SESSIONS: usize = 10_000;

/// Browsers share cookies between the ports of a host, so each token has its own cookie, whose name starts with this.
const COOKIE_PREFIX: &str = "outbox_console";

/// Only this many of a request's session cookies are checked, starting with the newest.
const MAX_SESSIONS: usize = 8;

/// Restricts resources and form targets to the console's own origin, and forbids framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The reason why a request is not authenticated.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Denied {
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
pub(crate) struct Auth {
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
    pub(crate) fn new(settings: &ConsoleSettings) -> Self {
        Self {
            process_key: rand::random(),
            token: settings.token.clone(),
            hosts: settings.hosts.clone(),
            throttle: Throttle::new(),
            verified_sessions: Mutex::default(),
        }
    }

    /// Returns the CSRF token. Every form that changes data must include it.
    pub(crate) fn csrf_token(&self) -> String {
        let token = self.token().ok();
        sign(token.as_ref().map_or(&self.process_key, |token| token.as_bytes()), "page", "")
    }

    pub(crate) fn is_csrf_token(&self, token: &str) -> bool {
        constant_time_eq(token, &self.csrf_token())
    }

    /// Checks that the request's origin is the console itself or one of `console.hosts`.
    pub(crate) fn check_origin(&self, headers: &HeaderMap) -> Result<(), String> {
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
    pub(crate) async fn authenticate(&self, headers: &HeaderMap) -> Result<(), Denied> {
        let token = self.token()?;
        let sessions: Vec<String> =
            sessions_of(headers).into_iter().take(MAX_SESSIONS).map(|(_, session)| session).collect();
        if self.has_valid_session(&sessions, &token).await? {
            return Ok(());
        }
        if let Some(bearer) = header_text(headers, &header::AUTHORIZATION).strip_prefix("Bearer ")
            && self.is_token(bearer, &token).await?
        {
            return Ok(());
        }
        Err(if sessions.is_empty() { Denied::NotSignedIn } else { Denied::SessionEnded })
    }

    /// Verifies a submitted token, and returns the `Set-Cookie` values that start a session and delete the oldest others. The
    /// browser's `Origin` header shows whether it reached the proxy over TLS.
    pub(crate) async fn sign_in(
        &self,
        given: &str,
        base: &str,
        headers: &HeaderMap,
    ) -> Result<Vec<String>, Denied> {
        let token = self.token()?;
        if !self.is_token(given, &token).await? {
            return Err(Denied::NotSignedIn);
        }
        let session = new_session(&token, OffsetDateTime::now_utc() + SESSION_LIFETIME);
        self.remember(&session);
        let secure =
            if header_text(headers, &header::ORIGIN).starts_with("https://") { "; Secure" } else { "" };
        let own = cookie_name(&token);
        let others = sessions_of(headers).into_iter().filter(|(name, _)| *name != own);
        let deleted = others.skip(MAX_SESSIONS - 1).map(|(name, _)| expired_cookie(&name, base));
        Ok(deleted
            .chain([format!("{own}={session}; Path={base}/; HttpOnly; SameSite=Lax{secure}")])
            .collect())
    }

    /// Returns the `Set-Cookie` values that delete this console's session.
    pub(crate) fn sign_out(&self, base: &str, headers: &HeaderMap) -> Result<Vec<String>, Denied> {
        let token = self.token()?;
        let own = sessions_of(headers).into_iter().filter(|(_, session)| is_signed(session, &token));
        Ok(own.map(|(name, _)| expired_cookie(&name, base)).collect())
    }

    /// Compares the hashes of two tokens, so that timing does not reveal the expected token's length.
    async fn is_token(&self, given: &str, token: &str) -> Result<bool, Throttled> {
        let hash = |text| sign(&self.process_key, "token", text);
        let is_valid = self.throttle.check(1, || constant_time_eq(&hash(given), &hash(token))).await?;
        // The throttle also limits the rate of this warning.
        if !is_valid {
            tracing::warn!("the web console rejected a token");
        }
        Ok(is_valid)
    }

    /// Ignores the cookies' names. Acting on a name before the throttle would confirm the token that it was derived from.
    async fn has_valid_session(&self, sessions: &[String], token: &str) -> Result<bool, Throttled> {
        let now = OffsetDateTime::now_utc().unix_timestamp();
        let current: Vec<&String> = sessions.iter().filter(|session| expiry(session) > Some(now)).collect();
        let valid = current.iter().find(|session| is_signed(session, token));
        if current.is_empty() || valid.is_some_and(|session| self.verified_sessions().contains(*session)) {
            return Ok(valid.is_some());
        }
        self.throttle.check(current.len() as u32, || valid.is_some()).await?;
        Ok(valid.inspect(|session| self.remember(session)).is_some())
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
    hex::encode(mac.finalize().into_bytes())
}

/// Returns a cookie value of the form `EXPIRY.NONCE.SIGNATURE`. The nonce prevents anyone from deriving an
/// already verified cookie from a guessed token.
fn new_session(token: &str, expires: OffsetDateTime) -> String {
    let claims = format!("{}.{:032x}", expires.unix_timestamp(), rand::random::<u128>());
    format!("{claims}.{}", sign(token.as_bytes(), "session", &claims))
}

fn expiry(session: &str) -> Option<i64> {
    session.split_once('.')?.0.parse().ok()
}

fn is_signed(session: &str, token: &str) -> bool {
    session.rsplit_once('.').is_some_and(|(claims, signature)| {
        constant_time_eq(signature, &sign(token.as_bytes(), "session", claims))
    })
}

fn cookie_name(token: &str) -> String {
    format!("{COOKIE_PREFIX}_{}", &sign(token.as_bytes(), "cookie", "")[..8])
}

/// Returns the names and values of the request's session cookies, newest first.
fn sessions_of(headers: &HeaderMap) -> Vec<(String, String)> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
    let cookies = lines
        .flat_map(Cookie::split_parse)
        .flatten()
        .filter(|cookie| cookie.name().starts_with(COOKIE_PREFIX));
    let mut sessions: Vec<_> =
        cookies.map(|cookie| (cookie.name().to_owned(), cookie.value().to_owned())).collect();
    sessions.sort_by_key(|(_, session)| std::cmp::Reverse(expiry(session)));
    sessions
}

fn expired_cookie(name: &str, base: &str) -> String {
    format!("{name}=; Path={base}/; Max-Age=0")
}

/// Adds the security headers to every response.
pub(crate) async fn headers(mut response: Response) -> Response {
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

pub(crate) fn header_text<'h>(headers: &'h HeaderMap, name: &HeaderName) -> &'h str {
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
        assert_eq!(auth.has_valid_session(&[current], "t").await, Ok(true));
        assert_eq!(auth.has_valid_session(&[format!("9{expired}"), expired], "t").await, Ok(false));
    }
}
