//! Kafka sink options and their translation to librdkafka properties.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;
#[cfg(not(feature = "kafka-aws"))]
use serde::de::IgnoredAny as MskOptions;
use serde::de::{Error, IntoDeserializer};
use serde::{Deserialize, Deserializer};

use super::connection::Pool;
use super::properties::{KERBEROS, OAUTHBEARER, Properties, canonical, token_advice};
use super::{Kafka, KeyConverter, NewTopicSettings, RecordSettings, kerberos};
use crate::interface::Sink;
use crate::shared::error::OptionError;
use crate::shared::options::{lenient, lenient_option};
use crate::shared::secrets::command::SecretCommand;
use crate::shared::secrets::reload::{ReloadableConfig, Reloading};
use crate::shared::secrets::secret::Secret;
use crate::shared::tls::files::{TlsFiles, TlsPem};
#[cfg(feature = "kafka-aws")]
use crate::sinks::aws::msk::MskOptions;

/// Capacity of a producer's local queue in KiB. This is several times the default size limit for a batch of
/// events.
const LOCAL_QUEUE_KIB: u32 = 64 * 1024;

/// How much longer the socket timeout is than `request_timeout`. The margin gives a broker time to report
/// that its replicas timed out.
const SOCKET_TIMEOUT_MARGIN: Duration = Duration::from_secs(1);

/// The maximum `socket.timeout.ms` that librdkafka accepts.
const MAX_SOCKET_TIMEOUT: Duration = Duration::from_secs(300);

/// Options for the Kafka sink.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// The bootstrap brokers, as a comma-separated list of `host:port`.
    pub(crate) brokers: String,
    /// The client ID used in broker logs and quotas.
    #[serde(default = "default_client_id")]
    pub(crate) client_id: String,
    /// The compression codec for producer batches.
    #[serde(default)]
    pub(crate) compression: Compression,
    /// How long the producer waits for more messages before it sends a batch.
    #[serde(default = "default_linger", with = "outbox_store::duration")]
    pub(crate) linger: Duration,
    /// Maximum size of a producer batch in bytes. Keep it below the `max.message.bytes` of every topic.
    #[serde(default = "default_batch_size", deserialize_with = "lenient")]
    pub(crate) batch_size: u32,
    /// Maximum message size in bytes. Larger messages become dead letters without being sent.
    #[serde(default = "default_max_message_bytes", deserialize_with = "lenient")]
    pub(crate) max_message_bytes: u32,
    /// The hash function that maps record keys to partitions.
    #[serde(default)]
    pub(crate) partitioner: Partitioner,
    /// How long a broker may wait for its replicas. The request is retried if the broker does not respond
    /// within this timeout plus one second.
    #[serde(default = "default_request_timeout", with = "outbox_store::duration")]
    pub(crate) request_timeout: Duration,
    /// Timeout for establishing a connection, including the TLS and SASL handshakes.
    #[serde(default = "default_connect_timeout", with = "outbox_store::duration")]
    pub(crate) connect_timeout: Duration,
    /// Whether to connect with TLS. Requires the cargo feature `kafka-tls`.
    #[serde(default, deserialize_with = "lenient")]
    pub(crate) tls: bool,
    /// PEM file with the CA certificates used to verify the brokers.
    #[serde(default)]
    pub(crate) ca_file: Option<PathBuf>,
    /// PEM file with the client certificate.
    #[serde(default)]
    pub(crate) cert_file: Option<PathBuf>,
    /// PEM file with the client's private key.
    #[serde(default)]
    pub(crate) key_file: Option<PathBuf>,
    /// The passphrase for an encrypted `key_file`.
    #[serde(default)]
    pub(crate) key_password: Option<Secret>,
    /// The SASL authentication mechanism.
    #[serde(default, deserialize_with = "sasl_mechanism")]
    pub(crate) sasl_mechanism: Option<SaslMechanism>,
    /// The SASL username, or the client ID for OAUTHBEARER.
    #[serde(default)]
    pub(crate) sasl_username: Option<String>,
    /// The SASL password, or the client secret for OAUTHBEARER.
    #[serde(default)]
    pub(crate) sasl_password: Option<Secret>,
    /// Whether to create missing topics.
    #[serde(default, deserialize_with = "lenient")]
    pub(crate) create: bool,
    /// Partition count for topics that the relay creates. Defaults to the broker setting.
    #[serde(default, deserialize_with = "lenient_option")]
    pub(crate) partitions: Option<u32>,
    /// Replication factor for topics that the relay creates. Defaults to the broker setting.
    #[serde(default, deserialize_with = "lenient_option")]
    pub(crate) replication_factor: Option<u32>,
    /// Additional properties to pass to librdkafka.
    #[serde(default)]
    pub(crate) properties: Properties,
    /// Whether to allow properties that can lose or reorder messages.
    #[serde(default, deserialize_with = "lenient")]
    pub(crate) allow_unsafe: bool,
    /// A command that prints an OAuth token.
    pub(crate) sasl_token_command: Option<SecretCommand>,
    /// The `name=value` pairs to send with the command's token.
    pub(crate) sasl_extensions: Option<String>,
    /// The settings for logging in to Amazon MSK with IAM.
    pub(crate) msk_iam: Option<MskOptions>,
    #[serde(skip)]
    pub(crate) convert_key: Option<KeyConverter>,
}

