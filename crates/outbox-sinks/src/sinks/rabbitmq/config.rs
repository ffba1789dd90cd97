//! RabbitMQ sink options and their validation.

use std::iter;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use lapin::tcp::{RustlsConnector, RustlsConnectorConfig};
use lapin::uri::{AMQPScheme, AMQPUri};
use serde::Deserialize;
use tokio::sync::OnceCell;

use super::RabbitMq;
use super::address;
use super::connection::{ConnectSettings, Endpoint};
use super::properties::PropertyHeaders;
use crate::interface::Sink;
use crate::shared::error::OptionError;
use crate::shared::options::lenient;
use crate::shared::secrets::reload::{ReloadableConfig, Reloading};
use crate::shared::secrets::secret::{Secret, SecretUrl};
use crate::shared::sending::pool::Pool;
use crate::shared::tls::files::TlsFiles;

/// Options for the RabbitMQ sink. `docs/sinks/rabbitmq.md` describes them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    pub(crate) url: SecretUrl,
    pub(crate) username: Option<String>,
    pub(crate) password: Option<Secret>,
    #[serde(default)]
    pub(crate) exchange: String,
    #[serde(default, deserialize_with = "lenient")]
    pub(crate) create: bool,
    #[serde(default = "topic")]
    pub(crate) exchange_type: String,
    #[serde(default = "quorum")]
    pub(crate) queue_type: String,
    #[serde(default = "default_in_flight", deserialize_with = "lenient")]
    pub(crate) max_in_flight: usize,
    #[serde(default = "default_timeout", with = "outbox_store::duration")]
    pub(crate) connection_timeout: Duration,
    #[serde(default = "default_heartbeat", with = "outbox_store::duration")]
    pub(crate) heartbeat: Duration,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) cert_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    #[serde(default)]
    pub(crate) on_unroutable: OnUnroutable,
    #[serde(default)]
    pub(crate) property_headers: PropertyHeaders,
}

/// What happens to an event that a named exchange routes to no queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OnUnroutable {
    /// The send fails, so that a lost binding loses no events.
    #[default]
    Retry,
    /// The event counts as delivered.
    Discard,
}

fn topic() -> String {
    "topic".to_owned()
}

fn quorum() -> String {
    "quorum".to_owned()
}

fn default_in_flight() -> usize {
    256
}

fn default_timeout() -> Duration {
    Duration::from_secs(5)
}

fn default_heartbeat() -> Duration {
    Duration::from_secs(10)
}

impl ReloadableConfig for Config {
    fn secrets(&mut self) -> Vec<&mut Secret> {
        iter::once(self.url.as_secret()).chain(&mut self.password).collect()
    }

    fn files(&self) -> Vec<&Path> {
        self.tls_files().paths()
    }
}

impl Config {
    /// Builds the sink. It does not connect until it is first used.
    ///
    /// # Errors
    /// Returns a one-line message that identifies the sink and the invalid option.
    pub(crate) fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        Ok(Arc::new(self.build_sink(name)?))
    }

    fn build_sink(&self, name: &str) -> Result<RabbitMq, OptionError> {
        let invalid = |problem: &str| Err(format!("sinks.{name}: {problem}").into());
        let settings = Reloading::new(name, self, Self::settings)?;
        if self.exchange.len() > address::MAX_NAME_BYTES {
            return invalid("`exchange` is longer than 255 bytes");
        }
        if self.max_in_flight == 0 {
            return invalid("`max_in_flight` must be at least 1");
        }
        if self.connection_timeout.is_zero() {
            return invalid("`connection_timeout` must be longer than 0");
        }
        if !["classic", "quorum", "stream"].contains(&self.queue_type.as_str()) {
            let kind = &self.queue_type;
            return invalid(&format!("`queue_type` = \"{kind}\" is invalid; use classic, quorum or stream"));
        }
        self.property_headers.validate().map_err(|problem| format!("sinks.{name}: {problem}"))?;
        let endpoint =
            Endpoint { settings, timeout: self.connection_timeout, name: format!("outbox sink {name}") };
        Ok(RabbitMq { pool: Pool::new(endpoint), config: self.clone(), exchange_warnings: OnceCell::new() })
    }

    fn tls_files(&self) -> TlsFiles<'_> {
        TlsFiles::new(&self.ca_file, &self.cert_file, &self.key_file)
    }

    fn settings(&self, name: &str) -> Result<ConnectSettings, OptionError> {
        let uri = self.uri().map_err(|problem| format!("sinks.{name}: {problem}"))?;
        let encrypted = uri.scheme == AMQPScheme::AMQPS;
        self.tls_files().require_tls(name, encrypted, "amqps://")?;
        let tls = encrypted.then(|| self.tls(name)).transpose()?;
        let has_only_certificate = self.cert_file.is_some()
            && uri.authority.userinfo.username == "guest"
            && uri.query.auth_mechanism.is_none();
        Ok(ConnectSettings { uri, tls, has_only_certificate })
    }

    /// Builds a TLS connector that trusts the bundled public CAs, the system CAs and those in `ca_file`.
    fn tls(&self, name: &str) -> Result<RustlsConnector, OptionError> {
        let pem = self.tls_files().read(name)?;
        let public = RustlsConnectorConfig::new_with_webpki_root_certs();
        // Some systems have no certificate store.
        let trusted = public.clone().with_native_certs().unwrap_or(public);
        let trusted = trusted.with_parsable_certificates(pem.authorities());
        let tls = match pem.identity() {
            Some((certificate, key)) => trusted.connector_with_single_cert(certificate, key),
            None => trusted.connector_with_no_client_auth(),
        };
        Ok(tls.map_err(|error| {
            format!("sinks.{name}: `ca_file`, `cert_file` or `key_file` cannot be used: {error}")
        })?)
    }

    fn uri(&self) -> Result<AMQPUri, OptionError> {
        let text = self.url.expose();
        let mut uri: AMQPUri = text.parse().map_err(|_| {
            "`url` is not a valid AMQP URL; use amqp://user:password@host:5672/vhost (amqps:// for TLS) and \
             percent-encode special characters"
                .to_owned()
        })?;
        if uri.vhost.is_empty() {
            return Err(
                "`url` ends with `/`, which selects an empty virtual host name; for the default virtual \
                 host, remove the `/` or use `/%2F`"
                    .into(),
            );
        }
        let host_part = text.rsplit_once('@').map_or(text, |(_, host_part)| host_part);
        if let Some((address, _)) = host_part.split_once('[').and_then(|(_, rest)| rest.split_once(']')) {
            address.clone_into(&mut uri.authority.host);
        }
        if let Some(username) = &self.username {
            uri.authority.userinfo.username.clone_from(username);
        }
        if let Some(password) = &self.password {
            password.expose().clone_into(&mut uri.authority.userinfo.password);
        }
        let heartbeat = u16::try_from(self.heartbeat.as_secs()).ok().filter(|seconds| *seconds > 0);
        uri.query.heartbeat =
            Some(heartbeat.ok_or("`heartbeat` must be between 1s and 18h, in whole seconds".to_owned())?);
        Ok(uri)
    }
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;
