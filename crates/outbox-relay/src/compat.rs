//! Public types that are kept for backward compatibility. They convert to the types that the relay now uses.
//!
//! Programs construct and match these types exhaustively, so they can never gain a field or variant. A
//! setting that these types cannot represent causes an error, so that it is not silently ignored.
#![expect(clippy::exhaustive_enums, clippy::exhaustive_structs, reason = "part of the released API")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytesize::ByteSize;
use figment::value::{Dict, Value};
use outbox_postgres::Config as PostgresConfig;
use outbox_sinks::secret::SecretUrl;
use outbox_sinks::{Sink, SinkConfig};
use outbox_sqlite::Config as SqliteConfig;
use outbox_store::{OnFailed, Ordering, Published, Store};
use outbox_sweeper::SweeperSettings;
use serde::{Deserialize, Serialize};

use crate::config::entries::Entry;
use crate::config::error::ConfigError;
use crate::config::format::{HttpOptions, QueueOptions, RelayOptions, SweeperOptions, size_text};
use crate::config::load::LoadedConfig;
use crate::config::resolve::ResolvedConfig;
use crate::config::sink_kind::{ResolvedSink, SinkKind};
use crate::pipeline::Relay;
use crate::settings::{Backoff, Envelope, EnvelopeFormat, QueueSettings, ResolvedQueue};
use crate::stores::StoreOptions;

/// The parsed configuration, with defaults for omitted settings.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The database connection settings.
    pub store: StoreConfig,
    /// The queues that this relay serves, by name.
    pub queues: BTreeMap<String, QueueConfig>,
    /// The sinks by name. The options of each sink depend on its `type`.
    pub sinks: BTreeMap<String, Dict>,
    /// The settings for recovering expired claims and deleting old events.
    pub sweeper: SweeperConfig,
    /// The settings for the health and metrics endpoints.
    pub http: HttpConfig,
    /// The settings for the relay process.
    pub relay: RelayConfig,
}

/// A `[queues.NAME]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct QueueConfig {
    /// Name of the sink under `[sinks]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sink: Option<String>,
    /// The destination template, which can refer to the event's fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// Whether events with the same ordering key are delivered in order.
    pub ordering: Ordering,
    /// The maximum number of events in one claim.
    pub batch: u32,
    /// The maximum total payload size of one claim.
    #[serde(serialize_with = "size_text")]
    pub batch_bytes: ByteSize,
    /// How long a claim lasts before the sweeper may requeue its events.
    #[serde(with = "outbox_store::duration")]
    pub lease: Duration,
    /// The time limit for publishing a batch, measured from when the relay starts to claim the batch.
    #[serde(with = "outbox_store::duration")]
    pub publish_timeout: Duration,
    /// Whether delivered events are kept or deleted.
    pub published: Published,
    /// How long delivered rows are kept. `"forever"` in the file stands for 1,000 years.
    #[serde(with = "outbox_store::duration::or_forever")]
    pub keep_for: Duration,
    /// How long dead letters are kept. `None` (`"off"` in the file) keeps them indefinitely.
    #[serde(with = "outbox_store::duration_or_off")]
    pub failed_keep_for: Option<Duration>,
    /// Whether a dead letter blocks later events with the same key.
    pub on_failed: OnFailed,
    /// The maximum number of retries, unless the event sets its own limit.
    pub max_retries: u32,
    /// The backoff between retries.
    pub retry: Backoff,
}

/// The `[sweeper]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct SweeperConfig {
    /// Time between sweeps.
    #[serde(with = "outbox_store::duration")]
    pub interval: Duration,
}

/// The `[http]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct HttpConfig {
    /// The listen address of the health and metrics endpoints, or `"off"`.
    pub listen: String,
}

/// The `[relay]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RelayConfig {
    /// The relay's name in claims and logs. The default is `HOSTNAME-PID`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The time limit for a graceful shutdown.
    #[serde(with = "outbox_store::duration")]
    pub shutdown_grace: Duration,
}

/// The `[store]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoreConfig {
    /// The database URL, which starts with `sqlite://` or `postgres://`.
    pub url: SecretUrl,
    /// The `[store.postgres]` table, which requires a PostgreSQL URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub postgres: Option<PostgresConfig>,
    /// The `[store.sqlite]` table, which requires a SQLite URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sqlite: Option<SqliteConfig>,
}