/// Parses `sasl_mechanism`, with advice for the mechanisms that other options select.
fn sasl_mechanism<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SaslMechanism>, D::Error> {
    let Some(name) = Option::<String>::deserialize(deserializer)? else { return Ok(None) };
    match token_advice(&name) {
        Some(advice) => Err(D::Error::custom(format!("remove `sasl_mechanism`, and {advice}"))),
        None => SaslMechanism::deserialize(name.into_deserializer()).map(Some),
    }
}

fn default_client_id() -> String {
    "outbox".to_owned()
}

fn default_linger() -> Duration {
    Duration::from_millis(1)
}

/// Returns about half of Kafka's default `max.message.bytes`.
///
/// At this size, a batch of events fits in one request per partition. If a partition needs several requests,
/// librdkafka busy-polls while it waits for the previous response. This polling uses a third of a CPU core.
fn default_batch_size() -> u32 {
    512 * 1024
}

/// Returns the default message size limit of a Kafka broker.
fn default_max_message_bytes() -> u32 {
    1_048_588
}

/// Returns a timeout below the default `publish_timeout`, so that there is time to fail over from a hung
/// broker.
fn default_request_timeout() -> Duration {
    Duration::from_secs(10)
}

fn default_connect_timeout() -> Duration {
    Duration::from_secs(10)
}

/// The compression codec for producer batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip
    Gzip,
    /// Snappy
    Snappy,
    /// LZ4
    Lz4,
    /// Zstandard
    Zstd,
}

impl Compression {
    fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

/// The hash function that maps record keys to partitions.
///
/// Partitioners that spread one key over several partitions are not supported, because they break ordering.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Partitioner {
    /// MurmurHash2. Assigns each key to the same partition as the Java client does.
    #[default]
    Murmur2,
    /// CRC32. Matches the default of other librdkafka clients.
    Consistent,
    /// FNV-1a. Matches the Sarama client for Go.
    Fnv1a,
}

impl Partitioner {
    fn as_str(self) -> &'static str {
        match self {
            Self::Murmur2 => "murmur2_random",
            Self::Consistent => "consistent",
            Self::Fnv1a => "fnv1a",
        }
    }
}

/// A SASL mechanism that authenticates with a username and password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(crate) enum SaslMechanism {
    /// Sends the username and password without hashing them.
    #[serde(rename = "PLAIN")]
    Plain,
    /// SCRAM with SHA-256. Needs a build with the cargo feature `kafka-tls`.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// SCRAM with SHA-512. Needs a build with the cargo feature `kafka-tls`.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
}

