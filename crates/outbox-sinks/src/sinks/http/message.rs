//! Builds the HTTP request for a message.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{
    AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, USER_AGENT,
};
use reqwest::{Method, Request, Url};
use time::OffsetDateTime;

use super::Config;
use super::sign::Signer;
use crate::interface::headers::attribute_value;
use crate::interface::{Header, Message};
use crate::shared::error::{OptionError, Unsendable};
use crate::shared::options::decoded;
use crate::shared::secrets::secret::Secret;

const DESTINATION: HeaderName = HeaderName::from_static("outbox-destination");
const WEBHOOK_ID: HeaderName = HeaderName::from_static("webhook-id");
const WEBHOOK_TIMESTAMP: HeaderName = HeaderName::from_static("webhook-timestamp");
const WEBHOOK_SIGNATURE: HeaderName = HeaderName::from_static("webhook-signature");

/// Events must not set these headers, because they control the connection or the signature. For example, a
/// second `content-length` could split one request into two.
const RESERVED_HEADERS: [&str; 14] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

/// The maximum number of headers that the sink and the HTTP client add to a message's own headers.
const MAX_ADDED_HEADERS: usize = 8;

/// The URL, headers and signing keys shared by all requests.
pub(crate) struct Template {
    url: Url,
    /// The headers from the configuration. Events cannot set headers with the same names.
    headers: HeaderMap,
    signer: Signer,
}

impl Template {
    pub(crate) fn new(config: &Config, url: &Url) -> Result<Self, OptionError> {
        let mut headers = HeaderMap::new();
        for (name, value) in &config.headers {
            let (name, value) = configured_header(name, value)?;
            headers.insert(name, value);
        }
        if let Some(value) = authorization(config, url)? {
            if headers.contains_key(AUTHORIZATION) {
                return Err(
                    "`authorization` in `headers` conflicts with other credentials; keep one of them".into(),
                );
            }
            headers.insert(AUTHORIZATION, value);
        }
        let mut url = url.clone();
        // Removing the credentials cannot fail for a URL with a host.
        let _ = url.set_username("");
        let _ = url.set_password(None);
        Ok(Self { url, headers, signer: Signer::new(config.signing_secret.as_ref())? })
    }

    pub(super) fn is_signed(&self) -> bool {
        self.signer.signs()
    }

    /// Builds a HEAD request, which tests the receiver without side effects.
    pub(super) fn probe(&self) -> Request {
        let mut request = Request::new(Method::HEAD, self.url.clone());
        *request.headers_mut() = self.headers.clone();
        request
    }

    /// Builds and signs the POST request for a message.
    ///
    /// # Errors
    /// Returns an error if a header is invalid or reserved. The error names the header.
    pub(crate) fn request(&self, message: &Message<'_>, now: OffsetDateTime) -> Result<Request, Unsendable> {
        let mut request = Request::new(Method::POST, self.url.clone());
        let headers = request.headers_mut();
        *headers = self.headers.clone();
        // Reserve the space once, to avoid rehashing as the map grows.
        headers.reserve(message.headers.len() + MAX_ADDED_HEADERS);
        self.add_headers(headers, message)?;
        headers
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static(concat!("outbox/", env!("CARGO_PKG_VERSION"))));

