//! The `[tracing]` table.

use std::collections::BTreeMap;

use outbox_sinks::secret::{Secret, SecretUrl};
use serde::{Deserialize, Serialize, Serializer};

const OFF: &str = "off";
pub(crate) const DEFAULT_SERVICE_NAME: &str = "outbox";

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct TracingOptions {
    /// The base URL of a collector that accepts OTLP over HTTP, `"env"` or `"off"`.
    pub endpoint: SecretUrl,
    /// Overrides the environment's service name, but only if it is set.
    #[serde(serialize_with = "serialize_service_name")]
    pub service_name: Option<String>,
    pub headers: BTreeMap<String, Secret>,
}

impl Default for TracingOptions {
    fn default() -> Self {
        Self { endpoint: SecretUrl::new(OFF), service_name: None, headers: BTreeMap::new() }
    }
}

impl TracingOptions {
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.endpoint.expose() != OFF
    }
}

fn serialize_service_name<S: Serializer>(name: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(name.as_deref().unwrap_or(DEFAULT_SERVICE_NAME))
}