impl SaslMechanism {
    fn as_str(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

/// Where the SASL credentials come from.
#[derive(Clone, Copy)]
enum Login {
    Config,
    Tokens,
}

impl ReloadableConfig for Config {
    fn secrets(&mut self) -> Vec<&mut Secret> {
        [&mut self.key_password, &mut self.sasl_password].into_iter().flatten().collect()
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
        let tokens = self.tokens(name)?;
        let client = match tokens {
            Some(_) => Reloading::new(name, self, |config, name| config.client(name, Login::Tokens))?,
            None => Reloading::new(name, self, |config, name| config.client(name, Login::Config))?,
        };
        let creation = self.create.then(|| NewTopicSettings {
            partitions: self.partitions.map_or(-1, to_i32),
            replication_factor: self.replication_factor.map_or(-1, to_i32),
        });
        let records = RecordSettings {
            convert_key: self.convert_key.clone(),
            partitioner: self.partitioner,
            batch_size: self.batch_size as usize,
            has_acks: client.get().get("acks") != Some("0"),
            max_message_bytes: self.max_message_bytes,
        };
        Ok(Arc::new(Kafka::new(Pool::new(client, tokens), records, creation, self.properties.warnings())))
    }

    fn client(&self, name: &str, login: Login) -> Result<ClientConfig, OptionError> {
        let mut client = self.client_config(login).map_err(|error| format!("sinks.{name}: {error}"))?;
        let files = self.tls_files();
        let pem = if self.key_password.is_some() { files.read_encrypted(name) } else { files.read(name) };
        set_certificates(&mut client, pem?);
        Ok(client)
    }

    fn tls_files(&self) -> TlsFiles<'_> {
        TlsFiles::new(&self.ca_file, &self.cert_file, &self.key_file)
    }

    fn client_config(&self, login: Login) -> Result<ClientConfig, OptionError> {
        self.check_ranges()?;
        self.properties.check(self.allow_unsafe)?;
        // If librdkafka initialises OpenSSL, an exit handler frees its state. That crashes the threads of a producer that
        // is still closing. This call installs no such handler.
        #[cfg(feature = "kafka-tls")]
        openssl_sys::init();
        let mut client = ClientConfig::new();
        self.set_delivery(&mut client);
        self.set_connection(&mut client);
        self.set_security(&mut client, login)?;
        for (name, value) in self.properties.passthrough() {
            client.set(canonical(name), value);
        }
        match client.create_native_config() {
            Ok(_) => Ok(client),
            // Omit the property's value, which may be a secret.
            Err(KafkaError::ClientConfig(_, description, property, _)) => Err(format!(
                "the property `{property}` cannot be used: {description}; see librdkafka's CONFIGURATION.md"
            )
            .into()),
            Err(error) => Err(error.to_string().into()),
        }
    }

    fn check_ranges(&self) -> Result<(), OptionError> {
        if self.brokers.split(',').any(|broker| broker.trim().is_empty()) {
            return Err("`brokers` is empty or has an empty entry; use `brokers = \"host:9092,other:9092\"`"
                .to_owned()
                .into());
        }
        if !(1000..=1_000_000_000).contains(&self.max_message_bytes) {
            return Err("`max_message_bytes` must be between 1000 and 1000000000".into());
        }
        if !(1..=1_000_000_000).contains(&self.batch_size) {
            return Err("`batch_size` must be between 1 and 1000000000 bytes".into());
        }
        if self.linger > Duration::from_secs(1) {
            return Err("`linger` must be 1s or less, because it delays every batch".into());
        }
        for (option, value) in
            [("request_timeout", self.request_timeout), ("connect_timeout", self.connect_timeout)]
        {
            if !(Duration::from_secs(1)..=Duration::from_secs(300)).contains(&value) {
                return Err(format!("`{option}` must be between 1s and 300s").into());
            }
        }
        for (option, value) in
            [("partitions", self.partitions), ("replication_factor", self.replication_factor)]
        {
            if value.is_some() && !self.create {
                return Err(format!(
                    "`{option}` only applies to topics that the relay creates; set `create = true`"
                )
                .into());
            }
            if value.is_some_and(|value| value == 0 || value > i16::MAX as u32) {
                return Err(format!("`{option}` must be between 1 and 32767").into());
            }
        }
        Ok(())
    }

    fn set_delivery(&self, client: &mut ClientConfig) {
        client
            .set("acks", "all")
            .set("enable.idempotence", "true")
            .set("max.in.flight.requests.per.connection", "5")
            .set("allow.auto.create.topics", "false")
            // Wait only briefly for the metadata of an unknown topic. The sink looks up each topic before
            // sending, so a topic that is unknown at this point has been deleted.
            .set("topic.metadata.propagation.max.ms", "5000")
            .set(
                "queue.buffering.max.kbytes",
                LOCAL_QUEUE_KIB.max(self.max_message_bytes / 1024 + 1).to_string(),
            )
            .set("partitioner", self.partitioner.as_str())
            .set("message.max.bytes", self.max_message_bytes.to_string())
            .set("batch.size", self.batch_size.to_string())
            .set("linger.ms", millis(self.linger))
            .set("compression.type", self.compression.as_str());
    }

    fn set_connection(&self, client: &mut ClientConfig) {
        client
            .set("bootstrap.servers", &self.brokers)
            .set("client.id", &self.client_id)
            .set("request.timeout.ms", millis(self.request_timeout))
            // `request.timeout.ms` is enforced by the broker. The client-side socket timeout is needed in
            // case the broker never responds.
            .set(
                "socket.timeout.ms",
                millis((self.request_timeout + SOCKET_TIMEOUT_MARGIN).min(MAX_SOCKET_TIMEOUT)),
            )
            .set("socket.connection.setup.timeout.ms", millis(self.connect_timeout))
            .set("socket.keepalive.enable", "true")
            .set("socket.nagle.disable", "true")
            .set("reconnect.backoff.ms", "100")
            // With librdkafka's default of 10 s, a 1 s outage could delay reconnection past the publish
            // deadline.
            .set("reconnect.backoff.max.ms", "1000")
            .set("log.connection.close", "false");
    }

    fn set_security(&self, client: &mut ClientConfig, login: Login) -> Result<(), OptionError> {
        if self.tls && !cfg!(feature = "kafka-tls") {
            return Err("`tls = true` needs a build with the cargo feature `kafka-tls`".into());
        }
        if !self.tls && (self.tls_files().any() || self.key_password.is_some()) {
            return Err("`ca_file`, `cert_file`, `key_file` and `key_password` need `tls = true`"
                .to_owned()
                .into());
        }
        if self.tls && self.ca_file.is_none() {
            // The bundled OpenSSL does not know where this system stores its CA certificates.
            client.set("ssl.ca.location", "probe");
        }
        if let Some(password) = &self.key_password {
            client.set("ssl.key.password", password.expose());
        }
        let uses_sasl = match login {
            Login::Config => self.set_login(client)?,
            Login::Tokens => {
                client.set("sasl.mechanism", OAUTHBEARER);
                true
            }
        };
        let protocol = match (self.tls, uses_sasl) {
            (false, false) => "plaintext",
            (true, false) => "ssl",
            (false, true) => "sasl_plaintext",
            (true, true) => "sasl_ssl",
        };
        client.set("security.protocol", protocol);
        Ok(())
    }

    /// Sets the SASL properties and returns whether SASL is enabled.
    fn set_login(&self, client: &mut ClientConfig) -> Result<bool, OptionError> {
        let mechanism = match (self.sasl_mechanism, self.properties.login()) {
            (Some(_), Some(_)) => {
                return Err(
                    "`sasl_mechanism` and the property `sasl.mechanism` are both set; remove one".into()
                );
            }
            (option, property) => option.map(SaslMechanism::as_str).or(property),
        };
        if let Some(name) = mechanism {
            if let Some(feature) = missing_feature(name) {
                let other = token_advice(name).map(|advice| format!("; or {advice}")).unwrap_or_default();
                return Err(format!(
                    "SASL mechanism {name} needs a build with the cargo feature `{feature}`{other}"
                )
                .into());
            }
            client.set("sasl.mechanism", name);
        }
        match (mechanism, &self.sasl_username, &self.sasl_password) {
            (None, None, None) => return Ok(false),
            (Some(KERBEROS), None, None) => kerberos::set(client, &self.properties)?,
            (Some(KERBEROS), ..) => {
                return Err(format!(
                    "{KERBEROS} does not use `sasl_username` or `sasl_password`; remove them, and set \
                     \"sasl.kerberos.principal\" and \"sasl.kerberos.keytab\" in `properties`"
                )
                .into());
            }
            (Some(OAUTHBEARER), Some(id), Some(secret)) => {
                client
                    .set("sasl.oauthbearer.method", "oidc")
                    .set("sasl.oauthbearer.client.id", id)
                    .set("sasl.oauthbearer.client.secret", secret.expose());
            }
            // Without a username and password, all OAUTHBEARER settings come from `properties`.
            (Some(OAUTHBEARER), None, None) => {}
            (Some(_), Some(username), Some(password)) => {
                client.set("sasl.username", username).set("sasl.password", password.expose());
            }
            _ => {
                return Err(format!(
                    "incomplete SASL settings: set all of `sasl_username`, `sasl_password` and \
                     `sasl_mechanism`, or none; for {OAUTHBEARER} or {KERBEROS}, set \"sasl.mechanism\" in \
                     `properties` instead of `sasl_mechanism`"
                )
                .into());
            }
        }
        Ok(true)
    }
}

/// Returns the cargo feature that `mechanism` requires, if this build lacks it.
fn missing_feature(mechanism: &str) -> Option<&'static str> {
    match mechanism {
        "PLAIN" => None,
        OAUTHBEARER => (!cfg!(feature = "kafka-oauth")).then_some("kafka-oauth"),
        KERBEROS => (!cfg!(feature = "kafka-kerberos")).then_some("kafka-kerberos"),
        _ => (!cfg!(feature = "kafka-tls")).then_some("kafka-tls"),
    }
}

fn set_certificates(client: &mut ClientConfig, pem: TlsPem) {
    let text = |pem: Vec<u8>| String::from_utf8_lossy(&pem).into_owned();
    if let Some(ca) = pem.ca {
        client.set("ssl.ca.pem", text(ca));
    }
    if let Some((certificate, key)) = pem.client {
        client.set("ssl.certificate.pem", text(certificate)).set("ssl.key.pem", text(key));
    }
}

fn millis(duration: Duration) -> String {
    duration.as_millis().to_string()
}

fn to_i32(value: u32) -> i32 {
    i32::try_from(value).unwrap_or(i32::MAX)
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;
