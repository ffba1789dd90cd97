//! The `[tracing]` table.

use std::collections::BTreeMap;

use outbox_sinks::secret::{Secret, SecretUrl};
use serde::{Deserialize, Serialize};

const OFF: &str = "off";

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct TracingOptions {
    /// The base URL of a collector that accepts OTLP over HTTP, or `"off"`.
    pub endpoint: SecretUrl,
    pub service_name: String,
    pub headers: BTreeMap<String, Secret>,
}

impl Default for TracingOptions {
    fn default() -> Self {
        Self { endpoint: SecretUrl::new(OFF), service_name: "outbox".to_owned(), headers: BTreeMap::new() }
    }
}

impl TracingOptions {
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.endpoint.expose() != OFF
    }
}