/// Implements `Default` for a public config struct, and `From` to convert the struct to its private
/// equivalent.
macro_rules! adapt_table {
    ($released:ident => $current:ident { $($field:ident),* }) => {
        impl Default for $released {
            fn default() -> Self {
                let $current { $($field,)* .. } = $current::default();
                Self { $($field),* }
            }
        }

        impl From<$released> for $current {
            #[allow(clippy::needless_update, reason = "newer settings get their defaults")]
            fn from($released { $($field),* }: $released) -> Self {
                Self { $($field,)* ..Self::default() }
            }
        }
    };
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self { url: StoreOptions::default().url, postgres: None, sqlite: None }
    }
}

impl From<StoreConfig> for StoreOptions {
    fn from(StoreConfig { url, postgres, sqlite }: StoreConfig) -> Self {
        Self { url, postgres: postgres.map(Into::into), sqlite, ..Self::default() }
    }
}

adapt_table!(QueueConfig => QueueOptions {
    sink, destination, ordering, batch, batch_bytes, lease, publish_timeout, published, keep_for,
    failed_keep_for, on_failed, max_retries, retry
});
adapt_table!(SweeperConfig => SweeperOptions { interval });
adapt_table!(HttpConfig => HttpOptions { listen });
adapt_table!(RelayConfig => RelayOptions { name, shutdown_grace });

/// A parsed configuration that has not been validated yet.
#[derive(Debug)]
pub struct Loaded {
    /// The parsed values. You can change them before you call [`Loaded::validate`].
    pub config: Config,
    /// Warnings about the configuration, such as an unknown environment variable that was ignored.
    pub warnings: Vec<String>,
    /// The configuration file that was read, if any.
    pub file: Option<PathBuf>,
    original: LoadedConfig,
}

/// Reads the file at `path` (or the first default file that exists), then the environment, then the flags.
///
/// # Errors
/// Returns one line for each unreadable file, unknown key or value of the wrong type. A setting that
/// [`Config`] cannot represent is also an error.
pub fn load(
    path: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
    sets: &[String],
) -> Result<Loaded, ConfigError> {
    let original = LoadedConfig::load(path, environment, sets)?;
    let mut values = original.explicit_values()?;
    // `Config` has no field for `[console]`. Ignore that table instead of rejecting it, because earlier
    // versions of this function accepted it.
    values.remove("console");
    // An unknown `OUTBOX_WORKERS__*` variable is only a warning, but it leaves an empty table behind.
    values.retain(|_, table| !table.as_dict().is_some_and(Dict::is_empty));
    let mut config: Config =
        Value::from(values).deserialize().map_err(|error| unsupported(&error.path.join(".")))?;
    // Copy the URL value from `original`, because that value also stores the path of `url_file`.
    config.store.url = original.config.store.url.clone();
    Ok(Loaded { config, warnings: original.warnings.clone(), file: original.file.clone(), original })
}

fn unsupported(key: &str) -> String {
    format!("{key} is not supported by `outbox_relay::config`: remove it, or run the `outbox` binary")
}

impl Loaded {
    /// Returns every effective setting and its origin, sorted by key. Secrets are redacted.
    #[must_use]
    pub fn entries(&self) -> Vec<Entry> {
        self.current().entries()
    }

    /// Validates [`Loaded::config`], and appends any new warnings to [`Loaded::warnings`].
    ///
    /// # Errors
    /// Returns every problem found, one per line.
    pub fn validate(&mut self) -> Result<Settings, ConfigError> {
        let mut current = self.current();
        let resolved = current.resolve();
        self.warnings = current.warnings;
        Ok(Settings::new(resolved?, &self.config.store)?)
    }

    /// Converts to the internal `LoadedConfig`, including the caller's changes to the public fields.
    fn current(&self) -> LoadedConfig {
        let Config { store, queues, sinks, sweeper, http, relay } = self.config.clone();
        let mut current = self.original.clone();
        current.warnings.clone_from(&self.warnings);
        current.config.store = store.into();
        current.config.queues = queues.into_iter().map(|(name, queue)| (name, queue.into())).collect();
        current.config.sinks = sinks;
        current.config.sweeper = sweeper.into();
        current.config.http = http.into();
        current.config.relay = relay.into();
        current
    }
}

/// A validated configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The database connection settings.
    pub store: StoreSettings,
    /// The queues to serve, sorted by name. The list may be empty.
    pub queues: Vec<QueueSettings>,
    /// The sinks by name.
    pub sinks: BTreeMap<String, SinkSettings>,
    /// Time between sweeps.
    pub sweep_interval: Duration,
    /// The listen address of the health and metrics endpoints, or `None` if they are disabled.
    pub listen: Option<String>,
    /// This relay's name in claims and logs.
    pub relay: String,
    /// The time limit for a graceful shutdown.
    pub shutdown_grace: Duration,
}

