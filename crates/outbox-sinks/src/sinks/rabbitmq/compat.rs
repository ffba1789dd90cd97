//! The released options of the RabbitMQ sink.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::config::{
    OnUnroutable, Options, default_heartbeat, default_in_flight, default_timeout, quorum, topic,
};
use super::properties::PropertyHeaders;
use crate::interface::Sink;
use crate::shared::options::lenient;
use crate::shared::secrets::secret::{Secret, SecretUrl};

/// Options for the RabbitMQ sink. For `on_unroutable` and `property_headers`, use
/// [`SinkSpec`](crate::SinkSpec).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::exhaustive_structs, reason = "part of the released API")]
pub struct Config {
    /// `amqp://user:password@host:5672/vhost`, or `amqps://` with TLS.
    pub url: SecretUrl,
    /// Overrides the username in the URL.
    #[serde(default)]
    pub username: Option<String>,
    /// Overrides the password in the URL.
    #[serde(default)]
    pub password: Option<Secret>,
    /// The exchange to publish to. If empty (the default), messages go to the default exchange, where the
    /// routing key is a queue name.
    #[serde(default)]
    pub exchange: String,
    /// Whether to create missing exchanges and queues. Queues are only created for messages that use the
    /// default exchange.
    #[serde(default, deserialize_with = "lenient")]
    pub create: bool,
    /// The type of the exchanges that the sink creates.
    #[serde(default = "topic")]
    pub exchange_type: String,
    /// The type of the queues that the sink creates.
    #[serde(default = "quorum")]
    pub queue_type: String,
    /// Maximum number of unconfirmed messages per batch.
    #[serde(default = "default_in_flight", deserialize_with = "lenient")]
    pub max_in_flight: usize,
    /// Timeout for connecting and authenticating.
    #[serde(default = "default_timeout", with = "outbox_store::duration")]
    pub connection_timeout: Duration,
    /// The AMQP heartbeat interval. A connection is closed after two intervals without traffic.
    #[serde(default = "default_heartbeat", with = "outbox_store::duration")]
    pub heartbeat: Duration,
    /// PEM file with additional CA certificates used to verify the server.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// PEM file with the client certificate.
    #[serde(default)]
    pub cert_file: Option<PathBuf>,
    /// PEM file with the client's private key.
    #[serde(default)]
    pub key_file: Option<PathBuf>,
}

impl Config {
    /// Builds the sink. It does not connect until it is first used.
    ///
    /// # Errors
    /// Returns a one-line message that identifies the sink and the invalid option.
    pub fn build(&self, name: &str) -> Result<Arc<dyn Sink>, String> {
        Options::from(self.clone()).build(name)
    }
}

impl From<Config> for Options {
    fn from(config: Config) -> Self {
        Self {
            url: config.url,
            username: config.username,
            password: config.password,
            exchange: config.exchange,
            create: config.create,
            exchange_type: config.exchange_type,
            queue_type: config.queue_type,
            max_in_flight: config.max_in_flight,
            connection_timeout: config.connection_timeout,
            heartbeat: config.heartbeat,
            ca_file: config.ca_file,
            cert_file: config.cert_file,
            key_file: config.key_file,
            on_unroutable: OnUnroutable::default(),
            property_headers: PropertyHeaders::default(),
        }
    }
}

impl TryFrom<Options> for Config {
    type Error = &'static str;

    fn try_from(options: Options) -> Result<Self, Self::Error> {
        if options.on_unroutable != OnUnroutable::default()
            || options.property_headers != PropertyHeaders::default()
        {
            return Err(
                "`SinkConfig` cannot represent `on_unroutable` or `property_headers`; use `SinkSpec`",
            );
        }
        Ok(Self {
            url: options.url,
            username: options.username,
            password: options.password,
            exchange: options.exchange,
            create: options.create,
            exchange_type: options.exchange_type,
            queue_type: options.queue_type,
            max_in_flight: options.max_in_flight,
            connection_timeout: options.connection_timeout,
            heartbeat: options.heartbeat,
            ca_file: options.ca_file,
            cert_file: options.cert_file,
            key_file: options.key_file,
        })
    }
}
