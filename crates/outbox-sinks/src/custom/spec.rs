//! Builds a custom sink from its table in the configuration, and again when a secret or certificate is rotated.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::panic::{RefUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::adapter::{Instance, PANIC_ERROR, adapt, printable};
use super::custom_sink::CustomSink;
use crate::interface::Sink;
use crate::shared::secrets::reload::{ReloadableConfig, Reloading};
use crate::shared::secrets::secret::Secret;

/// The options whose files are watched, in addition to the files of secrets. A sink may write to other files.
const WATCHED_OPTIONS: [&str; 4] = ["ca_file", "cert_file", "key_file", "credentials_file"];

/// The bounds preserve the auto traits of the public `SinkSpec`.
type Build = dyn Fn(&str) -> Result<Arc<dyn Sink>, String> + Send + Sync + RefUnwindSafe;

/// The configuration of a custom sink.
#[derive(Clone)]
pub(crate) struct CustomSpec {
    pub(crate) kind: &'static str,
    build: Arc<Build>,
}

impl CustomSpec {
    /// `table` must deserialize as `O`. `is_secret` selects the options that have the type [`Secret`].
    pub(crate) fn new<O: DeserializeOwned + 'static, S: CustomSink, E: Display + 'static>(
        kind: &'static str,
        create: fn(O) -> Result<S, E>,
        table: &impl Serialize,
        is_secret: impl Fn(&str) -> bool,
    ) -> Result<Self, String> {
        let values = serde_json::to_value(table).map_err(|error| error.to_string())?;
        let secrets = (values.as_object().into_iter().flatten())
            .filter(|(option, _)| is_secret(option))
            .filter_map(|(option, value)| Some((option.clone(), Secret::deserialize(value).ok()?)))
            .collect();
        let table = Table { values, secrets };
        let build = move |name: &str| {
            crate::shared::tls::install_crypto_provider();
            let instance = Reloading::new(name, &table, move |table: &Table, name: &str| {
                catch_unwind(|| table.instance(create))
                    .unwrap_or_else(|_| Err(PANIC_ERROR.to_owned()))
                    .map_err(|error| format!("sinks.{name}: {error}").into())
            })?;
            Ok(adapt(kind, instance))
        };
        Ok(Self { kind, build: Arc::new(build) })
    }

    pub(crate) fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        (self.build)(name)
    }
}

impl fmt::Debug for CustomSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CustomSpec").field("kind", &self.kind).finish_non_exhaustive()
    }
}

#[derive(Clone)]
struct Table {
    values: Value,
    secrets: BTreeMap<String, Secret>,
}

impl Table {
    fn instance<O: DeserializeOwned, S: CustomSink, E: Display>(
        &self,
        create: fn(O) -> Result<S, E>,
    ) -> Result<Instance<S>, String> {
        let mut values = self.values.clone();
        for (option, secret) in &self.secrets {
            values[option] = secret.expose().into();
        }
        let secrets: Vec<_> = self.secrets.values().cloned().collect();
        // The alternate format of an `anyhow` error includes its causes.
        let describe = |error: &dyn Display| printable(&format!("{error:#}"), &secrets);
        let options = O::deserialize(values).map_err(|error| describe(&error))?;
        let sink = create(options).map_err(|error| describe(&error))?;
        Instance::new(sink, secrets)
    }
}

impl ReloadableConfig for Table {
    fn secrets(&mut self) -> Vec<&mut Secret> {
        self.secrets.values_mut().collect()
    }

    fn files(&self) -> Vec<&Path> {
        WATCHED_OPTIONS.iter().filter_map(|option| self.values[option].as_str()).map(Path::new).collect()
    }
}
