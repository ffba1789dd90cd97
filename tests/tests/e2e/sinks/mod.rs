//! Tests each sink with a real database and broker, and reads the messages back with an independent client.
//!
//! Each broker's module implements [`Broker`]. The scenarios that all sinks must pass are in `fidelity`,
//! `outage`, `missing` and `tls`.

pub(crate) mod aws;
mod debezium;
mod fidelity;
mod http;
pub(crate) mod kafka;
#[cfg(feature = "kafka-tls")]
mod kafka_auth;
mod kafka_scram;
mod meta;
mod missing;
mod nats;
mod outage;
mod rabbitmq;
mod redis;
mod shards;
mod tls;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use base64::Engine as _;
use outbox_tests::process::python;
use serde::Deserialize;
use uuid::Uuid;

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

/// A message as read by an independent client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Received {
    /// The message's position in the broker. The position must match the receipt that the relay stored. Empty
    /// if a consumer cannot determine the position.
    pub(crate) position: String,
    /// The ordering key, if the broker supports one.
    pub(crate) key: Option<String>,
    /// The headers, with lowercase names.
    pub(crate) headers: BTreeMap<String, String>,
    /// The message body, or `None` for an event without a payload (a tombstone).
    pub(crate) body: Option<Vec<u8>>,
}

impl Received {
    /// Returns the event id from the `outbox-id` header, which is only present with `envelope = "raw"`.
    pub(crate) fn id(&self) -> Result<Uuid> {
        let id =
            self.headers.get("outbox-id").with_context(|| format!("no outbox-id: {:?}", self.headers))?;
        Ok(id.parse()?)
    }
}

/// One line of a consumer script's output.
#[derive(Deserialize)]
struct Line {
    #[serde(default)]
    position: String,
    key: Option<String>,
    headers: BTreeMap<String, String>,
    /// The body, encoded as Base64.
    body: Option<String>,
}

/// Runs `tests/consume/SCRIPT ARGUMENTS…`, which prints each message as a line of JSON:
/// `{"position": …, "key": …, "headers": {…}, "body": base64 or null}`.
pub(crate) async fn consume(script: &str, arguments: &[&str]) -> Result<Vec<Received>> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("consume").join(script);
    let mut command = tokio::process::Command::new(python());
    command.arg(path).args(arguments).stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let output = command.output().await.context("cannot start python3")?;
    ensure!(
        output.status.success(),
        "{script}: {}\nRun scripts/test, which installs the Python clients and sets OUTBOX_TEST_PYTHON.",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout)?;
    text.lines().map(received).collect()
}

fn received(line: &str) -> Result<Received> {
    let line: Line = serde_json::from_str(line).with_context(|| line.to_owned())?;
    let body = line.body.map(|body| base64::engine::general_purpose::STANDARD.decode(body)).transpose()?;
    let headers = line.headers.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
    Ok(Received { position: line.position, key: line.key, headers, body })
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
