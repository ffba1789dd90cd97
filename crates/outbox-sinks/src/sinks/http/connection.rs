//! Builds the HTTP clients, including their proxy and TLS settings.

use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, ClientBuilder, Identity, Proxy, Url};

use super::Config;
use super::message::Template;
use super::resolver::Resolver;
use crate::shared::error::OptionError;

/// How long to keep an idle connection. Many servers close idle connections after 5 s, and a request sent at
/// that moment is lost. A shorter timeout makes the client close the connection first.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The client's default of 100 is too few for servers that set many cookies.
const MAX_RESPONSE_HEADERS: usize = 1000;

/// The HTTP clients and request settings for one webhook URL.
pub(super) struct Endpoint {
    pub(super) client: Client,
    /// A client that opens a new connection for each request.
    pub(super) unpooled_client: Client,
    pub(super) template: Template,
    /// The scheme, host and port of the receiver and any proxy. Unlike the full URLs, this is safe to log.
    pub(super) origin: String,
    pub(super) connect_timeout: Duration,
    /// Whether the receiver's URL uses unencrypted HTTP.
    pub(super) is_plain: bool,
}

impl Endpoint {
    pub(super) fn new(config: &Config, name: &str) -> Result<Self, OptionError> {
        let with_sink_name = |problem: OptionError| format!("sinks.{name}: {problem}");
        let url = &config.target().map_err(with_sink_name)?;
        let template = Template::new(config, url).map_err(with_sink_name)?;
        let client = client(config, name, url, config.concurrency as usize)?;
        let unpooled_client = self::client(config, name, url, 0)?;
        let mut origin = url.origin().ascii_serialization();
        if let Some(proxy) = config.proxy.as_ref().and_then(|proxy| Url::parse(proxy.expose()).ok()) {
            origin = format!("{origin} through the proxy {}", proxy.origin().ascii_serialization());
        }
        let (connect_timeout, is_plain) = (config.connect_timeout, url.scheme() == "http");
        Ok(Self { client, unpooled_client, template, origin, connect_timeout, is_plain })
    }
}

/// Builds an HTTP client. `idle` is the maximum number of unused connections in its pool.
pub(crate) fn client(config: &Config, name: &str, url: &Url, idle: usize) -> Result<Client, OptionError> {
    // reqwest panics if the process has no default crypto provider.
    crate::shared::tls::install_crypto_provider();
    let builder = Client::builder()
        .http1_only()
        // The status decides the result, so a malformed header must not turn an accepted request into a failure.
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http1_allow_spaces_after_header_name_in_responses(true)
        .http1_ignore_invalid_headers_in_responses(true)
        .http1_max_headers(MAX_RESPONSE_HEADERS)
        .redirect(Policy::none())
        .referer(false)
        .retry(reqwest::retry::never())
        .connect_timeout(config.connect_timeout)
        .pool_idle_timeout(IDLE_TIMEOUT)
        .pool_max_idle_per_host(idle)
        // Allow private IP addresses when a proxy is configured. The client then connects only to the proxy,
        // which is trusted and may be on a private network.
        .dns_resolver(Resolver::new(config.allow_private_addresses || config.proxy.is_some()));
    let builder = with_proxy(name, builder, config)?;
    let builder = with_tls(name, builder, config, url)?;
    Ok(builder.build().map_err(|error| {
        let causes = super::errors::causes(&error);
        format!("sinks.{name}: cannot set up TLS{causes}; check `ca_file`, `cert_file`, `key_file`")
    })?)
}

fn with_proxy(name: &str, builder: ClientBuilder, config: &Config) -> Result<ClientBuilder, OptionError> {
    let Some(proxy) = &config.proxy else { return Ok(builder.no_proxy()) };
    let is_http = ["http://", "https://"].iter().any(|scheme| proxy.expose().starts_with(scheme));
    match Proxy::all(proxy.expose()) {
        Ok(proxy) if is_http => Ok(builder.proxy(proxy)),
        _ => {
            Err(format!("sinks.{name}: `proxy` = \"{proxy}\" is not a valid HTTP proxy URL; use the form `http://host:port`")
                .into())
        }
    }
}

fn with_tls(
    name: &str,
    builder: ClientBuilder,
    config: &Config,
    url: &Url,
) -> Result<ClientBuilder, OptionError> {
    let files = config.tls_files();
    let pem = files.read(name)?;
    let via_tls = config.proxy.as_ref().is_some_and(|proxy| proxy.expose().starts_with("https://"));
    if url.scheme() == "http" && !via_tls {
        files.require_tls(name, false, "https://")?;
        // Plain HTTP needs no CA certificates. Loading them would fail on a system that has none installed.
        return Ok(builder.tls_certs_only([]));
    }
    let builder = match &pem.ca {
        None => builder,
        Some(ca) => {
            let certificates = Certificate::from_pem_bundle(ca).unwrap_or_default();
            if certificates.is_empty() {
                return Err(format!("sinks.{name}: `ca_file` contains no PEM certificate").into());
            }
            builder.tls_certs_only(certificates)
        }
    };
    Ok(match &pem.client {
        None => builder,
        Some((cert, key)) => {
            let both = [cert.as_slice(), b"\n", key.as_slice()].concat();
            let identity = Identity::from_pem(&both).map_err(|_| {
                format!("sinks.{name}: `cert_file` and `key_file` must contain a PEM certificate and key")
            })?;
            builder.identity(identity)
        }
    })
}
