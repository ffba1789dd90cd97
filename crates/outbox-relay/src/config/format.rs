//! The format of the configuration file. To add a setting, add a field here.

use std::collections::BTreeMap;
use std::time::Duration;

use bytesize::ByteSize;
use figment::value::Dict;
use outbox_store::{OnFailed, Ordering, Published};
use serde::{Deserialize, Serialize};

use super::console::ConsoleConfig;
use crate::settings::{Backoff, DEFAULT_SHUTDOWN_GRACE};
use crate::stores::StoreOptions;

/// The configuration as it is written, with defaults for what is not.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FileConfig {
    /// The database.
    pub(crate) store: StoreOptions,
    /// The queues that this relay serves, by name.
    pub(crate) queues: BTreeMap<String, QueueOptions>,
    /// The sinks by name; what a table may hold depends on its `type`.
    pub(crate) sinks: BTreeMap<String, Dict>,
    /// Recovery and retention.
    pub(crate) sweeper: SweeperOptions,
    /// Probes and metrics.
    pub(crate) http: HttpOptions,
    /// The relay itself.
    pub(crate) relay: RelayOptions,
    /// The web console.
    pub(crate) console: ConsoleConfig,
}

/// `[queues.NAME]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct QueueOptions {
    /// Name of the sink under `[sinks]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sink: Option<String>,
    /// Template of the destination over the event's fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) destination: Option<String>,
    /// Whether each key's order is kept.
    pub(crate) ordering: Ordering,
    /// Most rows in one claim.
    pub(crate) batch: u32,
    /// Most payload bytes in one claim.
    #[serde(serialize_with = "size_text")]
    pub(crate) batch_bytes: ByteSize,
    /// How long a claim owns its rows.
    #[serde(with = "humantime_serde")]
    pub(crate) lease: Duration,
    /// How long a batch may take from before its claim to its last answer.
    #[serde(with = "humantime_serde")]
    pub(crate) publish_timeout: Duration,
    /// What becomes of delivered rows.
    pub(crate) published: Published,
    /// How long delivered rows are kept.
    #[serde(with = "humantime_serde")]
    pub(crate) keep_for: Duration,
    /// How long FAILED rows are kept; `None`, written `"off"`, keeps them until an operator acts.
    #[serde(with = "outbox_store::duration_or_off")]
    pub(crate) failed_keep_for: Option<Duration>,
    /// What a FAILED row does to its key's followers.
    pub(crate) on_failed: OnFailed,
    /// Retries for a row that sets none of its own.
    pub(crate) max_retries: u32,
    /// Backoff of retried rows.
    pub(crate) retry: Backoff,
}

impl Default for QueueOptions {
    fn default() -> Self {
        let policy = outbox_store::QueuePolicy::named("default");
        Self {
            sink: None,
            destination: None,
            ordering: policy.ordering,
            batch: policy.batch,
            batch_bytes: ByteSize::b(policy.batch_bytes),
            lease: policy.lease,
            publish_timeout: Duration::from_secs(20),
            published: policy.published,
            keep_for: policy.keep_for,
            failed_keep_for: policy.failed_keep_for,
            on_failed: policy.on_failed,
            max_retries: policy.max_retries,
            retry: Backoff::default(),
        }
    }
}

/// `[sweeper]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SweeperOptions {
    /// Time between sweeps.
    #[serde(with = "humantime_serde")]
    pub(crate) interval: Duration,
}

impl Default for SweeperOptions {
    fn default() -> Self {
        Self { interval: Duration::from_secs(5) }
    }
}

/// `[http]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct HttpOptions {
    /// Address of probes and metrics, or `"off"`.
    pub(crate) listen: String,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self { listen: "127.0.0.1:9464".to_owned() }
    }
}

/// `[relay]`
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RelayOptions {
    /// Names this relay in claims and logs; `host-pid` when it is not set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// How long a stopping relay waits for what is in flight.
    #[serde(with = "humantime_serde")]
    pub(crate) shutdown_grace: Duration,
}

impl Default for RelayOptions {
    fn default() -> Self {
        Self { name: None, shutdown_grace: DEFAULT_SHUTDOWN_GRACE }
    }
}

pub(crate) fn size_text<S: serde::Serializer>(size: &ByteSize, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&size.display().iec())
}
