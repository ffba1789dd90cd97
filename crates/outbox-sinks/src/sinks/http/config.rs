//! Defines and validates the HTTP sink's configuration.

use std::collections::BTreeMap;
use std::iter;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use serde::Deserialize;

use super::Http;
use super::resolver::{self, PrivateAddress};
use crate::interface::Sink;
use crate::shared::error::OptionError;
use crate::shared::options;
use crate::shared::secrets::reload::ReloadableConfig;
use crate::shared::secrets::secret::{Secret, SecretUrl};
use crate::shared::tls::files::TlsFiles;

/// The configuration of the HTTP sink.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// The `https://` or `http://` URL to post events to. Credentials in it are sent as basic authentication.
    pub(crate) url: SecretUrl,
    /// The key that signs requests. An HMAC key is `whsec_` followed by 24 to 64 bytes in base64. An Ed25519
    /// private key is `whsk_` followed by the key in base64. To rotate keys, list several separated by
    /// whitespace. Requests then carry one signature per key.
    pub(crate) signing_secret: Option<Secret>,
    /// Sent as `Authorization: Bearer …`.
    pub(crate) bearer_token: Option<Secret>,
    /// The user name for basic authentication.
    pub(crate) username: Option<String>,
    /// The password for basic authentication. Requires `username`.
    pub(crate) password: Option<Secret>,
    /// Additional headers for every request. Events cannot set headers with the same names.
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, Secret>,
    /// The maximum number of requests in flight across all queues, from 1 to 1024. Each request uses one
    /// connection.
    #[serde(default = "concurrency", deserialize_with = "options::lenient")]
    pub(crate) concurrency: u32,
    /// The timeout for DNS resolution, connecting and the TLS handshake together.
    #[serde(default = "connect_timeout", with = "outbox_store::duration")]
    pub(crate) connect_timeout: Duration,
    /// The timeout for receiving the response headers. The queue's `publish_timeout` also applies.
    #[serde(default = "request_timeout", with = "outbox_store::duration")]
    pub(crate) request_timeout: Duration,
    /// Whether to allow connections to loopback, private, link-local and other non-public addresses.
    #[serde(default, deserialize_with = "options::lenient")]
    pub(crate) allow_private_addresses: bool,
    /// A proxy for all requests, as `http://host:port`. The relay cannot see which address the proxy resolves
    /// a host name to, so configure the proxy to block private addresses. Environment variables such as
    /// `HTTP_PROXY` are ignored.
    pub(crate) proxy: Option<SecretUrl>,
    /// A PEM file with the CA certificates to trust instead of the system's trust store.
    pub(crate) ca_file: Option<PathBuf>,
    /// A PEM file with the client certificate. Requires `key_file`.
    pub(crate) cert_file: Option<PathBuf>,
    /// A PEM file with the private key of the client certificate.
    pub(crate) key_file: Option<PathBuf>,
}

fn concurrency() -> u32 {
    16
}

pub(crate) fn connect_timeout() -> Duration {
    Duration::from_secs(5)
}

pub(crate) fn request_timeout() -> Duration {
    Duration::from_secs(15)
}

impl ReloadableConfig for Config {
    fn secrets(&mut self) -> Vec<&mut Secret> {
        let options = [&mut self.signing_secret, &mut self.bearer_token, &mut self.password];
        iter::once(self.url.as_secret()).chain(options.into_iter().flatten()).collect()
    }

    fn files(&self) -> Vec<&Path> {
        self.tls_files().paths()
    }
}

impl Config {
    /// Creates the sink and loads its certificates, without connecting.
    ///
    /// # Errors
    /// Returns an error if an option is invalid. The error names the sink and the option.
    pub(crate) fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        options::check_request_limits(
            self.concurrency,
            concurrency(),
            self.connect_timeout,
            self.request_timeout,
        )
        .map_err(|problem| format!("sinks.{name}: {problem}"))?;
        Ok(Arc::new(Http::new(name, self)?))
    }

    /// Parses and validates `url`. The result still contains any credentials.
    pub(crate) fn target(&self) -> Result<Url, OptionError> {
        let example = "use the form `https://host/path`";
        let mut url = Url::parse(self.url.expose())
            .map_err(|error| format!("`url` = \"{}\" is not a valid URL: {error}; {example}", self.url))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(format!(
                "`url` has the scheme `{}`, but only https and http are supported; {example}",
                url.scheme()
            )
            .into());
        }
        url.set_fragment(None);
        let host = url.host_str().unwrap_or_default();
        if !self.allow_private_addresses && resolver::is_private_host(host) {
            return Err(format!("`url`: {}", PrivateAddress::of_host(host)).into());
        }
        Ok(url)
    }

    pub(crate) fn tls_files(&self) -> TlsFiles<'_> {
        TlsFiles::new(&self.ca_file, &self.cert_file, &self.key_file)
    }
}