/// The validated settings of one sink.
#[derive(Clone, Debug)]
pub struct SinkSettings {
    /// The sink's type and options.
    pub config: SinkConfig,
    /// The message format for this sink.
    pub envelope: Envelope,
}

/// A database engine and its settings.
#[derive(Clone, Debug)]
pub enum Engine {
    /// PostgreSQL
    Postgres(PostgresConfig),
    /// SQLite
    Sqlite(SqliteConfig),
}

/// The validated database settings.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    /// The database URL, including any password.
    pub url: SecretUrl,
    /// The engine that the URL selects.
    pub engine: Engine,
}

impl Settings {
    fn new(resolved: ResolvedConfig, store: &StoreConfig) -> Result<Self, String> {
        let engine = match resolved.store.engine {
            "postgres" => Engine::Postgres(store.postgres.clone().unwrap_or_default()),
            "sqlite" => Engine::Sqlite(store.sqlite.clone().unwrap_or_default()),
            other => return Err(unsupported(&format!("a store.url for {other}"))),
        };
        let queues = resolved.queues.into_iter().map(|queue| {
            let ResolvedQueue { policy, sink, destination, publish_timeout, retry, .. } = queue;
            QueueSettings { policy, sink, destination, publish_timeout, retry }
        });
        let sinks = resolved
            .sinks
            .into_iter()
            .map(|(name, sink)| SinkSettings::new(&name, sink).map(|sink| (name, sink)));
        Ok(Self {
            store: StoreSettings { url: resolved.store.url, engine },
            queues: queues.collect(),
            sinks: sinks.collect::<Result<_, _>>()?,
            sweep_interval: resolved.sweep_interval,
            listen: resolved.listen,
            relay: resolved.relay,
            shutdown_grace: resolved.shutdown_grace,
        })
    }
}

impl SinkSettings {
    fn new(name: &str, ResolvedSink { kind, envelope }: ResolvedSink) -> Result<Self, String> {
        let SinkKind::Standalone(spec) = kind else {
            return Err(unsupported(&format!("sinks.{name}.endpoints")));
        };
        let envelope = match envelope {
            EnvelopeFormat::Raw => Envelope::Raw,
            EnvelopeFormat::CloudeventsBinary => Envelope::CloudeventsBinary,
            EnvelopeFormat::CloudeventsStructured => Envelope::CloudeventsStructured,
            EnvelopeFormat::Debezium(_) => {
                return Err(format!("sinks.{name}: `Settings` cannot represent envelope = \"debezium\""));
            }
        };
        let config = spec.try_into().map_err(|error| format!("sinks.{name}: {error}"))?;
        Ok(Self { config, envelope })
    }
}

/// The arguments of [`Relay::new`].
pub struct RelayParts {
    /// The relay's name in logs. The name recorded in claims is set separately, when you open the store.
    pub name: String,
    /// The database.
    pub store: Arc<dyn Store>,
    /// The queues to serve.
    pub queues: Vec<QueueSettings>,
    /// The sinks by name. Each queue refers to its sink by this name.
    pub sinks: BTreeMap<String, SinkBinding>,
    /// How often the sweeper runs and how often it checkpoints the SQLite WAL.
    pub sweeper: SweeperSettings,
    /// The time limit for a graceful shutdown.
    pub shutdown_grace: Duration,
}

/// A sink and its message format.
#[derive(Clone)]
pub struct SinkBinding {
    /// The sink that receives the events.
    pub sink: Arc<dyn Sink>,
    /// The message format for this sink.
    pub envelope: Envelope,
}

impl Relay {
    /// Creates a relay without connecting to anything. New code should use [`Relay::builder`].
    ///
    /// # Errors
    /// Returns a one-line message if a queue names an undefined sink or has an invalid destination template.
    pub fn new(parts: RelayParts) -> Result<Self, String> {
        let mut builder = Self::builder(parts.name, parts.store)
            .sweeper(parts.sweeper)
            .shutdown_grace(parts.shutdown_grace);
        for (name, SinkBinding { sink, envelope }) in parts.sinks {
            builder = builder.sink(name, sink, envelope);
        }
        for queue in parts.queues {
            builder = builder.queue(queue);
        }
        builder.build()
    }
}

#[cfg(test)]
#[path = "compat_tests.rs"]
mod tests;
