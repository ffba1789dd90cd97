//! Tests each sink with a real database and broker, and reads the messages back with an independent client.
//!
//! Each broker's module implements [`Broker`]. The scenarios that all sinks must pass are in `fidelity`,
//! `outage`, `missing`, `rejected` and `tls`.

mod aws;
mod bridge;
mod custom;
mod debezium;
mod fidelity;
mod http;
pub(crate) mod kafka;
#[cfg(feature = "kafka-tls")]
mod kafka_auth;
mod kafka_scram;
mod kafka_tokens;
mod meta;
mod missing;
mod nats;
mod outage;
mod pubsub;
mod rabbitmq;
pub(crate) mod redis;
mod rejected;
mod shards;
mod tls;

use anyhow::Result;
use async_trait::async_trait;
use outbox_tests::consume::{Received, consume};

/// A server that a sink delivers to.
#[async_trait]
pub(crate) trait Broker: Send + Sync {
    /// Returns the contents of the `[sinks.broker]` table.
    fn sink(&self) -> String;

    /// Converts a plain name to this broker's destination syntax.
    fn destination(&self, name: &str) -> String {
        name.to_owned()
    }

    /// Creates the durable topic, queue or stream that receives messages for `destination`.
    async fn create(&self, destination: &str) -> Result<()>;

    /// Returns all messages in `destination`, in stored order. Partitions are concatenated.
    async fn consume(&self, destination: &str) -> Result<Vec<Received>>;

    /// Kills the server to simulate a crash.
    async fn kill(&self) -> Result<()>;

    /// Restarts the server with the same data and address, and waits until it is ready.
    async fn restart(&self) -> Result<()>;
}

/// Returns a configuration with one queue and a sink named `broker`. `extra` is appended to the queue's
/// settings.
pub(crate) fn relay_config(broker: &dyn Broker, destination: &str, extra: &str) -> String {
    format!(
        "[queues.default]\nsink = \"broker\"\ndestination = \"{destination}\"\n{extra}\n\
         [sinks.broker]\n{}\n[sweeper]\ninterval = \"500ms\"\n",
        broker.sink()
    )
}