        let (id, timestamp) = (message.qualified_id(), now.unix_timestamp());
        let body = message.body.clone().unwrap_or_default();
        if self.signer.signs() {
            headers.insert(
                WEBHOOK_SIGNATURE,
                value(&WEBHOOK_SIGNATURE, &self.signer.sign(&id, timestamp, &body))?,
            );
        }
        headers.insert(WEBHOOK_ID, value(&WEBHOOK_ID, &id)?);
        headers.insert(WEBHOOK_TIMESTAMP, timestamp.into());
        if body.is_empty() {
            // The HTTP client omits `Content-Length` for an empty body, but some receivers respond with 411
            // if the header is missing.
            headers.insert(CONTENT_LENGTH, 0.into());
        }
        *request.body_mut() = Some(body.into());
        Ok(request)
    }

    /// Checks a message that has only the relay's own headers.
    pub(super) fn validate_headers(&self, message: &Message<'_>) -> Result<(), Unsendable> {
        let is_taken = |name: &str| name != CONTENT_TYPE && self.headers.contains_key(name);
        if let Some((name, _)) = message.headers.iter().find(|(name, _)| is_taken(name)) {
            return Err(
                format!("the envelope sets header {name:?}; remove it from the sink's `headers`").into()
            );
        }
        self.add_headers(&mut HeaderMap::new(), message)
    }

    fn add_headers(&self, headers: &mut HeaderMap, message: &Message<'_>) -> Result<(), Unsendable> {
        for (header, text) in message.parts() {
            let (name, text) = match header {
                // A configured content type overrides that of the event.
                Header::ContentType if headers.contains_key(CONTENT_TYPE) => continue,
                Header::ContentType => (CONTENT_TYPE, text.into()),
                Header::Attribute(name) => (self.event_header(&format!("ce-{name}"))?, attribute_value(text)),
                Header::Other(name) => (self.event_header(name)?, text.into()),
            };
            let value = value(&name, &text)?;
            headers.append(name, value);
        }
        if message.body.is_none() {
            // Omit the content type, so that the receiver can tell a tombstone (no payload) from an empty
            // payload.
            headers.remove(CONTENT_TYPE);
        }
        if let Some(destination) = &message.destination {
            headers.insert(DESTINATION, destination_value(destination)?);
        }
        Ok(())
    }

    fn event_header(&self, text: &str) -> Result<HeaderName, Unsendable> {
        let name = HeaderName::from_bytes(text.as_bytes()).map_err(|_| {
            format!(
                "header {text:?} has a name that HTTP does not allow; use letters, digits and !#$%&'*+-.^_`|~"
            )
        })?;
        if RESERVED_HEADERS.contains(&name.as_str()) || self.headers.contains_key(&name) {
            return Err(format!(
                "header {text:?} cannot be set by an event because the sink reserves it; rename it"
            )
            .into());
        }
        Ok(name)
    }
}

pub(super) fn destination_value(destination: &str) -> Result<HeaderValue, Unsendable> {
    value(&DESTINATION, destination)
}

/// Converts text to a header value. Non-ASCII bytes are sent unchanged.
fn value(name: &HeaderName, text: &str) -> Result<HeaderValue, Unsendable> {
    Ok(HeaderValue::from_bytes(text.as_bytes()).map_err(|_| {
        let at = text.bytes().position(|byte| (byte < b' ' && byte != b'\t') || byte == 0x7f);
        format!(
            "header \"{name}\" has the control character {:#04x} in its value, which HTTP does not allow",
            at.map_or(0, |at| text.as_bytes()[at])
        )
    })?)
}

fn configured_header(name: &str, secret: &Secret) -> Result<(HeaderName, HeaderValue), OptionError> {
    let known = HeaderName::from_bytes(name.as_bytes())
        .ok()
        .filter(|name| !RESERVED_HEADERS.contains(&name.as_str()) && !name.as_str().starts_with("outbox-"))
        .ok_or_else(|| {
            format!("`headers` cannot contain {name:?}: the name is invalid or reserved by the sink")
        })?;
    let mut value = HeaderValue::from_bytes(secret.expose().as_bytes())
        .map_err(|_| format!("`headers`: the value of {name:?} has a control character"))?;
    value.set_sensitive(true);
    Ok((known, value))
}

fn authorization(config: &Config, url: &Url) -> Result<Option<HeaderValue>, OptionError> {
    let in_url = !url.username().is_empty() || url.password().is_some();
    let named = config.username.is_some() || config.password.is_some();
    if u8::from(in_url) + u8::from(named) + u8::from(config.bearer_token.is_some()) > 1 {
        return Err("credentials are set more than once; keep one source: `bearer_token`, `username`/`password`, or `url`"
            .into());
    }
    let text = if let Some(token) = &config.bearer_token {
        format!("Bearer {}", token.expose())
    } else if in_url {
        basic(&decoded(url.username()), &decoded(url.password().unwrap_or_default()))
    } else if named {
        let Some(username) = &config.username else {
            return Err("`password` needs `username`".into());
        };
        basic(username, config.password.as_ref().map(Secret::expose).unwrap_or_default())
    } else {
        return Ok(None);
    };
    let mut value = HeaderValue::from_str(&text)
        .map_err(|_| "`bearer_token` contains a character that is not allowed in HTTP headers".to_owned())?;
    value.set_sensitive(true);
    Ok(Some(value))
}

fn basic(username: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{username}:{password}")))
}

#[cfg(test)]
#[path = "message_tests.rs"]
mod tests;
