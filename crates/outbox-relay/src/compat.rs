//! Released types that the relay no longer uses itself, as adapters over the current ones.
//!
//! Programs construct and match these types exhaustively, so they can never gain a field or variant. If a
//! configuration uses a setting that they cannot represent, the adapters return an error instead of dropping it.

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
use crate::config::resolve::{ResolvedConfig, ResolvedSink};
use crate::pipeline::Relay;
use crate::settings::{Backoff, Envelope, EnvelopeFormat, QueueSettings, ResolvedQueue};
use crate::stores::StoreOptions;

/// The configuration as it is written, with defaults for what is not.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The database.
    pub store: StoreConfig,
    /// The queues that this relay serves, by name.
    pub queues: BTreeMap<String, QueueConfig>,
    /// The sinks by name; what a table may hold depends on its `type`.
    pub sinks: BTreeMap<String, Dict>,
    /// Recovery and retention.
    pub sweeper: SweeperConfig,
    /// Probes and metrics.
    pub http: HttpConfig,
    /// The relay itself.
    pub relay: RelayConfig,
}

/// `[queues.NAME]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct QueueConfig {
    /// Name of the sink under `[sinks]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sink: Option<String>,
    /// Template of the destination over the event's fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// Whether each key's order is kept.
    pub ordering: Ordering,
    /// Most rows in one claim.
    pub batch: u32,
    /// Most payload bytes in one claim.
    #[serde(serialize_with = "size_text")]
    pub batch_bytes: ByteSize,
    /// How long a claim owns its rows.
    #[serde(with = "humantime_serde")]
    pub lease: Duration,
    /// How long a batch may take from before its claim to its last answer.
    #[serde(with = "humantime_serde")]
    pub publish_timeout: Duration,
    /// What becomes of delivered rows.
    pub published: Published,
    /// How long delivered rows are kept.
    #[serde(with = "humantime_serde")]
    pub keep_for: Duration,
    /// How long FAILED rows are kept; `None`, written `"off"`, keeps them until an operator acts.
    #[serde(with = "outbox_store::duration_or_off")]
    pub failed_keep_for: Option<Duration>,
    /// What a FAILED row does to its key's followers.
    pub on_failed: OnFailed,
    /// Retries for a row that sets none of its own.
    pub max_retries: u32,
    /// Backoff of retried rows.
    pub retry: Backoff,
}

/// `[sweeper]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct SweeperConfig {
    /// Time between sweeps.
    #[serde(with = "humantime_serde")]
    pub interval: Duration,
}

/// `[http]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct HttpConfig {
    /// Address of probes and metrics, or `"off"`.
    pub listen: String,
}

/// `[relay]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RelayConfig {
    /// Names this relay in claims and logs; `host-pid` when it is not set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// How long a stopping relay waits for what is in flight.
    #[serde(with = "humantime_serde")]
    pub shutdown_grace: Duration,
}

/// `[store]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoreConfig {
    /// `sqlite://…` or `postgres://…`, as sqlx takes them.
    pub url: SecretUrl,
    /// Only for PostgreSQL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub postgres: Option<PostgresConfig>,
    /// Only for SQLite.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sqlite: Option<SqliteConfig>,
}

/// Gives a released table the defaults of the current table, and converts it to the current one.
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

adapt_table!(StoreConfig => StoreOptions { url, postgres, sqlite });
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
    /// One line for each value that was ignored.
    pub warnings: Vec<String>,
    /// The configuration file that was read, if any.
    pub file: Option<PathBuf>,
    original: LoadedConfig,
}

/// Reads the file at `path` (or the first default file that exists), then the environment, then the flags.
///
/// # Errors
/// Returns one line for each unreadable file, unknown key or value of the wrong type. A setting that [`Config`]
/// cannot represent is also an error.
pub fn load(
    path: Option<&Path>,
    environment: impl Iterator<Item = (String, String)>,
    sets: &[String],
) -> Result<Loaded, ConfigError> {
    let original = LoadedConfig::load(path, environment, sets)?;
    let mut values = original.explicit_values()?;
    // The released function accepts `[console]`, although only the binary uses it.
    values.remove("console");
    let mut config: Config =
        Value::from(values).deserialize().map_err(|error| unsupported(&error.path.join(".")))?;
    // This copy of the URL records which secret file it came from.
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

    /// Converts to the current type, including the caller's changes to the public fields.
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

/// A configuration that can be used.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The database.
    pub store: StoreSettings,
    /// The queues to serve, sorted by name; possibly none.
    pub queues: Vec<QueueSettings>,
    /// The sinks by name.
    pub sinks: BTreeMap<String, SinkSettings>,
    /// Time between sweeps.
    pub sweep_interval: Duration,
    /// Address of probes and metrics; `None` is off.
    pub listen: Option<String>,
    /// This relay's name in claims and logs.
    pub relay: String,
    /// How long a stopping relay waits for what is in flight.
    pub shutdown_grace: Duration,
}

/// One sink.
#[derive(Clone, Debug)]
pub struct SinkSettings {
    /// Its type and its options.
    pub config: SinkConfig,
    /// How an event becomes a message for it.
    pub envelope: Envelope,
}

/// The databases there are.
#[derive(Clone, Debug)]
pub enum Engine {
    /// PostgreSQL
    Postgres(PostgresConfig),
    /// SQLite
    Sqlite(SqliteConfig),
}

/// How to reach the database.
#[derive(Clone, Debug)]
pub struct StoreSettings {
    /// Where it is, with the password.
    pub url: SecretUrl,
    /// Which one it is, with its own settings.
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
    fn new(name: &str, ResolvedSink { spec, envelope }: ResolvedSink) -> Result<Self, String> {
        let envelope = match envelope {
            EnvelopeFormat::Raw => Envelope::Raw,
            EnvelopeFormat::CloudeventsBinary => Envelope::CloudeventsBinary,
            EnvelopeFormat::CloudeventsStructured => Envelope::CloudeventsStructured,
        };
        let config = spec.try_into().map_err(|error| format!("sinks.{name}: {error}"))?;
        Ok(Self { config, envelope })
    }
}

/// What a relay is made of.
pub struct RelayParts {
    /// Names the relay in logs; the store has its own copy for the claims.
    pub name: String,
    /// The database.
    pub store: Arc<dyn Store>,
    /// The queues to serve.
    pub queues: Vec<QueueSettings>,
    /// The sinks by the name that queues use.
    pub sinks: BTreeMap<String, SinkBinding>,
    /// When to sweep.
    pub sweeper: SweeperSettings,
    /// Most time from the signal to the end.
    pub shutdown_grace: Duration,
}

/// A sink and how events are put for it.
#[derive(Clone)]
pub struct SinkBinding {
    /// Where to deliver.
    pub sink: Arc<dyn Sink>,
    /// How an event becomes a message.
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
