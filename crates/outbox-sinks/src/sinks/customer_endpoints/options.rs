//! Defines and validates the options of an HTTP sink with `endpoints = true`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use outbox_store::Store;
use parking_lot::Mutex;
use serde::Deserialize;

use super::{Clients, Endpoints, Limiter, Proxy};
use crate::interface::Sink;
use crate::shared::options;
use crate::shared::secrets::reload::Reloading;
use crate::shared::secrets::secret::SecretUrl;
use crate::sinks::http::{Config, config};

const DEFAULT_CONCURRENCY: u32 = 256;

/// The options that all endpoints of a sink share.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EndpointOptions {
    tenant_header: String,
    #[serde(with = "outbox_store::duration_or_off")]
    pub(super) disable_after: Option<Duration>,
    #[serde(deserialize_with = "options::lenient")]
    pub(super) concurrency: u32,
    #[serde(with = "outbox_store::duration")]
    connect_timeout: Duration,
    #[serde(with = "outbox_store::duration")]
    pub(super) request_timeout: Duration,
    #[serde(deserialize_with = "options::lenient")]
    allow_private_addresses: bool,
    proxy: Option<SecretUrl>,
    ca_file: Option<PathBuf>,
}

impl Default for EndpointOptions {
    fn default() -> Self {
        Self {
            tenant_header: "tenant".to_owned(),
            disable_after: Some(Duration::from_hours(5 * 24)),
            concurrency: DEFAULT_CONCURRENCY,
            connect_timeout: config::connect_timeout(),
            request_timeout: config::request_timeout(),
            allow_private_addresses: false,
            proxy: None,
            ca_file: None,
        }
    }
}

impl EndpointOptions {
    /// The options of a sink with one URL. They would give every customer the same address or credentials.
    pub const EXCLUDED: [&str; 8] =
        ["url", "signing_secret", "bearer_token", "username", "password", "headers", "cert_file", "key_file"];

    /// Returns the name of the header that has an event's tenant.
    #[must_use]
    pub fn tenant_header(&self) -> &str {
        &self.tenant_header
    }

    /// Checks the options and loads the certificates. The returned function creates the sink.
    ///
    /// # Errors
    /// Returns an error if an option is invalid. The error names the sink and the option.
    pub fn prepare(
        &self,
        name: &str,
    ) -> Result<impl FnOnce(Arc<dyn Store>) -> Arc<dyn Sink> + Send + use<>, String> {
        self.validate().map_err(|problem| format!("sinks.{name}: {problem}"))?;
        // The scheme makes the clients load the CA certificates, which any endpoint may need.
        let clients = Reloading::new(name, &self.config("https://endpoint.invalid"), Clients::new)?;
        let (options, limiter) = (self.clone(), Arc::new(Limiter::new(self.concurrency as usize)));
        let proxy = self.proxy.as_ref().and_then(|url| Proxy::new(url.expose(), self.connect_timeout));
        let reachability = Mutex::default();
        Ok(move |store| {
            Arc::new(Endpoints { options, clients, limiter, proxy, reachability, store }) as Arc<dyn Sink>
        })
    }

    fn validate(&self) -> Result<(), String> {
        options::check_request_limits(
            self.concurrency,
            DEFAULT_CONCURRENCY,
            self.connect_timeout,
            self.request_timeout,
        )?;
        if self.tenant_header.is_empty() {
            return Err("`tenant_header` is empty; name the header that has an event's tenant".to_owned());
        }
        if self.tenant_header.to_ascii_lowercase().starts_with("outbox-") {
            return Err(
                "`tenant_header` begins with `outbox-`, which is reserved for the relay; use another name"
                    .to_owned(),
            );
        }
        if self.proxy.is_some() && !self.allow_private_addresses {
            return Err("with `proxy`, the relay cannot check the addresses of endpoints; make the proxy block private \
                        addresses, and set `allow_private_addresses = true`"
                .to_owned());
        }
        Ok(())
    }

    /// Returns the configuration of a sink that posts to one endpoint.
    pub(super) fn config(&self, url: &str) -> Config {
        Config {
            url: SecretUrl::new(url),
            signing_secret: None,
            bearer_token: None,
            username: None,
            password: None,
            headers: BTreeMap::new(),
            concurrency: self.concurrency,
            connect_timeout: self.connect_timeout,
            request_timeout: self.request_timeout,
            allow_private_addresses: self.allow_private_addresses,
            proxy: self.proxy.clone(),
            ca_file: self.ca_file.clone(),
            cert_file: None,
            key_file: None,
        }
    }
}
