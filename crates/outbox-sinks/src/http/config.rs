use std::collections::BTreeMap;
use std::iter;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use serde::{Deserialize, Serialize};

use super::Http;
use super::concurrency::Pace;
use super::connection::Endpoint;
use super::resolver::{self, PrivateAddress};
use crate::Sink;
use crate::error::OptionError;
use crate::options::{self, TlsFiles};
use crate::reload::{Renewable, Renewed};
use crate::secret::{Secret, SecretUrl};

/// Most requests on their way at once: as many connections.
const MOST_CONCURRENCY: u32 = 1024;

/// Options of the HTTP sink.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Where events are posted to: `https://…` or `http://…`. A user and password in it are sent as basic authentication.
    pub url: SecretUrl,
    /// `whsec_` and base64 of 24 to 64 bytes, or `whsk_` and base64 of a private ed25519 key: what requests are signed
    /// with. Several, separated by white space, sign side by side while receivers change from one to the other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signing_secret: Option<Secret>,
    /// Sent as `Authorization: Bearer …`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer_token: Option<Secret>,
    /// Sent as basic authentication, with `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Goes with `username`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Secret>,
    /// Further headers of every request. No event can set one of the same name.
    #[serde(default)]
    pub headers: BTreeMap<String, Secret>,
    /// Most requests on their way at once, over all queues; one connection each. 1 to 1024.
    #[serde(default = "concurrency", deserialize_with = "options::lenient")]
    pub concurrency: u32,
    /// Longest time for name, connection and TLS.
    #[serde(default = "connect_timeout", with = "humantime_serde")]
    pub connect_timeout: Duration,
    /// Longest time from the request to the head of its response. The queue's `publish_timeout` bounds it too.
    #[serde(default = "request_timeout", with = "humantime_serde")]
    pub request_timeout: Duration,
    /// Connect to loopback, private, link-local and other addresses that are not public.
    #[serde(default, deserialize_with = "options::lenient")]
    pub allow_private_addresses: bool,
    /// A proxy for everything: `http://host:port`. It looks the name up, so it is the one that must refuse private
    /// addresses. `HTTP_PROXY` and the like are not looked at.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<SecretUrl>,
    /// PEM file of who may sign the receiver's certificate, instead of those the system trusts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// PEM file of the client's certificate, with `key_file`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_file: Option<PathBuf>,
    /// PEM file of the client's private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_file: Option<PathBuf>,
}

fn concurrency() -> u32 {
    16
}

fn connect_timeout() -> Duration {
    Duration::from_secs(5)
}

fn request_timeout() -> Duration {
    Duration::from_secs(15)
}

impl Renewable for Config {
    fn secrets(&mut self) -> Vec<&mut Secret> {
        let options = [&mut self.signing_secret, &mut self.bearer_token, &mut self.password];
        iter::once(self.url.as_secret()).chain(options.into_iter().flatten()).collect()
    }

    fn files(&self) -> Vec<&Path> {
        self.tls_files().named()
    }
}

impl Config {
    /// Makes the sink. Reads the certificates that are named, connects to nothing.
    ///
    /// # Errors
    /// One line that names the sink and the option that cannot be used.
    pub fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        self.check_limits().map_err(|problem| format!("sinks.{name}: {problem}"))?;
        let endpoint = Renewed::new(name, self, Endpoint::new)?;
        Ok(Arc::new(Http {
            endpoint,
            request_timeout: self.request_timeout,
            concurrency: self.concurrency as usize,
            pace: Pace::new(self.concurrency as usize),
        }))
    }

    fn check_limits(&self) -> Result<(), OptionError> {
        if !(1..=MOST_CONCURRENCY).contains(&self.concurrency) {
            return Err(format!(
                "`concurrency` = {} is not allowed: 1 to {MOST_CONCURRENCY}, where 16 is the default",
                self.concurrency
            )
            .into());
        }
        for (option, value) in
            [("connect_timeout", self.connect_timeout), ("request_timeout", self.request_timeout)]
        {
            if value.is_zero() {
                return Err(format!("`{option}` is zero: write a time such as \"5s\"").into());
            }
        }
        Ok(())
    }

    /// The URL, with user and password still in it.
    pub(super) fn target(&self) -> Result<Url, OptionError> {
        let example = "write `https://host/path`";
        let mut url = Url::parse(self.url.expose())
            .map_err(|error| format!("`url` = \"{}\" is no URL: {error}; {example}", self.url))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(format!(
                "`url` has the scheme `{}`, allowed are https and http; {example}",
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

    pub(super) fn tls_files(&self) -> TlsFiles<'_> {
        TlsFiles::new(&self.ca_file, &self.cert_file, &self.key_file)
    }
}
