//! The format of the configuration file. To add a setting, add a field here.

use std::collections::BTreeMap;
use std::time::Duration;

use bytesize::ByteSize;
use figment::value::Dict;
use outbox_runtime::schedule::ScheduleOptions;
use outbox_sinks::secret::SecretUrl;
use outbox_store::limits::{AlertTime, RateBurst};
use outbox_store::{OnFailed, Ordering, Published, QueuePolicy, RateLimit};
use outbox_tracing::TracingOptions;
use serde::{Deserialize, Serialize};

use super::console::ConsoleConfig;
use super::workers::WorkersConfig;
use crate::settings::{Backoff, DEFAULT_CLAIM_INTERVAL, DEFAULT_SHUTDOWN_GRACE};
use crate::stores::StoreOptions;

/// The parsed configuration, with defaults for omitted settings.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FileConfig {
    /// The database connection settings.
    pub(crate) store: StoreOptions,
    /// The application's databases, whose events are copied into the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<SourceOptions>,
    /// The queues that this relay serves, by name.
    pub(crate) queues: BTreeMap<String, QueueOptions>,
    /// The sinks by name. The options of each sink depend on its `type`.
    pub(crate) sinks: BTreeMap<String, Dict>,
    /// The cron schedules that this process fires, by name.
    pub(crate) schedules: BTreeMap<String, ScheduleOptions>,
    /// The settings for recovering expired claims and deleting old events.
    pub(crate) sweeper: SweeperOptions,
    /// The settings for the health and metrics endpoints.
    pub(crate) http: HttpOptions,
    /// The settings for the relay process.
    pub(crate) relay: RelayOptions,
    /// The web console.
    pub(crate) console: ConsoleConfig,
    /// The HTTP API for workers.
    pub(crate) workers: WorkersConfig,
    /// The export of spans.
    pub(crate) tracing: TracingOptions,
}

/// The `[source]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SourceOptions {
    pub(crate) url: Option<SecretUrl>,
    /// The PostgreSQL schema with the tables, or a pattern of schemas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema: Option<String>,
    /// The PostgreSQL database in which the matches of a pattern of databases are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) discovery_database: Option<String>,
    /// The time between two reads, unless there is a backlog.
    #[serde(with = "outbox_store::duration")]
    pub(crate) poll_interval: Duration,
}

impl Default for SourceOptions {
    fn default() -> Self {
        Self { url: None, schema: None, discovery_database: None, poll_interval: Duration::from_millis(100) }
    }
}

/// The keys of [`QueueOptions`] that do not apply to a job queue.
pub(super) const SINK_ONLY_KEYS: [&str; 7] =
    ["sink", "destination", "batch", "claim_interval", "publish_timeout", "fan_out", "on_unmatched"];

/// A `[queues.NAME]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct QueueOptions {
    /// Name of the sink under `[sinks]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sink: Option<String>,
    /// Whether this is a job queue, whose events are claimed by workers instead of being sent to a sink.
    pub(crate) workers: bool,
    /// The queues that get copies of the events instead of a sink, each with its filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fan_out: Option<BTreeMap<String, FilterText>>,
    /// What happens to an event that matches no filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) on_unmatched: Option<OnUnmatched>,
    /// The destination template, which can refer to the event's fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) destination: Option<String>,
    /// Whether events with the same ordering key are delivered in order.
    pub(crate) ordering: Ordering,
    /// The maximum number of events in one claim.
    pub(crate) batch: u32,
    /// The maximum total payload size of one claim.
    #[serde(serialize_with = "size_text")]
    pub(crate) batch_bytes: ByteSize,
    /// The minimum time between two claims that each take all waiting events.
    #[serde(with = "outbox_store::duration")]
    pub(crate) claim_interval: Duration,
    /// How long a claim lasts before the sweeper may requeue its events.
    #[serde(with = "outbox_store::duration")]
    pub(crate) lease: Duration,
    /// The time limit for publishing a batch, measured from when the relay starts to claim the batch.
    #[serde(with = "outbox_store::duration")]
    pub(crate) publish_timeout: Duration,
    /// Whether delivered events are kept or deleted.
    pub(crate) published: Published,
    /// How long delivered rows are kept. `"forever"` in the file stands for 1,000 years.
    #[serde(with = "outbox_store::duration::or_forever")]
    pub(crate) keep_for: Duration,
    /// How long dead letters are kept. `None` (`"off"` in the file) keeps them indefinitely.
    #[serde(with = "outbox_store::duration_or_off")]
    pub(crate) failed_keep_for: Option<Duration>,
    /// Whether a dead letter blocks later events with the same key.
    pub(crate) on_failed: OnFailed,
    /// The maximum number of retries, unless the event sets its own limit.
    pub(crate) max_retries: u32,
    /// The backoff between retries.
    pub(crate) retry: Backoff,
    /// The maximum number of claimed events or running jobs, in all processes together.
    #[serde(with = "outbox_store::limits::or_off")]
    pub(crate) max_in_flight: Option<u32>,
    /// The maximum number of running jobs with the same key, in all processes together.
    #[serde(with = "outbox_store::limits::or_off")]
    pub(crate) max_in_flight_per_key: Option<u32>,
    /// The maximum rate at which all processes together claim events or jobs.
    #[serde(with = "outbox_store::limits::or_off")]
    pub(crate) rate_limit: Option<RateLimit>,
    /// How many events or jobs the rate limit allows at once after an idle time.
    #[serde(with = "outbox_store::limits::or_off")]
    pub(crate) rate_burst: Option<RateBurst>,
    /// How long events or jobs may wait before they are reported as stalled.
    #[serde(with = "outbox_store::limits::or_off")]
    pub(crate) alert_after_waiting: Option<AlertTime>,
    /// How long a job may run before it is reported as stalled.
    #[serde(with = "outbox_store::limits::or_off")]
    pub(crate) alert_after_running: Option<AlertTime>,
}

