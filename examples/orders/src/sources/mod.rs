//! Event sources for the consumer, with one module per sink type.
//!
//! Every source redelivers an event until it is acknowledged. The consumer acknowledges after it commits, so
//! a crash can cause a duplicate but cannot lose an event.

mod file;
mod http;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "redis")]
mod redis;

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use anyhow::Result;
use async_trait::async_trait;

use crate::balances::Balances;
use crate::event::Event;

/// The RabbitMQ exchange that the relay publishes to and that consumers bind their queues to.
pub(crate) const EXCHANGE: &str = "orders";
/// Maximum number of unacknowledged messages that the broker may send.
#[cfg(any(feature = "nats", feature = "rabbitmq", feature = "redis"))]
const PREFETCH_COUNT: u16 = 100;

/// Returns the JetStream stream name for a subject. Stream names cannot contain dots.
pub(crate) fn stream_name(subject: &str) -> String {
    subject.replace('.', "-")
}

/// A stream of events that are received and acknowledged one at a time.
#[async_trait]
pub(crate) trait Source: Send {
    /// Waits for the next event.
    async fn next(&mut self) -> Result<Event>;

    /// Acknowledges the event that `next` returned last.
    async fn acknowledge(&mut self) -> Result<()>;
}

/// The topic to read and the consumer group to join.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Subscription {
    /// Topic, routing key, stream or subject that the relay delivers to.
    #[arg(long, default_value = "account.events")]
    pub(crate) topic: String,
    /// Consumer group (on RabbitMQ, the queue) in which the broker tracks this consumer's progress.
    #[arg(long, default_value = "balances")]
    pub(crate) group: String,
}

/// The address of an event source.
#[derive(Clone, Debug)]
pub(crate) enum Address {
    File(PathBuf),
    /// The `host:port` on which to listen for webhooks.
    Http(String),
    /// A comma-separated list of `host:port` broker addresses.
    Kafka(String),
    Nats(String),
    RabbitMq(String),
    Redis(String),
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once(':').unwrap_or_default();
        let authority = || rest.trim_start_matches("//").trim_end_matches('/').to_owned();
        Ok(match scheme {
            "file" => Self::File(rest.into()),
            "http" => Self::Http(authority()),
            "kafka" => Self::Kafka(authority()),
            "nats" => Self::Nats(text.to_owned()),
            "amqp" => Self::RabbitMq(text.to_owned()),
            "redis" => Self::Redis(text.to_owned()),
            _ => {
                let known =
                    "file:PATH, kafka://HOST:PORT, amqp://…, redis://…, nats://… or http://LISTEN:PORT";
                return Err(format!("expected {known}"));
            }
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "file:{}", path.display()),
            Self::Http(listen) => write!(f, "http://{listen}"),
            Self::Kafka(brokers) => write!(f, "kafka://{brokers}"),
            Self::Nats(url) | Self::RabbitMq(url) | Self::Redis(url) => f.write_str(url),
        }
    }
}

impl Address {
    /// Connects to the source and subscribes to its events.
    pub(crate) async fn open(&self, subscription: &Subscription) -> Result<Box<dyn Source>> {
        Ok(match self {
            Self::File(path) => Box::new(file::Lines::new(path.clone())),
            Self::Http(address) => Box::new(http::Webhook::listen(address).await?),
            #[cfg(feature = "kafka")]
            Self::Kafka(brokers) => Box::new(kafka::Group::join(brokers, subscription)?),
            #[cfg(feature = "nats")]
            Self::Nats(url) => Box::new(nats::Durable::open(url, subscription).await?),
            #[cfg(feature = "rabbitmq")]
            Self::RabbitMq(url) => Box::new(rabbitmq::Queue::open(url, subscription).await?),
            #[cfg(feature = "redis")]
            Self::Redis(url) => Box::new(redis::Group::join(url, subscription).await?),
            #[allow(unreachable_patterns, reason = "unreachable when all features are enabled")]
            _ => {
                let _ = subscription;
                anyhow::bail!("this build does not support that broker; enable its Cargo feature and rebuild")
            }
        })
    }
}

/// Applies events until an error occurs.
///
/// Errors are not retried. The process exits and relies on a supervisor to restart it, after which
/// unacknowledged events are redelivered.
pub(crate) async fn consume(source: &mut dyn Source, balances: &Balances) -> Result<()> {
    loop {
        let event = source.next().await?;
        balances.apply(&event).await?;
        source.acknowledge().await?;
    }
}
