//! Tests the Pub/Sub sink against the server in `tests/pubsub`. Every endpoint is on 127.0.0.1.

mod credentials;
mod delivery;
mod errors;
mod limits;
mod setup;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use outbox_sinks::{Message, Progress, SendResult, SinkSpec};
use outbox_store::Event;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::brokers::kill;
use outbox_tests::consume::received;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::{child_command, spawn};
use outbox_tests::proxy::{Condition, Proxy};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Broker, Received, relay_config};

/// A topic that every server has.
const TOPIC: &str = "orders";

/// Pub/Sub as the sink sees it: a network that can fail, then the gateway, then Google's fake.
struct Server {
    child: Child,
    network: Proxy,
    endpoint: String,
    /// The address of the control API, which is also the token server.
    control: String,
}

impl Server {
    async fn start() -> Result<Self> {
        Self::start_with(None).await
    }

    /// With the directory that `make_certificates` wrote, the gateway uses TLS.
    async fn start_with(certificates: Option<&Path>) -> Result<Self> {
        let program = std::env::var_os("OUTBOX_TEST_PUBSUB_BIN")
            .context("run scripts/test --full, or set OUTBOX_TEST_PUBSUB_BIN to a build of tests/pubsub")?;
        let mut command = child_command(program);
        if let Some(directory) = certificates {
            command.arg("-certificates").arg(directory);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let (mut child, mut ports) = (spawn(command)?, String::new());
        BufReader::new(child.stdout.take().context("no output")?).read_line(&mut ports)?;
        let (gateway, control) = ports.trim().split_once(' ').context("the Pub/Sub server exited")?;
        let network = Proxy::to(gateway.parse()?).await?;
        let host = if certificates.is_some() { "https://localhost" } else { "http://127.0.0.1" };
        let endpoint = format!("{host}:{}", network.port());
        let server = Self { child, network, endpoint, control: format!("127.0.0.1:{control}") };
        server.create(TOPIC).await?;
        Ok(server)
    }

    async fn command(&self, name: &str, argument: Value) -> Result<String> {
        outbox_sinks::install_crypto_provider();
        let client =
            reqwest::Client::builder().no_proxy().tls_certs_only([]).timeout(HANG_TIMEOUT).build()?;
        let response =
            client.post(format!("http://{}/{name}", self.control)).body(argument.to_string()).send().await?;
        ensure!(response.status().is_success(), "{name}: {}", response.text().await?);
        Ok(response.text().await?)
    }

    /// Replaces the `behavior` that `tests/pubsub/gateway.go` defines.
    async fn set_behavior(&self, behavior: Value) -> Result<()> {
        self.command("behavior", behavior).await.map(drop)
    }

    /// Creates a topic. `ordered` has an entry for each subscription, which is whether it has message ordering.
    async fn create_topic(&self, topic: &str, ordered: &[bool]) -> Result<()> {
        self.command("create", json!({"name": full_name(topic), "ordered": ordered})).await.map(drop)
    }

    /// Takes all messages with Google's client. Fails if any request has exceeded a documented limit.
    async fn pull(&self, topic: &str) -> Result<Vec<Received>> {
        let messages: Vec<Value> =
            serde_json::from_str(&self.command("pull", json!({"name": full_name(topic)})).await?)?;
        messages.iter().map(|message| received(&message.to_string())).collect()
    }

    async fn fixture(&self) -> Result<Fixture> {
        Fixture::new(Engine::Sqlite, relay_config(self, TOPIC, "")).await
    }

    /// Sends a message through a new sink, without a relay.
    async fn send(&self, message: Message<'_>) -> Result<SendResult> {
        let sink = toml::from_str::<SinkSpec>(&self.sink())?.build("broker").map_err(anyhow::Error::msg)?;
        Ok(sink.deliver(&[message], &Progress::new(Instant::now() + HANG_TIMEOUT)).await.remove(0).seen)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The server may already have exited.
        let _ = kill(&mut self.child);
    }
}

fn full_name(topic: &str) -> String {
    if topic.contains('/') { topic.to_owned() } else { format!("projects/shop/topics/{topic}") }
}

fn message(event: &Event) -> Message<'_> {
    Message {
        event,
        queue: "default",
        destination: Some(TOPIC.into()),
        headers: Vec::new(),
        body: Some("{}".into()),
        claimed_at: event.created_at,
    }
}

#[async_trait]
impl Broker for Server {
    fn sink(&self) -> String {
        format!(
            "type = 'pubsub'\nproject = 'shop'\nendpoint = '{}'\nconnect_timeout = '1h'\nrequest_timeout = '1h'\n",
            self.endpoint
        )
    }

    async fn create(&self, destination: &str) -> Result<()> {
        self.create_topic(destination, &[true]).await
    }

    async fn consume(&self, destination: &str) -> Result<Vec<Received>> {
        let mut messages = self.pull(destination).await?;
        // The shared scenarios expect the aggregate id as the key.
        for message in &mut messages {
            let key =
                message.key.as_deref().and_then(|key| key.split_once('/')).context("no ordering key")?;
            message.key = Some(key.1.to_owned());
        }
        Ok(messages)
    }

    /// Cuts the network instead, because the fake keeps its messages in memory.
    async fn kill(&self) -> Result<()> {
        self.network.set_condition(Condition::Reset);
        Ok(())
    }

    async fn restart(&self) -> Result<()> {
        self.network.set_condition(Condition::Healthy);
        Ok(())
    }
}