impl QueueOptions {
    pub(super) fn policy(&self, name: &str) -> QueuePolicy {
        QueuePolicy {
            name: name.to_owned(),
            ordering: self.ordering,
            batch: self.batch,
            batch_bytes: self.batch_bytes.as_u64(),
            lease: self.lease,
            published: self.published,
            keep_for: self.keep_for,
            failed_keep_for: self.failed_keep_for,
            on_failed: self.on_failed,
            max_retries: self.max_retries,
        }
    }

    /// Returns `alert_after_waiting` and `alert_after_running`.
    pub(crate) fn alert_times(&self) -> [Option<Duration>; 2] {
        [self.alert_after_waiting, self.alert_after_running].map(|time| time.map(|time| time.0))
    }

    pub(crate) fn burst(&self) -> Option<u32> {
        self.rate_burst.map(|burst| burst.0)
    }
}

impl Default for QueueOptions {
    fn default() -> Self {
        let policy = QueuePolicy::named("default");
        Self {
            sink: None,
            workers: false,
            fan_out: None,
            on_unmatched: None,
            destination: None,
            ordering: policy.ordering,
            batch: policy.batch,
            batch_bytes: ByteSize::b(policy.batch_bytes),
            claim_interval: DEFAULT_CLAIM_INTERVAL,
            lease: policy.lease,
            publish_timeout: Duration::from_secs(20),
            published: policy.published,
            keep_for: policy.keep_for,
            failed_keep_for: policy.failed_keep_for,
            on_failed: policy.on_failed,
            max_retries: policy.max_retries,
            retry: Backoff::default(),
            max_in_flight: None,
            max_in_flight_per_key: None,
            rate_limit: None,
            rate_burst: None,
            alert_after_waiting: None,
            alert_after_running: None,
        }
    }
}

/// A filter as it is written.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(untagged, expecting = "a filter must be an expression in quotes, or true")]
pub(crate) enum FilterText {
    Constant(bool),
    Expression(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OnUnmatched {
    Fail,
    Drop,
}

/// The `[sweeper]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SweeperOptions {
    /// Time between sweeps.
    #[serde(with = "outbox_store::duration")]
    pub(crate) interval: Duration,
}

impl Default for SweeperOptions {
    fn default() -> Self {
        Self { interval: Duration::from_secs(5) }
    }
}

/// The `[http]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct HttpOptions {
    /// The listen address of the health and metrics endpoints, or `"off"`.
    pub(crate) listen: String,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self { listen: "127.0.0.1:9464".to_owned() }
    }
}

/// The `[relay]` table.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RelayOptions {
    /// The relay's name in claims and logs. The default is `HOSTNAME-PID`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// The time limit for a graceful shutdown.
    #[serde(with = "outbox_store::duration")]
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
