//! Reads and checks an endpoint's row, and builds its requests.
//!
//! Customers can read these errors in the delivery log. They contain no secrets, no part of a URL except its origin, and nothing
//! about the relay's network or configuration.

use std::collections::{HashMap, HashSet};

use outbox_store::routing::{Endpoint, EndpointHealth, ORIGIN_HEADER, TENANT_HEADER};
use outbox_store::{Store, StoreError};
use reqwest::{Request, Url};
use time::OffsetDateTime;
use tokio::time::Instant;

use super::EndpointOptions;
use super::health::Version;
use super::limiter::Limiter;
use crate::interface::Message;
use crate::interface::headers::CONTENT_TYPE;
use crate::shared::error::Unsendable;
use crate::shared::secrets::secret::Secret;
use crate::sinks::http::message::Template;

/// The only headers of a message that a customer gets.
const SENT_HEADERS: [&str; 4] =
    [CONTENT_TYPE, "outbox-event-type", ORIGIN_HEADER, outbox_store::STORE_HEADER];

/// An endpoint as one batch has read it.
pub(super) struct Target {
    pub(super) health: EndpointHealth,
    pub(super) version: Version,
    /// The error says why no request can be sent.
    pub(super) address: Result<Address, String>,
}

pub(super) struct Address {
    pub(super) origin: String,
    template: Template,
}

/// Reads those of the endpoints that exist, and passes their health to the limiter.
pub(super) async fn read_endpoints(
    store: &dyn Store,
    limiter: &Limiter,
    ids: impl Iterator<Item = &str>,
) -> Result<Vec<Endpoint>, StoreError> {
    // Ids are ASCII. Other text could fail the whole query in a database with another encoding.
    let ids: HashSet<&str> = ids.filter(|id| id.is_ascii()).collect();
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let began = Instant::now();
    let endpoints = store.routing().endpoints(ids.into_iter().map(str::to_owned).collect()).await?;
    limiter.state().connections.update(&endpoints, began);
    Ok(endpoints)
}

impl Target {
    pub(super) fn new(endpoint: Endpoint, options: &EndpointOptions) -> Self {
        Self {
            version: Version::of(&endpoint),
            address: Address::new(&endpoint.url, endpoint.secret, options),
            health: endpoint.health,
        }
    }

    /// Returns the endpoint of a message, or why the message must become a dead letter.
    pub(super) fn of<'t>(
        message: &Message<'_>,
        targets: &'t HashMap<String, Self>,
    ) -> Result<&'t Self, String> {
        let id = message
            .destination
            .as_deref()
            .ok_or("the event names no endpoint; only fan-out should write to this queue")?;
        let target = targets.get(id).ok_or_else(|| format!("the endpoint {id:?} does not exist"))?;
        let (_, tenant) = (message.headers.iter().find(|(name, _)| name == TENANT_HEADER))
            .ok_or("the event names no tenant; only fan-out should write to this queue")?;
        let problem = match &target.health {
            health if *tenant != health.tenant => "belongs to another tenant",
            health if health.queue != message.queue => "belongs to another queue",
            health if health.disabled_at.is_some() => "is disabled",
            _ => return Ok(target),
        };
        Err(format!("the endpoint {id:?} {problem}"))
    }
}

impl Address {
    fn new(url: &str, secret: String, options: &EndpointOptions) -> Result<Self, String> {
        let invalid = |problem: String| {
            format!("the endpoint's URL is invalid: {problem}; use the form https://host/path")
        };
        let parsed = Url::parse(url).map_err(|error| invalid(error.to_string()))?;
        if !matches!(parsed.scheme(), "http" | "https") {
            return Err(invalid("its scheme is neither https nor http".to_owned()));
        }
        let (origin, mut config) = (parsed.origin().ascii_serialization(), options.config(url));
        // This checks IP addresses, which the resolver never sees. Parsing has converted them from any notation.
        let url = config.target().map_err(|_| blocked(&origin))?;
        config.signing_secret = Some(Secret::new(secret));
        let template = Template::new(&config, &url).map_err(
            |_| "the endpoint's secret is invalid: use whsec_ followed by 24 to 64 bytes in base64",
        )?;
        Ok(Self { origin, template })
    }

    pub(super) fn request(&self, message: &Message<'_>, now: OffsetDateTime) -> Result<Request, Unsendable> {
        let mut message = Message { destination: None, ..message.clone() };
        message.headers.retain(|(name, _)| SENT_HEADERS.contains(&&**name));
        self.template.request(&message, now)
    }
}

pub(super) fn blocked(origin: &str) -> String {
    format!("{origin} is blocked or unknown: no public address was found for its host")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "whsec_MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0";

    fn error(url: &str, secret: &str) -> Option<String> {
        Address::new(url, secret.to_owned(), &EndpointOptions::default()).err()
    }

    #[test]
    fn a_private_address_is_blocked_in_every_notation() {
        let hosts = "127.0.0.1 127.1 2130706433 0x7f000001 0177.0.0.1 0x7f.1 127.0.0.1. %31%32%37.0.0.1 １２７。０。０。１ 0 10.1.2.3 \
            0xa9fea9fe 169.254.169.254 [::1] [::] [0:0:0:0:0:ffff:7f00:1] [::ffff:10.0.0.1] [fe80::1] [fd00::1] [64:ff9b::a00:1] \
            LocalHost localhost. a.localhost example.com@127.0.0.1 127.0.0.1\\@example.com 127.0.0.1#@example.com";
        for host in hosts.split_whitespace() {
            let error = error(&format!("https://{host}/hook"), SECRET);
            assert!(error.as_ref().is_some_and(|error| error.contains("is blocked")), "{host}: {error:?}");
        }
        for public in ["example.com", "1.1.1.1:8443", "[2606:4700::1111]", "127.0.0.1@example.com"] {
            assert_eq!(error(&format!("https://{public}/hook"), SECRET), None, "{public}");
        }
    }

    #[test]
    fn errors_reveal_neither_the_secret_nor_the_path() {
        for (url, secret, words) in [
            ("https://example.com/hunter2", "hunter2", "secret is invalid"),
            ("https://user:hunter2@10.0.0.1/hunter2?hunter2", SECRET, "https://10.0.0.1 is blocked"),
            ("file:///hunter2", SECRET, "scheme"),
            ("example.com/hunter2", SECRET, "URL is invalid"),
        ] {
            let error = error(url, secret).unwrap();
            assert!(error.contains(words) && !error.contains("hunter2"), "{error}");
        }
    }
}
